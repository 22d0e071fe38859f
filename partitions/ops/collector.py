"""Collects a broker's metrics for a Prometheus scrape.

One function for each section turns the broker's counters into rows. A row is one sample: a
combination of label values, and its value.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from heapq import nlargest

from metadata.cluster.racks import has_majority_in_one_rack
from metadata.store.metrics.table import SECTIONS as STORE_SECTIONS
from partitions.errors import ErrorCode
from partitions.health_causes import HealthCause
from partitions.ops import (
    compaction,
    delays,
    disk_reads,
    disk_writes,
    groups,
    share_groups,
    stored_data,
    tiering,
)
from partitions.ops.exported_metrics import KAFKA_QUOTAS, SECTIONS, THROTTLES_MAX
from partitions.ops.health import readiness
from partitions.ops.sources import PartitionTotals, ReplicaStatistics, Sources, scan_partitions
from partitions.security.quotas import QuotaThrottle
from raftlog.metrics import process
from raftlog.metrics.exposition import MetricRows, MetricTable, Row, one, pieces
from raftlog.types import METADATA_GROUP

TABLE = MetricTable(*SECTIONS, *STORE_SECTIONS)


def prepare(sources: Sources, on_done: Callable[[], None]) -> Iterator[None]:
    """Fetch the offsets that the lag metrics need from other brokers, before a scrape.

    The generator yields wherever the event loop may run other tasks. Begin the scrape when
    `on_done` is called.
    """
    read: set[int] = set()
    uncommitted: set[int] = set()
    yield from groups.find_partitions(sources, read, uncommitted)
    yield from share_groups.find_partitions(sources, read)
    sources.share_groups.forget_deleted_groups()
    sources.groups.rewinds.learn([(group, 0) for group in read], lambda is_known: None)
    sources.high_watermarks.ask(read, on_done, uncommitted)


def scrape(sources: Sources, *, openmetrics: bool) -> Iterator[bytes]:
    """Yield the text of the `/metrics` response in chunks. The caller may run other tasks between
    two chunks, so that a large scrape does not block the event loop."""
    return pieces(TABLE, collect(sources), openmetrics=openmetrics)


def collect(sources: Sources) -> Iterator[MetricRows | None]:
    """Yield every metric of the broker with its Prometheus samples. A None between them marks where
    the caller may let other tasks run."""
    seen, seen_groups, shares = (
        PartitionTotals(),
        groups.GroupTotals(),
        share_groups.ShareGroupTotals(),
    )
    yield from scan_partitions(sources, seen)
    yield from groups.scan_groups(sources, seen_groups)
    yield from share_groups.scan_share_groups(sources, shares)
    yield from _requests(sources)
    yield from _throttles(sources)
    yield from _front(sources)
    yield from _refusals(sources)
    yield from _certificates(sources)
    yield from _warnings(sources)
    yield from _traffic(seen)
    yield from _counts(sources, seen)
    left_out = {**seen.left_out, **seen_groups.left_out, "share_groups": shares.left_out}
    yield MetricRows(
        "quorate_metrics_rows_left_out",
        lambda: [((what,), count) for what, count in left_out.items()],
    )
    yield from _copies(seen)
    yield from _led(sources, seen)
    yield from compaction.rows(sources.compactions, sources.manager.replicas)
    yield from delays.rows(sources.delay_partitions)
    yield from disk_reads.rows(sources.manager.readers)
    yield from disk_writes.rows(sources.engine.write_back)
    yield from stored_data.rows(sources.scrub(), sources.manager.files.tables)
    yield from tiering.rows(
        sources.tiering, sources.manager.remote, sources.metadata.image.remote_topics
    )
    yield from groups.rows(seen_groups)
    yield one("quorate_group_lags_unknown", seen_groups.unknown_lags + shares.unknown_lags)
    yield from share_groups.rows(shares, sources.share_groups.traffic)
    yield from _transactions(sources)
    yield from _consensus(sources)
    yield from _wal(sources)
    yield from _cluster(sources)
    yield from _state(sources)
    if (member := sources.store()) is not None:
        from metadata.store.metrics.collector import rows  # most brokers do not load the store

        yield from rows(member, sources.cluster_id)
    yield from process.rows(sources.cluster_id, sources.node)


def _requests(sources: Sources) -> Iterator[MetricRows]:
    apis = sources.requests.statistics()

    def of_each(value: str) -> list[Row]:
        return [((api,), getattr(counters, value)) for api, counters in apis.items()]

    yield MetricRows("quorate_requests_total", lambda: of_each("requests"))
    yield MetricRows(
        "quorate_request_errors_total",
        lambda: [
            ((api, error_name(code)), count)
            for api, counters in apis.items()
            for code, count in sorted(counters.errors.items())
        ],
    )
    yield MetricRows(
        "quorate_request_duration_seconds",
        lambda: [((api,), counters.latency_us.statistics()) for api, counters in apis.items()],
    )
    yield MetricRows("quorate_request_bytes_total", lambda: of_each("bytes_in"))
    yield MetricRows("quorate_response_bytes_total", lambda: of_each("bytes_out"))
    yield MetricRows("quorate_throttled_requests_total", lambda: of_each("throttled_requests"))
    yield MetricRows(
        "quorate_throttle_seconds_total",
        lambda: [((api,), counters.throttled_ms / 1000) for api, counters in apis.items()],
    )
    for api in ("Produce", "Fetch"):
        counters = apis.get(api)
        name = f"kafka_server_brokertopicmetrics_{{}}{api.lower()}requests_total"
        yield one(name.format("total"), counters.requests if counters else 0)
        yield one(name.format("failed"), sum(counters.errors.values()) if counters else 0)


def _throttles(sources: Sources) -> Iterator[MetricRows]:
    longest = nlargest(THROTTLES_MAX, sources.throttles(), key=lambda each: each.wait_us)
    yield MetricRows(
        "quorate_client_throttle_seconds",
        lambda: [((t.quota, t.user, t.client_id), t.wait_us / 1e6) for t in longest],
    )
    for kind, quota in KAFKA_QUOTAS.items():
        some = [t for t in longest if t.quota == quota]
        yield MetricRows(
            f"kafka_server_{kind}_throttle_time",
            partial(_milliseconds, some),
        )


def _milliseconds(throttles: list[QuotaThrottle]) -> list[Row]:
    return [((each.user, each.client_id), each.wait_us // 1000) for each in throttles]


def error_name(code: int) -> str:
    """Return Kafka's name for an error code, or the number as text if the code is unknown."""
    try:
        return ErrorCode(code).name
    except ValueError:
        return str(code)


