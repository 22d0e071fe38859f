"""The metrics of a store's member. Some gauges end in `_total`, as they do in etcd."""

from typing import Final

from raftlog.metrics.metric import Metric, MetricKind, Section

_C, _G, _H = MetricKind.COUNTER, MetricKind.GAUGE, MetricKind.HISTOGRAM
_METHOD: Final = ("grpc_method", "grpc_service", "grpc_type")


def _section(title: str, *rows: tuple[str, MetricKind, str] | Metric) -> Section:
    metrics = [row if isinstance(row, Metric) else Metric(*row[:2], (), row[2]) for row in rows]
    return Section(title, tuple(metrics))


CONSENSUS: Final = _section(
    "Leader and proposals",
    Metric(
        "etcd_server_id",
        _G,
        ("server_id",),
        "Always 1; the label is the member's id in etcd's API, in hex.",
    ),
    ("etcd_server_has_leader", _G, "Whether this member knows a leader."),
    ("etcd_server_is_leader", _G, "Whether this member leads."),
    ("etcd_server_is_learner", _G, "Whether this member has no vote."),
    ("etcd_server_leader_changes_seen_total", _C, "New leaders seen, including the first."),
    ("etcd_server_proposals_committed_total", _G, "Commit index. An entry may have many writes."),
    ("etcd_server_proposals_applied_total", _G, "Index of the last applied entry."),
    ("etcd_server_proposals_pending", _G, "Writes through this member that are not applied yet."),
    ("etcd_server_proposals_failed_total", _C, "Writes that timed out, or whose caller gave up."),
    ("etcd_disk_wal_fsync_duration_seconds", _H, "Time of a sync of the write-ahead log."),
)
PEERS: Final = _section(
    "Peers",
    Metric(
        "etcd_network_active_peers",
        _G,
        ("Local", "Remote"),
        "Whether the peer is connected and was heard from recently.",
    ),
    Metric("etcd_network_peer_round_trip_time_seconds", _H, ("To",), "Round trips of heartbeats."),
    Metric("etcd_network_peer_sent_bytes_total", _C, ("To",), "Bytes sent to the peer."),
    Metric(
        "etcd_network_peer_received_bytes_total", _C, ("From",), "Bytes received from the peer."
    ),
    Metric(
        "etcd_network_peer_sent_failures_total",
        _C,
        ("To",),
        "Raft messages that were dropped because the peer was not connected.",
    ),
)
CALLS: Final = _section(
    "Calls of etcd's API",
    Metric("grpc_server_started_total", _C, _METHOD, "Calls started, over gRPC or JSON."),
    Metric(
        "grpc_server_handled_total", _C, ("grpc_code", *_METHOD), "Calls completed, by status code."
    ),
    Metric("grpc_server_handling_seconds", _H, _METHOD, "Time of a call, for methods in use."),
    ("etcd_network_client_grpc_received_bytes_total", _C, "Bytes of gRPC's requests."),
    ("etcd_network_client_grpc_sent_bytes_total", _C, "Bytes of gRPC's responses."),
    ("etcd_debugging_mvcc_watch_stream_total", _G, "Open streams of watches."),
)
DATA: Final = _section(
    "Keys, watches and leases",
    ("etcd_server_quota_backend_bytes", _G, "The store's size quota."),
    ("etcd_mvcc_db_total_size_in_bytes", _G, "Bytes that count towards the quota."),
    (
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        _G,
        "Equal to the total size, because the store needs no defragmentation.",
    ),
    ("etcd_debugging_mvcc_keys_total", _G, "Number of keys in the store."),
    ("etcd_debugging_mvcc_current_revision", _G, "The store's current revision."),
    ("etcd_debugging_mvcc_compact_revision", _G, "The revision of the last compaction."),
    ("etcd_mvcc_range_total", _C, "Reads of keys and ranges on this member."),
    ("etcd_mvcc_put_total", _C, "Puts applied."),
    ("etcd_mvcc_delete_total", _C, "Deletes applied."),
    ("etcd_mvcc_txn_total", _C, "Transactions carried out."),
    ("etcd_debugging_mvcc_watcher_total", _G, "Watches on this member."),
    ("etcd_debugging_lease_granted_total", _C, "Leases granted."),
    ("etcd_debugging_lease_revoked_total", _C, "Leases revoked or expired."),
    ("etcd_debugging_server_lease_expired_total", _C, "Leases that expired while this member led."),
    ("etcd_debugging_auth_revision", _G, "The revision of users and roles."),
    ("quorate_store_leases", _G, "Number of leases in the store."),
    ("quorate_store_feature_level", _G, "The store's feature level."),
)
SECTIONS: Final = (CONSENSUS, PEERS, CALLS, DATA)
FAULTS: Final = _section(
    "Faults",
    Metric(
        "quorate_contained_exceptions_total",
        _C,
        ("place",),
        "Unexpected exceptions that ended a request, a connection or one run of a periodic task.",
    ),
)
"""Unexpected exceptions of the whole process. Not in SECTIONS, because a broker's admin port
exports its own such metrics."""
