"""A compaction as data: what to read, what to write, and the files that came of it."""

from __future__ import annotations

from typing import NamedTuple

from partitions.storage.states.transactions import AbortedTransaction


class CompactionSource(NamedTuple):
    """A file with batches to compact. Offsets `base` to `end` - 1, in `size` bytes."""

    path: str
    base: int
    end: int
    size: int


class CompactionJob(NamedTuple):
    """Everything from the log's start to the end of the last source, oldest first."""

    directory: str
    """The partition's directory, which gets the new files."""
    sources: tuple[CompactionSource, ...]
    dirty_from: int
    """Records below this offset were compacted before: at most one for each key."""
    aborted: tuple[AbortedTransaction, ...]
    """The aborted transactions with records in the sources; all others are committed."""
    generation: int
    """Makes the names of the new files unique in the directory."""
    now_ms: int
    delete_retention_ms: int
    """delete.retention.ms: how long tombstones and markers are kept after they were compacted."""
    segment_bytes: int
    """Limit of a new file, if its first batch is smaller."""
    key_map_bytes: int
    """log.cleaner.dedupe.buffer.size: limit of the map from keys to offsets."""
    bytes_per_second: float
    """log.cleaner.io.max.bytes.per.second, reads and writes together."""
    free_bytes_min: int = 0
    """log.dirs.free.bytes.min: disk space that the new files must leave."""


class CompactedSegment(NamedTuple):
    """A compacted file for the offsets `base` to `end` - 1, most of them without a record.

    Its batches have the leader epochs and offsets of the original ones. Beside it is its index, see
    `partitions.storage.compaction.index`.
    """

    name: str
    """In the partition's directory: `<base offset>.<generation>.log`."""
    base: int
    end: int
    """The next segment's base; at most `config.SPAN_MAX` above this one's."""
    size: int
    max_timestamp: int
    """Largest timestamp of its records, ms; -1 if it has none."""


class CompactionResult(NamedTuple):
    """The result: durable files that replace the sources."""

    segments: tuple[CompactedSegment, ...]
    """They cover the sources' offsets without a gap. The last one ends with a batch up to its end,
    if need be one without records: a consumer must find something at every offset below the log's
    end, or it waits there forever."""
    bytes_read: int
    records_read: int
    records_kept: int
    unreadable_batches: int = 0
    """Kept as they are: clients sent them like that, before the topic was compacted."""


class CompactionFailure(NamedTuple):
    """There is no result, and there are no new files."""

    reason: str
    is_corrupt: bool
    """A source has changed since it was written: this replica must not vote."""
