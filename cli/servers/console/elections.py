"""Detect Raft elections by comparing the leaders and terms in two polls of the cluster."""

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

KEPT: Final = 12
NAMES_MAX: Final = 3
APART_MS: Final = 10_000
"""Polls further apart than this are not compared, because the time of an election is unknown."""


class Lead(NamedTuple):
    """The broker that leads a Raft group, with the term of its leadership."""

    broker: int
    term: int


@dataclass(frozen=True)
class Election:
    """`count` Raft groups changed their leader from broker `former` to `leader` between two
    polls."""

    at_ms: int
    former: int
    leader: int
    count: int
    names: list[str]
    """The first `NAMES_MAX` Raft groups that had this election."""


class Elections:
    """The leader elections that one user's pages have observed."""

    def __init__(self) -> None:
        self.recent: deque[Election] = deque(maxlen=KEPT)
        """Newest first."""
        self._leads: dict[str, Lead] = {}
        self._looked_ms = 0

    def look(self, now_ms: int, leads: Mapping[str, Lead | None]) -> None:
        """Record the elections since the previous call.

        `leads` maps the name of every Raft group to its leader, or to None if it has none.
        """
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