def _front(sources: Sources) -> Iterator[MetricRows]:
    clients = sources.clients()
    yield one("quorate_connections", clients.connections)
    yield one("quorate_connections_accepted_total", clients.accepted)
    yield one("quorate_requests_in_flight", clients.in_flight)
    yield one("quorate_request_budget_used_bytes", clients.requests_bytes)
    yield one("quorate_request_budget_waiting_connections", clients.waiting)
    yield one("quorate_response_budget_used_bytes", clients.responses_bytes)
    yield one("quorate_response_budget_limit_bytes", clients.responses_limit_bytes)
    yield one("quorate_fetch_sessions", clients.fetch_sessions)
    yield one("quorate_fetch_session_partitions", clients.fetch_session_partitions)
    yield one("quorate_share_sessions", clients.share_sessions)
    yield one("quorate_share_partitions", clients.share_partitions)
    yield one("quorate_dead_letters_total", clients.dead_letters)
    yield one("quorate_dead_letter_errors_total", clients.dead_letter_errors)
    yield one("quorate_dead_letters_waiting", clients.dead_letters_waiting)
    yield one("quorate_dead_letters_stuck_seconds", clients.dead_letters_stuck_s)


def _refusals(sources: Sources) -> Iterator[MetricRows]:
    clients = sources.clients()
    refused: list[Row] = [
        (("limit",), clients.over_limit),
        (("tls",), clients.failed_handshakes),
        (("peer",), clients.refused_peers),
    ]
    yield MetricRows("quorate_connections_refused_total", lambda: refused)
    failed = [((listener,), count) for listener, count in sources.failed_authentications().items()]
    yield MetricRows("quorate_logins_failed_total", lambda: failed)


def _certificates(sources: Sources) -> Iterator[MetricRows]:
    ports = list(sources.certificates())
    own = [((port.listener,), port.own) for port in ports if port.own is not None]
    yield MetricRows("quorate_certificate_expiry_timestamp_seconds", lambda: own)
    trusted = [((port.listener,), port.trusted) for port in ports if port.trusted is not None]
    yield MetricRows("quorate_truststore_expiry_timestamp_seconds", lambda: trusted)


