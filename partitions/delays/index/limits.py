"""The sizes at which the index changes its way."""

from __future__ import annotations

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
    """Tests make them small."""

    run_offsets: int = field(default_factory=lambda: RUN_OFFSETS)
    run_bytes: int = field(default_factory=lambda: RUN_BYTES)
    """The newest records become a run after so many offsets or bytes. A start reads them again."""
    page_records: int = field(default_factory=lambda: PAGE_RECORDS)
    chunk_bytes: int = field(default_factory=lambda: CHUNK_BYTES)
    """Keys are read in pages, and bodies in chunks."""
    merged_runs: int = field(default_factory=lambda: MERGED_RUNS)
    """So many neighbouring runs of one level become one of the next."""
    write_bytes: int = field(default_factory=lambda: WRITE_BYTES)
    """A merge writes its file in pieces of this size."""
    turn_records: int = field(default_factory=lambda: TURN_RECORDS)
    turn_bytes: int = field(default_factory=lambda: TURN_BYTES)
    """What is read from the log, or merged, before other work of the event loop comes first."""
    recent_bytes: int = field(default_factory=lambda: RECENT_BYTES)
    """Memory for the newest records of all indexes of a broker."""
    held_bytes: int = field(default_factory=lambda: HELD_BYTES)
    """Memory for batches that are being read, and for runs that are not written yet. Beyond it, no
    index of the broker reads another batch."""
