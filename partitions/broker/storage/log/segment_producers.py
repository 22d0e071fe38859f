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

from collections.abc import Sequence

from partitions.broker.storage.segment import Segment
from partitions.broker.storage.snapshot_manifest import encode_states
from partitions.broker.storage.states.expiry import ClockSample
from partitions.broker.storage.states.log_states import LogStates, StatesSnapshot
from partitions.broker.storage.syncing import SyncState
from raftlog.thresholds import threshold

SMALL_TABLE = threshold(64, tiny=(0, 1))
"""The state of up to this many idempotent producers is encoded on the event loop, which takes half
a millisecond. That of more is encoded on a storage thread."""
BATCHES_PER_PRODUCER = 2
"""A large table is saved only if rebuilding it would take this many batch headers per producer.
Reading one header takes about as long as encoding one producer."""
BATCHES_PER_SEGMENT = threshold(16, tiny=(0,))
BYTES_PER_BATCH = 8 * 1024
"""In the estimated cost of rebuilding the producers' state from a log, this many bytes count as
much as one more batch. Opening a segment counts as BATCHES_PER_SEGMENT batches."""
WAITING_MAX = 4
"""At most this many `.producers` files wait to be written by a sync job. Beyond that, the oldest is
skipped."""


def replay_cost(entries: int, size: int) -> int:
    """Estimate how long a restart takes to rebuild the producers' state from `entries` log entries
    with `size` bytes in all. The unit is the time to read one batch header."""
    return entries + size // BYTES_PER_BATCH


def is_worth_saving(producers: int, cost: int) -> bool:
    """Return whether to save the state of so many idempotent `producers` to a file. `cost` is the
    work that this spares the next restart, counted in batch headers to read. The state of a few is
    always saved."""
    return producers <= SMALL_TABLE or cost >= BATCHES_PER_PRODUCER * producers


class SegmentProducers:
    """Saves the state of a log's idempotent producers as of the start of some of its segments, in
    `.producers` files."""

    __slots__ = ("verified_offset", "_samples", "_saved", "_unsaved_cost", "_waiting")

    def __init__(self, segments: Sequence[Segment], tabled: Sequence[Segment]) -> None:
        """`tabled` are those of the log's `segments` that have a `.producers` file."""
        self.verified_offset = -1
        """The last offset at which a table could be rebuilt from the batches before it."""
        self._saved = {each.base for each in tabled}
        """The offsets of the tables that are written, or that a sync job has taken."""
        unsaved = segments[segments.index(tabled[-1]) if tabled else 0 : -1]
        self._unsaved_cost = sum(map(_cost_of, unsaved))
        self._samples: tuple[ClockSample, ...] | None = ()
        """The leader writes its time to the log now and then, so that replicas can expire idle
        producers. These are the times in the last `.producers` file that was written or queued
        since the log was opened. If they have changed, or this is None, the next segment gets such
        a file."""
        self._waiting: list[tuple[Segment, StatesSnapshot]] = []

    def rolled(self, old: Segment, new: Segment, states: LogStates, sync: SyncState) -> None:
        """Write or queue a `.producers` file, with the producers' state, for the segment `new` that
        has just followed `old`, if one is due.

        One is always due if the samples of the leader's clock, by which producers expire, have
        changed. The previous file may still list producers that an entry in an earlier segment has
        expired since. Once that segment is deleted, nothing else would remove them.
        """
        self._unsaved_cost += _cost_of(old)
        count, samples = len(states.producers), tuple(states.expiry.samples)
        if samples == self._samples and not is_worth_saving(count, self._unsaved_cost):
            return
        self._unsaved_cost, self._samples = 0, samples
        if count <= SMALL_TABLE:
            sync.create(f"{new.path}.producers", [encode_states(states.snapshot(new.base))])
            self._saved.add(new.base)
        else:
            self._waiting.append((new, states.copy(new.base)))
            del self._waiting[:-WAITING_MAX]

    def save_next(self) -> None:
        """Give the next new segment a table, whatever it costs."""
        self._samples = None

    def is_known(self, offset: int) -> bool:
        """Return whether the table at `offset` can be had without reading unverified batches."""
        is_queued = any(segment.base == offset for segment, _ in self._waiting)
        return is_queued or offset in self._saved or offset == self.verified_offset

    def dropped(self, segments: Sequence[Segment]) -> None:
        """Forget the tables of the oldest `segments`, which have left the log."""
        self._saved.difference_update([each.base for each in segments])

    def truncated(self, active: Segment) -> None:
        """Drop the queued `.producers` files of the segments after `active`, which a truncation has
        removed. Their written ones are deleted with them, so the next new segment gets one in any
        case."""
        self._waiting = [each for each in self._waiting if each[0].base <= active.base]
        self._saved = {offset for offset in self._saved if offset <= active.base}
        self.save_next()

    def take(self, committed_index: int, first: Segment) -> list[StatesSnapshot]:
        """Remove and return the queued states of producers that the next sync job may write as
        `.producers` files.

        A file may only be written once no truncation can remove its segment. That is so if the
        segment has a committed entry, or is not after the log's `first` segment.
        """
        due = []
        while self._waiting:
            segment, table = self._waiting[0]
            if segment.first_index > committed_index and segment.base > first.base:
                break
            due.append(table)
            self._saved.add(segment.base)
            del self._waiting[0]
        return due


def _cost_of(segment: Segment) -> int:
    entries = segment.last_index + 1 - segment.first_index
    return BATCHES_PER_SEGMENT + replay_cost(entries, segment.size)
