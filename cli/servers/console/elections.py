"""Finds the elections between two looks at the cluster; pure."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

KEPT: Final = 12
NAMES_MAX: Final = 3
APART_MS: Final = 10_000
"""After a longer time without a look, nobody knows when the leaders have changed."""


class Lead(NamedTuple):
    """Who leads a group, and in which term."""

    broker: int
    term: int


@dataclass(frozen=True)
class Election:
    """Groups that went from one broker to another at about the same time."""

    at_ms: int
    former: int
    leader: int
    count: int
    names: list[str]
    """Of the first few."""


class Elections:
    """Those that one user has seen."""

    def __init__(self) -> None:
        self.recent: deque[Election] = deque(maxlen=KEPT)
        """The newest first."""
        self._leads: dict[str, Lead] = {}
        self._looked_ms = 0

    def look(self, now_ms: int, leads: Mapping[str, Lead | None]) -> None:
        """`leads` has all groups by name; None for one without a leader."""
        before = self._leads if now_ms - self._looked_ms <= APART_MS else {}
        moved: dict[tuple[int, int], list[str]] = {}
        self._leads, self._looked_ms = {}, now_ms
        for name, lead in leads.items():
            former = before.get(name)
            if lead is not None and former is not None and lead.term > former.term:
                moved.setdefault((former.broker, lead.broker), []).append(name)
            elif former is not None:
                lead = former  # a broker that is behind has told a former one
            if lead is not None:
                self._leads[name] = lead
        for (old, new), names in sorted(moved.items(), reverse=True):
            self.recent.appendleft(Election(now_ms, old, new, len(names), names[:NAMES_MAX]))
