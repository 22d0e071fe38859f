"""The log of one partition, which Raft writes and consumers read.

partition_log      `PartitionLog` keeps the entries in segments
saved_states       rebuilds the producers and transactions as of an earlier offset
segment_producers  decides which segments get a table of the producers, and when
segment_times      lets look-ups by time skip older segments
uploads            plans what tiered storage uploads next, and what it keeps on this disk
"""

from partitions.broker.storage.log.partition_log import PartitionLog

__all__ = ["PartitionLog"]
