"""One partition's log.

partition_log      `PartitionLog`: entries in segments, written by Raft and read by consumers
saved_states       the producers and transactions as they were at an earlier offset
segment_producers  which segments get a table of the producers, and when it is written
uploads            what tiered storage uploads next, and what it keeps on this disk
"""

from __future__ import annotations

from partitions.storage.log.partition_log import PartitionLog

__all__ = ["PartitionLog"]
