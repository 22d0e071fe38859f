"""Collects the anomalies of a swarm run that do not have to stop it."""

from __future__ import annotations

from collections import Counter
from typing import Final

from jepsen.checkers.verdict import Verdict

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
        """Return a verdict with the findings and the counts of checks. It is invalid if there is
        any finding."""
        return Verdict(not self._found, dict(self._found), {CHECKED: dict(self.checked)})
