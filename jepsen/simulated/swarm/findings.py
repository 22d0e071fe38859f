"""Anomalies after which a run can go on, and those among them that are known."""

from __future__ import annotations

from collections import Counter
from typing import Final

from jepsen.checkers.verdict import Verdict

KNOWN: Final[dict[str, str]] = {}
"""These are counted, and leave a run valid. For each, a test of its own is expected to
fail. Once it passes, the row has to go."""
EXPECTED: Final = "expected failures"
CHECKED: Final = "checks of the swarm"


class Findings:
    """What the checks of one run have found."""

    def __init__(self) -> None:
        self.checked = Counter[str]()
        """How often each check had something to check."""
        self._found: dict[str, list[str]] = {}

    def add(self, name: str, detail: str) -> None:
        """Record an anomaly."""
        self._found.setdefault(name, []).append(detail)

    def verdict(self) -> Verdict:
        """It is invalid if anything was found that is not known."""
        new = {name: found for name, found in self._found.items() if name not in KNOWN}
        known = {name: found[0] for name, found in self._found.items() if name in KNOWN}
        return Verdict(not new, new, {EXPECTED: known, CHECKED: dict(self.checked)})
