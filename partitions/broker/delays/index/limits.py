"""The size limits of a delay topic's index: when it writes and merges files, and its memory."""

from dataclasses import dataclass, field

from raftlog.thresholds import threshold

_KIB = 1024
_MIB = 1024 * _KIB
RUN_OFFSETS = threshold(8192, tiny=(4, 12))
RUN_BYTES = threshold(2 * _MIB, tiny=(600,))
PAGE_RECORDS = threshold(1024, tiny=(2, 5))
CHUNK_BYTES = threshold(16 * _KIB, tiny=(90,))
MERGED_RUNS = threshold(48, tiny=(2, 3))
WRITE_BYTES = threshold(2 * _MIB, tiny=(400,))
TURN_RECORDS = threshold(1024, tiny=(2, 7))
TURN_BYTES = threshold(128 * _KIB, tiny=(400,))
RECENT_BYTES = threshold(16 * _MIB, tiny=(2500,))
HELD_BYTES = threshold(16 * _MIB, tiny=(2500,))


@dataclass(frozen=True, slots=True)
class IndexLimits:
    """The size limits of a broker's indexes. Tests make them small."""

    run_offsets: int = field(default_factory=lambda: RUN_OFFSETS)
    run_bytes: int = field(default_factory=lambda: RUN_BYTES)
    """The newest records are written to an index file (a run) after this many offsets or bytes.
    Until then, a restart has to read them from the log again."""
    page_records: int = field(default_factory=lambda: PAGE_RECORDS)
    chunk_bytes: int = field(default_factory=lambda: CHUNK_BYTES)
    """An index file stores the records' contents (key, value and headers) in chunks of about this
    size, and is read one chunk at a time. Their due times and offsets are read in pages of
    `page_records`."""
    merged_runs: int = field(default_factory=lambda: MERGED_RUNS)
    """When this many adjacent index files have been through the same number of merges, they are
    merged into one."""
    write_bytes: int = field(default_factory=lambda: WRITE_BYTES)
    """A merge of index files writes its output to disk in pieces of this size."""
    turn_records: int = field(default_factory=lambda: TURN_RECORDS)
    turn_bytes: int = field(default_factory=lambda: TURN_BYTES)
    """The index reads or merges about this much before it yields to the event loop."""
    recent_bytes: int = field(default_factory=lambda: RECENT_BYTES)
    """The memory for indexed records that are in no run yet, across all delay topics of a
    broker."""
    held_bytes: int = field(default_factory=lambda: HELD_BYTES)
    """The memory for batches being read and runs not yet written. Beyond it, no index of the broker
    reads another batch."""
