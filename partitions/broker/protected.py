"""Where the boundary of a fault runs in a broker, beside Raft's own modules (`raftlog.boundary`).

An exception that passes through a protected module ends the process, unless all its functions there
are named as reads. So a function that is missing here errs on the safe side.
"""

from __future__ import annotations

from partitions.errors import KafkaError
from raftlog.boundary import Boundary

_COORDINATOR_READS = frozenset(
    {"all", "at", "by_state", "find", "node_of", "nodes", "partition_for", "partition_of"}
    | {"describe", "get", "ids", "is_unstable", "offsets", "or_empty", "state"}
    | {"__iter__", "__len__", "label", "missing", "protocol_type", "size", "statistics"}
    | {"assignor", "by_topic", "epoch", "held", "named_topics", "names_of", "subscriptions"}
    | {"target", "target_epoch", "topics"}
)
_LOG_READS = frozenset(
    {"aborted_between", "begins_without_time", "compactable", "has_garbage", "retention_target"}
    | {"local_retention_target", "next_sealed", "upload_lag", "files_start", "open_start"}
    | {"pending", "all_epochs", "batch_files", "controls", "end", "end_of_epoch", "epoch_cache"}
    | {"file_at", "is_restoring", "last", "local_start_offset", "segments", "size_bytes"}
    | {"snapshot", "aborted_transactions", "max_timestamp", "offset_for_timestamp", "read_batches"}
    | {"_remote"}
)
_PRODUCER_READS = frozenset(
    {"__len__", "check", "check_end", "delivered", "may_expire", "state", "states"}
)


def protect_state(boundary: Boundary) -> None:
    """Name the modules whose state must never be left half changed."""
    boundary.deliberate(KafkaError)
    # The logs of partitions.
    boundary.protect("partitions.storage.log", but=_LOG_READS)
    boundary.protect("partitions.storage.states.producers", but=_PRODUCER_READS)
    boundary.protect("partitions.storage.compaction.adoption", but={"find_compactable", "_source"})
    boundary.protect("partitions.storage.tables.repair", but={"find", "repair_of"})
    # The apply of the metadata, with all that watches it, and the coordinators.
    boundary.protect("metadata.cluster.machine")
    boundary.protect("partitions.coordinators", but=_COORDINATOR_READS)
