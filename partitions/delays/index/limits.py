"""The sizes at which the index changes its way."""

from __future__ import annotations

from typing import NamedTuple

_KIB = 1024
_MIB = 1024 * _KIB


class IndexLimits(NamedTuple):
    """Tests make them small."""

    run_offsets: int = 8192
    run_bytes: int = 2 * _MIB
    """The newest records become a run after so many offsets or bytes. A start reads them again."""
    page_records: int = 1024
    chunk_bytes: int = 16 * _KIB
    """Keys are read in pages, and bodies in chunks."""
    merged_runs: int = 48
    """So many neighbouring runs of one level become one of the next."""
    write_bytes: int = 2 * _MIB
    """A merge writes its file in pieces of this size."""
    turn_records: int = 1024
    turn_bytes: int = 128 * _KIB
    """What is read from the log, or merged, before other work of the event loop comes first."""
    recent_bytes: int = 16 * _MIB
    """Memory for the newest records of all indexes of a broker."""
    held_bytes: int = 16 * _MIB
    """Memory for batches that are being read, and for runs that are not written yet. Beyond it, no
    index of the broker reads another batch."""
