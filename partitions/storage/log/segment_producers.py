"""Decides which segments get a `.producers` file, and when it is written.

The file is a shortcut: without it, the table of producers follows from an earlier one and the
batches since. A table may have 10,000 producers, and a segment one batch. So a small table is saved
with every segment, and a large one only when the log has grown enough to pay for it. That bounds
both the work of saving for each batch, and the batches that a start reads for each producer.

A large table is encoded and written by a sync job, not on the event loop. Its name has only an
offset, so it waits until no truncation can remove its segment: it would stay behind, and be taken
for the table of the next segment at that offset.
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
"""So many producers are encoded in about half a millisecond."""
BATCHES_PER_PRODUCER = 2
"""Reading the header of a batch takes about as long as encoding a producer."""
BATCHES_PER_SEGMENT = threshold(16, tiny=(0,))
BYTES_PER_BATCH = 8 * 1024
"""What a start spends on opening a segment, and on passing bytes, counts in batches too."""
WAITING_MAX = 4
"""Tables that wait for a sync job. Beyond it, the oldest one is not saved."""


def replay_cost(entries: int, size: int) -> int:
    """What it costs to update a table from these entries of `size` bytes, in batches."""
    return entries + size // BYTES_PER_BATCH


def is_worth_saving(producers: int, cost: int) -> bool:
    """Is a table of this size due, if it spares a start this `replay_cost`?"""
    return producers <= SMALL_TABLE or cost >= BATCHES_PER_PRODUCER * producers


class SegmentProducers:
    """Saves the tables of one log's segments."""

    __slots__ = ("_samples", "_unsaved_cost", "_waiting")

    def __init__(self, unsaved: Sequence[Segment]) -> None:
        """`unsaved` are the sealed segments whose batches are in no segment's table."""
        self._unsaved_cost = sum(map(_cost_of, unsaved))
        self._samples: tuple[ClockSample, ...] | None = ()
        """The clock samples in the last table; None if that table may be gone."""
        self._waiting: list[tuple[Segment, StatesSnapshot]] = []

    def rolled(self, old: Segment, new: Segment, states: LogStates, sync: SyncState) -> None:
        """The log continues in `new`. A change of the producers' expiry is always saved, because it
        does not follow from batches."""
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
        """The segments after `active` are removed, and their tables with them. So the next roll
        saves one."""
        self._waiting = [each for each in self._waiting if each[0].base <= active.base]
        self._samples = None

    def take(self, committed_index: int, first: Segment) -> list[StatesSnapshot]:
        """The tables for the next sync job. A segment is safe from truncations if it has a
        committed entry, or is the log's `first`."""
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
