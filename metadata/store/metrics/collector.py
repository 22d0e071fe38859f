"""Reads the current values of a store member's metrics."""

from collections.abc import Callable, Iterator
from typing import Final

from metadata.store.member import StoreMember
from metadata.store.metrics.calls import CODES
from metadata.store.metrics.table import FAULTS, SECTIONS
from metadata.store.state.members import etcd_cluster_id, etcd_member_id
from raftlog.core import members_of, voters_of
from raftlog.engine import Engine
from raftlog.metrics import process
from raftlog.metrics.exposition import MetricRows, MetricTable, Value, one, pieces
from raftlog.types import ReplicaId

WATCH: Final = "/etcdserverpb.Watch/Watch"
_TABLE: Final = MetricTable(*SECTIONS, FAULTS, process.PROCESS)


def page(member: StoreMember, cluster_id: str) -> bytes:
    """Render the metrics of a member and of its process in Prometheus's text format."""
    faults = [((each.place,), each.total) for each in member.boundary.faults()]
    families = [
        *rows(member, cluster_id),
        MetricRows("quorate_contained_exceptions_total", lambda: faults),
        *process.rows(cluster_id, member.me.node),
    ]
    return b"".join(pieces(_TABLE, families, openmetrics=False))


def rows(member: StoreMember, cluster_id: str) -> Iterator[MetricRows]:
    """Return the current values of a member's metrics. The Raft metrics are missing while the
    member has no usable replica."""
    cluster = etcd_cluster_id(cluster_id)

    def named(replica: ReplicaId) -> str:
        return f"{etcd_member_id(cluster, replica.node):x}"

    found = [MetricRows("etcd_server_id", lambda: [((named(member.me),), 1)]), *_plain(member)]
    if (engine := member.replica.engine) is not None:
        found += _raft(member, engine, named)
    return iter([*found, *_calls(member)])


def _plain(member: StoreMember) -> list[MetricRows]:
    status, counts = member.status(), member.machine.keys.operations
    values = {
        "etcd_server_has_leader": status.leader is not None,
        "etcd_server_is_leader": status.leader == status.member,
        "etcd_server_leader_changes_seen_total": member.leader_changes,
        "etcd_server_proposals_applied_total": member.replica.applied,
        "etcd_server_proposals_pending": len(member.writes) + member.session.queued,
        "etcd_server_proposals_failed_total": member.writes.given_up + member.session.given_up,
        "etcd_server_quota_backend_bytes": status.quota_bytes,
        "etcd_mvcc_db_total_size_in_bytes": status.bytes_used,
        "etcd_mvcc_db_total_size_in_use_in_bytes": status.bytes_used,
        "etcd_debugging_mvcc_keys_total": status.keys,
        "etcd_debugging_mvcc_current_revision": status.revision,
        "etcd_debugging_mvcc_compact_revision": status.compacted,
        "etcd_mvcc_range_total": counts.ranges,
        "etcd_mvcc_put_total": counts.puts,
        "etcd_mvcc_delete_total": counts.deletes,
        "etcd_mvcc_txn_total": counts.transactions,
        "etcd_debugging_mvcc_watcher_total": len(member.watchers),
        "etcd_debugging_lease_granted_total": counts.grants,
        "etcd_debugging_lease_revoked_total": counts.revocations,
        "etcd_debugging_server_lease_expired_total": member.lessor.expired,
        "etcd_debugging_auth_revision": member.machine.auth.revision,
        "quorate_store_leases": status.leases,
        "quorate_store_feature_level": status.feature_level,
    }
    return [one(name, int(value)) for name, value in values.items()]


def _raft(
    member: StoreMember, engine: Engine, named: Callable[[ReplicaId], str]
) -> Iterator[MetricRows]:
    group, me, traffic = member.replica.group, member.me, engine.links.traffic
    configuration = group.node.configuration
    peers = sorted({*members_of(configuration)} - {me})

    def by_peer(name: str, value: Callable[[ReplicaId], Value], *labels: str) -> MetricRows:
        found = [((*labels, named(peer)), value(peer)) for peer in peers]
        return MetricRows(f"etcd_network_{name}", lambda: found)

    yield one("etcd_server_is_learner", int(me not in voters_of(configuration)))
    yield one("etcd_server_proposals_committed_total", group.commit)
    yield one("etcd_disk_wal_fsync_duration_seconds", engine.sync_us)
    yield by_peer("active_peers", lambda peer: int(engine.reachability.hears(peer)), named(me))
    yield by_peer(
        "peer_round_trip_time_seconds", lambda peer: traffic[peer.node].round_trip_us.statistics()
    )
    yield by_peer("peer_sent_bytes_total", lambda peer: traffic[peer.node].sent_bytes)
    yield by_peer("peer_received_bytes_total", lambda peer: traffic[peer.node].received_bytes)
    yield by_peer("peer_sent_failures_total", lambda peer: traffic[peer.node].dropped)


def _calls(member: StoreMember) -> Iterator[MetricRows]:
    methods = {
        (*reversed(path[1:].split("/")), each.kind): each for path, each in member.calls.items()
    }
    started = [(labels, each.started) for labels, each in methods.items()]
    handled = [
        ((code, *labels), count)
        for labels, each in methods.items()
        for code, count in zip(CODES, each.handled, strict=True)
    ]
    took = [(labels, each.took_us.statistics()) for labels, each in methods.items() if each.started]
    yield MetricRows("grpc_server_started_total", lambda: started)
    yield MetricRows("grpc_server_handled_total", lambda: handled)
    yield MetricRows("grpc_server_handling_seconds", lambda: took)
    name, watches = "etcd_network_client_grpc_{}_bytes_total".format, member.calls.get(WATCH)
    yield one(name("received"), sum(each.received_bytes for each in methods.values()))
    yield one(name("sent"), sum(each.sent_bytes for each in methods.values()))
    streams = 0 if watches is None else watches.started - sum(watches.handled)
    yield one("etcd_debugging_mvcc_watch_stream_total", streams)
