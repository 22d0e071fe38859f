"""Describes a compaction and its result as plain data, which can be sent to another process."""

from typing import NamedTuple

from partitions.broker.storage.states.transactions import AbortedTransaction


class CompactionSource(NamedTuple):
    """A file that a compaction reads. It has the offsets `base` to `end` - 1 in `size` bytes."""

    path: str
    base: int
    end: int
    size: int


class CompactionJob(NamedTuple):
    """A request to compact a log from its start to the end of `sources`, which are oldest first."""

    directory: str
    """The new files are written to this directory, which is the partition's."""
    sources: tuple[CompactionSource, ...]
    dirty_from: int
    """Records below this offset were compacted before, so they have each key at most once."""
    aborted: tuple[AbortedTransaction, ...]
    """The aborted transactions with records in the sources; all others are committed. But see
    `reads_markers`."""
    generation: int
    """A number that makes the names of the new files unique in the directory."""
    now_ms: int
    delete_retention_ms: int
    """Tombstones and markers are kept this long after their first compaction
    (`delete.retention.ms`)."""
    segment_bytes: int
    """A new file has at most this size, unless its first batch alone is larger."""
    key_map_bytes: int
    """The map from keys to offsets may take this much memory (`log.cleaner.dedupe.buffer.size`)."""
    bytes_per_second: float
    """Reads and writes together stay below this rate (`log.cleaner.io.max.bytes.per.second`)."""
    free_bytes_min: int = 0
    """The new files must leave this much disk space free (`log.dirs.free.bytes.min`)."""
    drops_markers_at_once: bool = False
    """Whether a marker goes with its transaction's last record, without a delete horizon."""
    reads_markers: bool = False
    """Whether `aborted` has only the transactions whose markers come after the sources. The others
    are too many for a message, so they are found by an extra pass over the dirty part."""
    boundaries: tuple[int, ...] = ()
    """No new file has records from both sides of one of these ascending offsets; see `periods`."""


class CompactedSegment(NamedTuple):
    """Describes a file that compaction has written for the offsets `base` to `end` - 1. Most of
    those offsets may have no record any more.

    Its batches keep their original leader epochs and offsets. Beside it is its index, see
    `partitions.broker.storage.compaction.index`.
    """

    name: str
    """`<base offset>.<generation>.log`, in the partition's directory."""
    base: int
    end: int
    """The next file begins at this offset, which is at most `config.SPAN_MAX` above `base`."""
    size: int
    max_timestamp: int
    """-1 if the file has no records."""


class CompactionResult(NamedTuple):
    """The outcome of a successful compaction: durable files that can replace its sources."""

    segments: tuple[CompactedSegment, ...]
    """The new files cover the sources' offsets without a gap. The last one has a batch that reaches
    its end, if need be an empty one: a consumer must find a batch for every offset below the log's
    end, or it waits there forever."""
    bytes_read: int
    records_read: int
    records_kept: int
    unreadable_batches: int = 0
    """Batches that could not be decoded, and were kept unchanged. They date from before compaction
    was enabled for the topic."""


class CompactionFailure(NamedTuple):
    """The outcome of a compaction that has failed, and has left no new files."""

    reason: str
    is_corrupt: bool
    """Whether a source file has changed since it was written; the replica must then not vote."""
