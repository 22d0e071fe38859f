"""The windows of share groups with pauses or isolated records, while these have no members.

Pauses are not stored. If a leader forgot them with the last member, they would begin again with
each new one, and workers that connect for less than a pause would never get the record. Nor
would a record that kills a group's only worker ever get its isolated delivery.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from partitions.coordinators.groups.share.share_partition import DurableState, SharePartition
from partitions.coordinators.groups.share.state_records import ShareKey
from raftlog.only_reads import only_reads

RESTING_MAX = 1000
"""Windows that are kept. The oldest one gives way, and its pauses begin again."""
RESTING_RANGES_MAX = 200_000
"""The same limit for the ranges of all of them."""


class _Resting(NamedTuple):
    epoch: int
    window: SharePartition


class RestingWindows:
    """Those of one broker."""

    def __init__(self) -> None:
        self._kept: dict[ShareKey, _Resting] = {}

    @only_reads
    def __iter__(self) -> Iterator[tuple[ShareKey, SharePartition]]:
        return iter([(key, each.window) for key, each in self._kept.items()])

    @only_reads
    def find(self, key: ShareKey) -> SharePartition | None:
        """The kept window, which stays here."""
        return self._kept[key].window if key in self._kept else None

    def keep(self, key: ShareKey, epoch: int, window: SharePartition) -> None:
        """Keep a window whose state is written, if a new one would be different."""
        if not (window.limits.backoff.first_us and window.redelivered) and not window.has_isolated:
            return
        self._kept[key] = _Resting(epoch, window)
        ranges = sum([len(each.window) for each in self._kept.values()])
        while len(self._kept) > RESTING_MAX or ranges > RESTING_RANGES_MAX:
            ranges -= len(self._kept.pop(next(iter(self._kept))).window)

    def take(self, key: ShareKey, epoch: int, state: DurableState) -> SharePartition | None:
        """The kept window, unless another leader or an administrator may have changed the state."""
        kept = self._kept.pop(key, None)
        if kept is None or kept.epoch != epoch or kept.window.durable() != state:
            return None
        return kept.window

    def forget(self, topic_id: bytes, partition: int) -> None:
        """The leadership of this partition has changed."""
        for key in [x for x in self._kept if x.partition == partition and x.topic_id == topic_id]:
            del self._kept[key]
