"""Decides which segments get a `.producers` file, and when that file is written.

The file has the table of producers as of the segment's base offset. It is only a shortcut: without
it, the table follows from an earlier table and the batches since. A table may have 10,000
producers, and a segment only one batch. So a small table is saved with every segment, and a large
one only when the log has grown enough to pay for it. That bounds both the work of saving for each
batch, and the batches that a broker's start reads for each producer.

For example, a table of 1,000 producers is due at a replay cost of 2,000. A segment of 100 small
batches costs 116, so every 18th such segment gets a table.

A large table is encoded and written by a sync job, not on the event loop. The file's name has only
an offset, so the table waits until no truncation can remove its segment. Otherwise the job could
write the file after the truncation, and it would be taken for the table of the next segment at that
offset.
"""

from __future__ import annotations

from collections.abc import Sequence

from partitions.storage.segment import Segment
from partitions.storage.snapshot_manifest import encode_states
from partitions.storage.states.expiry import ClockSample
from partitions.storage.states.log_states import LogStates, StatesSnapshot
from partitions.storage.syncing import SyncState
from raftlog.thresholds import threshold

SMALL_TABLE = threshold(64, tiny=(0, 1))
"""A table of up to this many producers is encoded on the event loop, in half a millisecond."""
BATCHES_PER_PRODUCER = 2
"""A large table is saved once it spares this many batch headers for each of its producers. Reading
the header of a batch takes about as long as encoding a producer."""
BATCHES_PER_SEGMENT = threshold(16, tiny=(0,))
BYTES_PER_BATCH = 8 * 1024
"""In the cost of a replay, this many bytes count as one batch. Opening a segment counts as
BATCHES_PER_SEGMENT batches."""
WAITING_MAX = 4
"""At most this many large tables wait for a sync job. Beyond that, the oldest is not saved."""


def replay_cost(entries: int, size: int) -> int:
    """Estimate the cost of updating the table of producers from `entries` log entries with `size`
    bytes in all. The unit is the time to read one batch header."""
    return entries + size // BYTES_PER_BATCH


def is_worth_saving(producers: int, cost: int) -> bool:
    """Return whether to save a table of so many producers, if that spares the next start a replay
    of this `cost` (see `replay_cost`). A small table is always worth saving."""
    return producers <= SMALL_TABLE or cost >= BATCHES_PER_PRODUCER * producers


class SegmentProducers:
    """Saves the table of producers at the start of some of one log's segments."""

    __slots__ = ("_samples", "_unsaved_cost", "_waiting")

    def __init__(self, unsaved: Sequence[Segment]) -> None:
        """`unsaved` are the sealed segments whose batches no saved table covers yet."""
        self._unsaved_cost = sum(map(_cost_of, unsaved))
        self._samples: tuple[ClockSample, ...] | None = ()
        """These are the samples of the leader's clock in the last table that was saved or queued
        since the log was opened. None forces a table at the next roll."""
        self._waiting: list[tuple[Segment, StatesSnapshot]] = []

    def rolled(self, old: Segment, new: Segment, states: LogStates, sync: SyncState) -> None:
        """Save or queue a table for the segment `new`, which follows `old`, if one is due.

        A table is always due if the samples of the leader's clock have changed. The last table may
        have been taken before an expiry in an earlier segment was committed, and once that segment
        is deleted, nothing else would remove the expired producers from it.
        """
        self._unsaved_cost += _cost_of(old)
        count, samples = len(states.producers), tuple(states.expiry.samples)
        if samples == self._samples and not is_worth_saving(count, self._unsaved_cost):
            return
        self._unsaved_cost, self._samples = 0, samples
        if count <= SMALL_TABLE:
            sync.create(f"{new.path}.producers", [encode_states(states.snapshot(new.base))])
        else:
            self._waiting.append((new, states.copy(new.base)))
            del self._waiting[:-WAITING_MAX]

    def truncated(self, active: Segment) -> None:
        """Drop the queued tables of the segments after `active`, which a truncation has removed.
        Their saved tables are deleted too, so the next roll must save one."""
        self._waiting = [each for each in self._waiting if each[0].base <= active.base]
        self._samples = None

    def take(self, committed_index: int, first: Segment) -> list[StatesSnapshot]:
        """Remove and return the queued tables that the next sync job may write.

        Those are the tables of segments that no truncation can remove: a segment with a committed
        entry, and one that is not after the log's `first` segment.
        """
        due = []
        while self._waiting:
            segment, table = self._waiting[0]
            if segment.first_index > committed_index and segment.base > first.base:
                break
            due.append(table)
            del self._waiting[0]
        return due


def _cost_of(segment: Segment) -> int:
    entries = segment.last_index + 1 - segment.first_index
    return BATCHES_PER_SEGMENT + replay_cost(entries, segment.size)
