"""Keeps a share group's backoff pauses and isolation marks in memory while it has no members.

Neither is part of the durable state, so the leader keeps the whole *window* (`SharePartition`).
Otherwise the pauses would restart with each new member, and workers that connect for less than a
pause would never get the record. Nor would a record that crashes a group's only worker ever get its
isolated delivery.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from partitions.coordinators.groups.share.share_partition import DurableState, SharePartition
from partitions.coordinators.groups.share.state_records import ShareKey
from raftlog.only_reads import only_reads

RESTING_MAX = 1000
"""A broker keeps at most this many share partitions without members. The oldest one is evicted, and
its pauses restart."""
RESTING_RANGES_MAX = 200_000
"""The kept share partitions may have this many ranges of offsets in total, before the oldest one is
evicted."""


class _Resting(NamedTuple):
    epoch: int
    window: SharePartition


class RestingWindows:
    """This is one broker's bounded cache of share partitions whose group has no members at the
    moment."""

    def __init__(self) -> None:
        self._kept: dict[ShareKey, _Resting] = {}

    @only_reads
    def __iter__(self) -> Iterator[tuple[ShareKey, SharePartition]]:
        return iter([(key, each.window) for key, each in self._kept.items()])

    @only_reads
    def find(self, key: ShareKey) -> SharePartition | None:
        """Return the cached share partition without removing it, or None."""
        return self._kept[key].window if key in self._kept else None

    def keep(self, key: ShareKey, epoch: int, window: SharePartition) -> None:
        """Cache a share partition whose state is written, if it has backoff pauses or isolation
        marks that loading it again would lose."""
        if not (window.limits.backoff.first_us and window.redelivered) and not window.has_isolated:
            return
        self._kept[key] = _Resting(epoch, window)
        ranges = sum([len(each.window) for each in self._kept.values()])
        while len(self._kept) > RESTING_MAX or ranges > RESTING_RANGES_MAX:
            ranges -= len(self._kept.pop(next(iter(self._kept))).window)

    def take(self, key: ShareKey, epoch: int, state: DurableState) -> SharePartition | None:
        """Remove and return the cached share partition. Return None if there is none, or if another
        leader or an administrator may have changed its durable state."""
        kept = self._kept.pop(key, None)
        if kept is None or kept.epoch != epoch or kept.window.durable() != state:
            return None
        return kept.window

    def forget(self, topic_id: bytes, partition: int) -> None:
        """Drop all groups' cached state for a partition whose leadership has changed."""
        for key in [x for x in self._kept if x.partition == partition and x.topic_id == topic_id]:
            del self._kept[key]
