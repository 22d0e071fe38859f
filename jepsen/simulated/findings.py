"""Collects the anomalies that a simulation finds outside its history, so that it can continue and
report them all at its end."""

from collections import Counter
from typing import Final

from jepsen.checkers.verdict import Verdict

CHECKED: Final = "checks of the swarm"


class Findings:
    """The anomalies that a simulated test finds outside its history, and what it has checked."""

    def __init__(self, title: str = CHECKED) -> None:
        """The verdict has the counts of checks under `title`."""
        self._title = title
        self.checked = Counter[str]()
        """How many cases each check has examined, which shows whether it has tested anything."""
        self._found: dict[str, list[str]] = {}

    def add(self, name: str, detail: str) -> None:
        """Record an anomaly."""
        self._found.setdefault(name, []).append(detail)

    def verdict(self) -> Verdict:
        """Return a verdict with the findings and the counts of checks. It is invalid if there is
        any finding."""
        return Verdict(not self._found, dict(self._found), {self._title: dict(self.checked)})
