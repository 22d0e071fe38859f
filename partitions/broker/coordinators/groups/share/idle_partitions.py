"""Caches a share partition's in-memory state on its leader while the share group has no members.

Two things are not stored at the share coordinator, and would be lost if the `SharePartition` were
dropped and loaded again:

- The time at which each failed record's redelivery backoff ends. The backoff would restart with
  each new member, so workers that connect only briefly would never get the record.
- Which records are suspected of crashing workers, and must be delivered alone (`isolation`). A
  record that crashes a group's only worker would never get that delivery.
"""

from collections.abc import Iterator
from typing import NamedTuple

from partitions.broker.coordinators.groups.share.share_partition import DurableState, SharePartition
from partitions.broker.coordinators.groups.share.state_records import ShareKey
from raftlog.only_reads import only_reads

RESTING_MAX = 1000
"""A broker caches at most this many share partitions whose groups have no members. Beyond that the
oldest is evicted, so that the redelivery backoffs of its records start again when it is next
loaded."""
RESTING_RANGES_MAX = 200_000
"""The cached share partitions of groups without members may together track this many ranges of
offsets, which bounds their memory. Beyond that the oldest share partition is evicted."""


class _Resting(NamedTuple):
    epoch: int
    window: SharePartition


class RestingWindows:
    """A broker's bounded cache of the windows of groups that have no members at the moment."""

    def __init__(self) -> None:
        self._kept: dict[ShareKey, _Resting] = {}

    @only_reads
    def __iter__(self) -> Iterator[tuple[ShareKey, SharePartition]]:
        return iter([(key, each.window) for key, each in self._kept.items()])

    @only_reads
    def find(self, key: ShareKey) -> SharePartition | None:
        """Return the cached window, if any, and leave it in the cache."""
        return self._kept[key].window if key in self._kept else None

    def keep(self, key: ShareKey, epoch: int, window: SharePartition) -> None:
        """Cache the share partition `window`, whose group has no members left and whose durable
        state is written. `epoch` is the current leader epoch.

        It is cached only if loading it again would lose something: redelivery backoffs, or the
        marks on records that must be delivered alone.
        """
        if not (window.limits.backoff.first_us and window.redelivered) and not window.has_isolated:
            return
        self._kept[key] = _Resting(epoch, window)
        ranges = sum([len(each.window) for each in self._kept.values()])
        while len(self._kept) > RESTING_MAX or ranges > RESTING_RANGES_MAX:
            ranges -= len(self._kept.pop(next(iter(self._kept))).window)

    def take(self, key: ShareKey, epoch: int, state: DurableState) -> SharePartition | None:
        """Remove and return the in-memory delivery state that was kept for the share partition
        `key` when its group's last member left.

        Return None if there is none, or if it is stale: the leader epoch is no longer `epoch`, or
        it does not match `state`, which the share coordinator has stored (an administrator may have
        reset that).
        """
        kept = self._kept.pop(key, None)
        if kept is None or kept.epoch != epoch or kept.window.durable() != state:
            return None
        return kept.window

    def forget(self, topic_id: bytes, partition: int) -> None:
        """Drop the cached share partitions of all groups for this topic partition, because its
        leadership has changed."""
        for key in [x for x in self._kept if x.partition == partition and x.topic_id == topic_id]:
            del self._kept[key]

    def forget_group(self, group_id: str) -> None:
        """Drop the cached share partitions of a group that was deleted."""
        for key in [x for x in self._kept if x.group_id == group_id]:
            del self._kept[key]
