"""Indexes the records that wait in a partition of a delay topic by their due times.

Every replica derives its index from its own log, up to the last stable offset and without aborted
transactions. The newest records are in memory. The others are in *runs*: files `<number>.due` in
the partition's directory, each with the records of a range of offsets, sorted by due time. A run
has copies of its records, so delivery reads a few files from front to back, whatever the batches
were like. Runs are merged, so that there are few.

The index is never the only copy of anything. A run that is missing, damaged, or built from another
log is dropped, and its range is read from the log again.

Memory is bounded by `IndexLimits`, plus about half a byte for each record in a run, and two chunks
for each run of the broker's one merge. On disk, a record takes 20 bytes and its body compressed
with LZ4, and twice that during a merge. A run is deleted when all its records are done.

- `due_index` answers the queries. Start reading there.
- `upkeep` follows the log, which it reads with `log_reader`, within the `limits`.
- `recent` holds the newest records.
- `run` reads a run, `run_format` encodes it, and `run_files` does the file operations.
- `merge` combines runs.
"""

from partitions.broker.delays.index.due_index import Counts, Due, DueIndex, Indexes, WaitingRecord
from partitions.broker.delays.index.limits import IndexLimits

__all__ = ["Counts", "Due", "DueIndex", "IndexLimits", "Indexes", "WaitingRecord"]
