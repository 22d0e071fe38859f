"""Remembers when groups have had members, to tell which topics were created meanwhile.

It is only in memory. A new coordinator knows the time since each group's last rebalance.
"""

from collections.abc import Container
from dataclasses import dataclass, field
from math import inf
from typing import Final

from metadata.cluster.image import Topic

NOTICE_MS: Final = 15 * 60_000
"""How long a group has to find a new topic or partition, and to commit there. Clients look for them
every five minutes."""
PERIODS_MAX: Final = 16


@dataclass(slots=True)
class _Period:
    since_ms: int
    first_raft_group: int
    """Partitions with a lower Raft group id are older than the period, whatever the controller's
    clock has said."""
    until_ms: float = inf

    def has_creation_of(self, topic: Topic) -> bool:
        return (
            self.since_ms <= topic.created_ms <= self.until_ms
            and topic.partitions[0].group >= self.first_raft_group
        )


@dataclass(slots=True)
class _History:
    periods: list[_Period] = field(default_factory=list)
    given_up: set[bytes] = field(default_factory=set)
    """The ids of topics from these periods that the group has read, and then given up."""


class Memberships:
    """The recent periods in which each group of one coordinator has had members."""

    def __init__(self) -> None:
        self._groups: dict[str, _History] = {}

    def begin(self, group_id: str, since_ms: int, next_raft_group: int) -> None:
        """Note that a group has members, unless that is known."""
        periods = self._groups.setdefault(group_id, _History()).periods
        if not periods or periods[-1].until_ms < inf:
            periods.append(_Period(since_ms, next_raft_group))
            del periods[:-PERIODS_MAX]

    def end(self, group_id: str, now_ms: int) -> None:
        """Note that a group has no members."""
        if (history := self._groups.get(group_id)) is not None:
            last = history.periods[-1]
            last.until_ms = min(last.until_ms, now_ms)

    def forget(self, group_id: str) -> None:
        """Forget a group that no longer exists."""
        self._groups.pop(group_id, None)

    def prune(self, group_id: str, now_ms: int, topic_ids: Container[bytes]) -> None:
        """Forget deleted topics, and a group that has long been without members."""
        if (history := self._groups.get(group_id)) is not None:
            history.given_up = {each for each in history.given_up if each in topic_ids}
            if history.periods[-1].until_ms < now_ms - NOTICE_MS:
                del self._groups[group_id]

    def ids(self) -> list[str]:
        """Return the ids of the groups that are remembered."""
        return list(self._groups)

    def give_up(self, group_id: str, topic: Topic) -> None:
        """Make a topic that the group has read count as old from now on."""
        history = self._groups.get(group_id)
        if history is not None and any(each.has_creation_of(topic) for each in history.periods):
            history.given_up.add(topic.topic_id)

    def is_new(self, group_id: str, topic: Topic, now_ms: int) -> bool:
        """Return whether a topic was created within NOTICE_MS, while the group had members."""
        history = self._groups.get(group_id)
        return (
            history is not None
            and abs(now_ms - topic.created_ms) <= NOTICE_MS
            and topic.topic_id not in history.given_up
            and any(period.has_creation_of(topic) for period in history.periods)
        )