def _traffic(seen: PartitionTotals) -> Iterator[MetricRows]:
    def by_topic(counter: str) -> list[Row]:
        return [((topic,), getattr(t, counter)) for topic, t in seen.topics.items()]

    def with_total(counter: str) -> list[Row]:
        return [(("",), getattr(seen.total, counter)), *by_topic(counter)]

    for counter in ("batches_in", "bytes_in", "bytes_out", "messages_in", "reads"):
        name = counter.replace("bytes", "batch_bytes")
        yield one(f"quorate_{name}_total", getattr(seen.total, counter))
        yield MetricRows(f"quorate_topic_{name}_total", partial(by_topic, counter))
    for name, counter in (
        ("messagesin", "messages_in"),
        ("bytesin", "bytes_in"),
        ("bytesout", "bytes_out"),
    ):
        yield MetricRows(
            f"kafka_server_brokertopicmetrics_{name}_total",
            partial(with_total, counter),
        )


def _counts(sources: Sources, seen: PartitionTotals) -> Iterator[MetricRows]:
    yield one("quorate_partitions", seen.held + len(sources.manager.offline))
    yield one("quorate_partitions_size_bytes", seen.size)
    yield one("quorate_partitions_led", seen.led)
    yield one("quorate_partitions_under_replicated", seen.under_replicated)
    yield one("quorate_partitions_under_min_isr", seen.under_min_isr)
    yield one("quorate_partitions_reassigning", seen.reassigning)
    yield one("quorate_replicas_offline", len(sources.manager.offline))
    limits = sources.manager.catch_up
    for name, total in (("in", limits.bytes_in), ("out", limits.bytes_out)):
        yield one(f"quorate_reassignment_bytes_{name}_total", total)


def _of_copies(name: str, copies: list[ReplicaStatistics], value: str) -> MetricRows:
    return MetricRows(
        name, lambda: (((c.topic, str(c.partition)), int(getattr(c, value))) for c in copies)
    )


def _copies(seen: PartitionTotals) -> Iterator[MetricRows]:
    for name, value in (
        ("quorate_partition_leader", "leads"),
        ("quorate_partition_leader_epoch", "epoch"),
        ("quorate_partition_high_watermark", "high_watermark"),
        ("quorate_partition_last_stable_offset", "stable"),
        ("quorate_partition_last_stable_offset_lag", "unstable"),
        ("quorate_partition_log_start_offset", "start"),
        ("quorate_partition_log_end_offset", "end"),
        ("quorate_partition_size_bytes", "size"),
    ):
        yield _of_copies(name, seen.copies, value)


def _led(sources: Sources, seen: PartitionTotals) -> Iterator[MetricRows]:
    led = [copy for copy in seen.copies if copy.leads]
    yield MetricRows(
        "quorate_replica_lag_entries",
        lambda: (
            ((c.topic, str(c.partition), str(node)), lag) for c in led for node, lag in c.lags
        ),
    )
    name = "kafka_topic_partition_{}".format
    yield _of_copies(name("current_offset"), led, "high_watermark")
    yield _of_copies(name("oldest_offset"), led, "start")
    yield MetricRows(
        name("leader"), lambda: (((c.topic, str(c.partition)), sources.node) for c in led)
    )
    yield _of_copies(name("leader_is_preferred"), led, "preferred")
    yield _of_copies(name("replicas"), led, "assigned")
    yield _of_copies(name("in_sync_replica"), led, "in_sync")
    yield MetricRows(
        name("under_replicated_partition"),
        lambda: (((c.topic, str(c.partition)), int(c.in_sync < c.assigned)) for c in led),
    )


def _transactions(sources: Sources) -> Iterator[MetricRows]:
    known = sources.transactions.statistics()
    states = [((status.label,), count) for status, count in known.by_status.items()]
    yield MetricRows("quorate_transactions", lambda: states)
    yield one("quorate_transactions_timed_out_total", known.timed_out)
    yield one("quorate_transaction_markers_missing", known.markers_missing)


