"""The records that wait in a partition of a delay topic, in the order of their due times.

Every replica derives its index from its own log, up to the last stable offset and without aborted
transactions. The newest records are in memory (`recent`). The others are in *runs*: files
`<number>.due` in the partition's directory, each with the records of a range of offsets, sorted by
due time. A run has copies of its records, so delivery reads a few files from front to back,
whatever the batches were like. Runs are merged, so that there are few (`merge`).

The index is never the only copy of anything. A run that is missing, damaged, or made of another log
is dropped, and its range is read from the log again.

Bounds. Memory: see `IndexLimits`; besides, about half a byte for each record in a run, and two
chunks for each run of the broker's one merge. Disk: 20 bytes for each record, and its body with
LZ4; twice that for the runs that are being merged. A run goes when all its records are done.

Start reading at `due_index`.
"""

from __future__ import annotations

from partitions.delays.index.due_index import Counts, Due, DueIndex, Indexes, WaitingRecord
from partitions.delays.index.limits import IndexLimits

__all__ = ["Counts", "Due", "DueIndex", "IndexLimits", "Indexes", "WaitingRecord"]
