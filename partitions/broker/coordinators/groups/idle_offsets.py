"""Chooses the idle offsets that a coordinator deletes to free space.

Without `offsets.retention.minutes`, an offset is *idle* from the time at which Kafka's default
would expire it. Idle offsets stay while there is space, but cause no refusal and no lag in the
metrics.
"""

from collections.abc import Iterator, Mapping, Sequence
from heapq import heappop, heappush
from typing import NamedTuple

from partitions.broker.coordinators.groups.offsets import TopicPartition
from partitions.broker.coordinators.groups.records import CommittedOffset, OffsetKey, size_of_offset

IDLE_MS = 7 * 24 * 3600 * 1000
BROKER_GROUPS_MAX = 50_000
BROKER_BYTES_MAX = 32 * 1024 * 1024
"""All coordinators of a broker together keep this many idle groups, and this many bytes of idle
offsets' records. In memory, those take about seven times as much."""


class IdleGroup(NamedTuple):
    """The idle offsets of one group."""

    offsets: Mapping[TopicPartition, CommittedOffset]
    size_bytes: int
    is_whole: bool
    """Whether the group has no members and no other offsets, so that it goes with these."""


class IdleOffsets:
    """The idle offsets of one coordinator, as of its last search for them."""

    def __init__(self) -> None:
        self.groups: dict[str, IdleGroup] = {}
        self.whole_groups = 0
        self.size_bytes = 0
        self._by_age: list[tuple[int, str]] = []

    def add(
        self,
        group_id: str,
        offsets: Mapping[TopicPartition, CommittedOffset],
        left_ms: int,
        *,
        is_whole: bool,
    ) -> None:
        """Add a group's idle offsets. Its last member left at `left_ms`, or -1."""
        size = sum([size_of_offset(OffsetKey(group_id, *at), x) for at, x in offsets.items()])
        self.groups[group_id] = IdleGroup(offsets, size, is_whole)
        self.whole_groups += is_whole
        self.size_bytes += size
        used_ms = max(left_ms, *[each.commit_ms for each in offsets.values()])
        heappush(self._by_age, (used_ms, group_id))

    def discard(self, group_id: str) -> None:
        """Forget a group that is deleted, or in use again."""
        if (group := self.groups.pop(group_id, None)) is not None:
            self.whole_groups -= group.is_whole
            self.size_bytes -= group.size_bytes

    def excess(self, on_broker: Sequence[IdleOffsets]) -> tuple[int, int]:
        """Return the groups and bytes that this coordinator must free to keep its broker's limits.
        `on_broker` has the idle offsets of all coordinators there, including these."""
        groups = [each.whole_groups for each in on_broker]
        sizes = [each.size_bytes for each in on_broker]
        return (
            _excess(self.whole_groups, groups, BROKER_GROUPS_MAX),
            _excess(self.size_bytes, sizes, BROKER_BYTES_MAX),
        )

    def to_free(self, groups: int, size_bytes: int) -> Iterator[str]:
        """Yield the groups whose idle offsets must go to free so many groups and bytes, the longest
        idle first."""
        while self._by_age and (groups > 0 or size_bytes > 0):
            _, group_id = heappop(self._by_age)
            group = self.groups.get(group_id)
            if group is not None and (size_bytes > 0 or group.is_whole):
                groups -= group.is_whole
                size_bytes -= group.size_bytes
                yield group_id


def _excess(own: int, amounts: Sequence[int], limit: int) -> int:
    """Return how much of `own` must go. It may exceed an equal share while the sum fits."""
    return min(sum(amounts) - limit, own - limit // max(1, len(amounts)))