def _consensus(sources: Sources) -> Iterator[MetricRows]:
    engine = sources.engine.statistics()
    yield one("quorate_raft_groups", engine.groups)
    yield one("quorate_raft_groups_led", engine.leading)
    yield one("quorate_raft_groups_sleeping", engine.sleeping)
    yield one("quorate_raft_elections_total", engine.elections)
    yield one("quorate_raft_leaderships_total", engine.leaderships)
    yield one("quorate_raft_frames_received_total", engine.frames_in)
    yield one("quorate_raft_frames_sent_total", engine.frames_out)
    yield one("quorate_engine_passes_total", engine.passes)
    pauses = sources.pauses()
    yield one("quorate_event_loop_pause_seconds", pauses.all_us)
    yield MetricRows(
        "quorate_event_loop_pause_max_seconds",
        lambda: [((window,), longest / 1e6) for window, longest in pauses.longest_us],
    )
    yield MetricRows(
        "quorate_event_loop_pause_cpu_max_seconds",
        lambda: [((window,), most / 1e6) for window, most in pauses.most_processor_us],
    )
    yield one("quorate_wal_sync_seconds", engine.sync_us)
    yield one("quorate_wal_rounds_synced_in_place_total", engine.rounds_in_place)


def _wal(sources: Sources) -> Iterator[MetricRows]:
    wal = sources.engine.wal.statistics()
    yield one("quorate_wal_rounds_total", wal.rounds)
    yield one("quorate_wal_written_bytes_total", wal.bytes)
    yield one("quorate_wal_referenced_bytes_total", wal.referenced_bytes)
    yield one("quorate_wal_unsynced_bytes", wal.unsynced_bytes)
    yield one("quorate_wal_parts", wal.files - wal.spares)
    yield one("quorate_wal_parts_bytes", wal.file_bytes)
    yield one("quorate_wal_limit_bytes", sources.engine.wal.bound_bytes)
    yield one("quorate_wal_spares", wal.spares)
    yield one("quorate_wal_rolls_total", wal.rolls)
    yield one("quorate_wal_rolls_without_spare_total", wal.rolls_without_spare)


def _warnings(sources: Sources) -> Iterator[MetricRows]:
    counts = Counter([each.cause for each in sources.warnings()])
    image = sources.metadata.image
    racks = {node: rack for node, b in image.brokers.items() if (rack := b.registration.rack)}
    if racks and sources.controller_active():
        partitions = [each for topic in image.topics.values() for each in topic.partitions]
        layouts = Counter([each.replicas for each in partitions])
        counts[HealthCause.RACK] = has_majority_in_one_rack(image.voters, racks) + sum(
            count
            for replicas, count in layouts.items()
            if has_majority_in_one_rack([each.node for each in replicas], racks)
        )
    yield MetricRows(
        "quorate_health_warnings", lambda: [((c.value,), counts[c]) for c in HealthCause]
    )


def _cluster(sources: Sources) -> Iterator[MetricRows]:
    image = sources.metadata.image
    unfenced, hears = len(image.unfenced()), sources.engine.reachability.hears
    live = {b.node for b in image.brokers.values() if not b.fenced or hears(b.replica)}
    active = sources.controller_active()
    yield one("quorate_controller_active", int(active))
    yield one("quorate_brokers_active", unfenced)
    yield one("quorate_brokers_fenced", len(image.brokers) - unfenced)
    yield one("quorate_cluster_topics", len(image.topics))
    yield one("quorate_cluster_partitions", len(image.groups))
    # Only the controller counts partitions without a leader, so that a sum over all brokers counts
    # each partition once.
    leaders = (sources.leader(group) for group in image.groups) if active else ()
    missing = sum(leader is None or leader.node not in live for leader in leaders)
    yield one("quorate_cluster_partitions_offline", missing)
    yield one("quorate_metadata_applied_index", sources.metadata.applied)
    log = sources.engine.groups.get(METADATA_GROUP)
    yield MetricRows(
        "quorate_metadata_last_index", lambda: [] if log is None else [((), log.node.last_index)]
    )
    state = sources.metadata.state
    yield one("quorate_metadata_term", state.term)
    yield one("quorate_metadata_controller", -1 if state.leader is None else state.leader.node)


def _state(sources: Sources) -> Iterator[MetricRows]:
    facts = sources.facts()
    yield one("quorate_ready", int(readiness(facts).ready))
    yield one("quorate_disk_nearly_full", int(facts.disk_nearly_full))
    space = sources.manager.disk_space()
    yield one("quorate_disk_size_bytes", space.total)
    yield one("quorate_disk_free_bytes", space.free)
    yield one("quorate_disk_free_min_bytes", space.minimum)
    faults = [((each.place,), each.total) for each in sources.engine.boundary.faults()]
    yield MetricRows("quorate_contained_exceptions_total", lambda: faults)
