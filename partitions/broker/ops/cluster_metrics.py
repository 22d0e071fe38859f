"""The metrics of transactions, of the cluster's metadata, and of the broker's health."""

from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from metadata.cluster.image import MetadataImage
from metadata.cluster.racks import has_majority_in_one_rack
from partitions.broker.coordinators.runtime.coordinator import CoordinatorState
from partitions.broker.coordinators.transactions.coordinators import TransactionStatistics
from partitions.broker.ops.health import ReadinessFacts, readiness
from partitions.broker.ops.section import MetricSection
from partitions.broker.ops.sources import Sources
from partitions.broker.replicas.full_disk import DiskSpace
from partitions.protocol.health_causes import HealthCause
from raftlog.metrics.exposition import MetricRows, Row
from raftlog.metrics.metric import PARTITION
from raftlog.types import METADATA_GROUP


class _Seen(NamedTuple):
    sources: Sources
    image: MetadataImage
    facts: ReadinessFacts
    space: DiskSpace


def rows(sources: Sources) -> Iterator[MetricRows]:
    yield from TRANSACTIONS.read(sources.transactions.statistics())
    image, space = sources.metadata.image, sources.manager.disk_space()
    yield from CLUSTER.read(_Seen(sources, image, sources.facts(), space))
    yield from FAULTS.read(sources)


def _offline_partitions(seen: _Seen) -> int:
    """Count only on the controller, so that a sum over all brokers has each partition once."""
    sources, hears = seen.sources, seen.sources.engine.reachability.hears
    if not sources.controller_active():
        return 0
    live = {b.node for b in seen.image.brokers.values() if not b.fenced or hears(b.replica)}
    leaders = (sources.leader(group) for group in seen.image.groups)
    return sum(leader is None or leader.node not in live for leader in leaders)


def _last_index(seen: _Seen) -> list[Row]:
    log = seen.sources.engine.groups.get(METADATA_GROUP)
    return [] if log is None else [((), log.node.last_index)]


def _controller(seen: _Seen) -> int:
    leader = seen.sources.metadata.state.leader
    return -1 if leader is None else leader.node


def _failed_coordinators(sources: Sources) -> list[Row]:
    return [
        ((kind.topic, str(each.partition)), 1)
        for kind in (sources.groups, sources.transactions, sources.share_states)
        for each in kind.by_state()[CoordinatorState.FAILED]
    ]


def _warnings(seen: _Seen) -> list[Row]:
    counts = Counter([each.cause for each in seen.sources.warnings()])
    image = seen.sources.metadata.image
    racks = {node: rack for node, b in image.brokers.items() if (rack := b.registration.rack)}
    if racks and seen.sources.controller_active():
        partitions = [each for topic in image.topics.values() for each in topic.partitions]
        layouts = Counter([each.replicas for each in partitions])
        counts[HealthCause.RACK] = has_majority_in_one_rack(image.voters, racks) + sum(
            count
            for replicas, count in layouts.items()
            if has_majority_in_one_rack([each.node for each in replicas], racks)
        )
    return [((cause.value,), counts[cause]) for cause in HealthCause]


TRANSACTIONS = MetricSection[TransactionStatistics]("Transactions")
TRANSACTIONS.gauges(
    "quorate_transactions",
    ("state",),
    "Transactional ids that this broker coordinates, by state. Ongoing: with an open transaction. "
    "PrepareCommit and PrepareAbort: decided, but not all markers are written yet.",
    lambda known: [((status.label,), count) for status, count in known.by_status.items()],
)
TRANSACTIONS.counter(
    "quorate_transactions_timed_out_total",
    "Transactions aborted because they were open for longer than the producer's "
    "transaction.timeout.ms.",
    lambda known: known.timed_out,
)
TRANSACTIONS.gauge(
    "quorate_transaction_markers_missing",
    "Commit and abort markers of decided transactions that are not written yet. If it stays above "
    "0 without new transactions, a partition has no leader, or fewer connected replicas than "
    "min.insync.replicas.",
    lambda known: known.markers_missing,
)

CLUSTER = MetricSection[_Seen]("Cluster and metadata")
CLUSTER.gauge(
    "quorate_controller_active",
    "1 on the active controller.",
    lambda seen: int(seen.sources.controller_active()),
)
CLUSTER.gauge(
    "quorate_brokers_active",
    "Registered brokers that are not fenced.",
    lambda seen: len(seen.image.unfenced()),
)
CLUSTER.gauge(
    "quorate_brokers_fenced",
    "Registered brokers that are fenced.",
    lambda seen: len(seen.image.brokers) - len(seen.image.unfenced()),
)
CLUSTER.gauge(
    "quorate_cluster_topics", "Topics of the cluster.", lambda seen: len(seen.image.topics)
)
CLUSTER.gauge(
    "quorate_cluster_partitions", "Partitions of the cluster.", lambda seen: len(seen.image.groups)
)
CLUSTER.gauge(
    "quorate_cluster_partitions_offline",
    "Partitions without an active leader, as known to the controller; 0 on the other brokers.",
    _offline_partitions,
)
CLUSTER.gauge(
    "quorate_metadata_applied_index",
    "Last metadata entry applied here.",
    lambda seen: seen.sources.metadata.applied,
)
CLUSTER.gauges(
    "quorate_metadata_last_index", (), "Last entry of this broker's metadata log.", _last_index
)
CLUSTER.gauge(
    "quorate_metadata_term",
    "The metadata quorum's term.",
    lambda seen: seen.sources.metadata.state.term,
)
CLUSTER.gauge(
    "quorate_metadata_controller", "The controller's node id; -1 if unknown.", _controller
)
CLUSTER.gauges(
    "quorate_health_warnings",
    ("cause",),
    "Warnings that this broker reports to `quorate cluster status`, by cause; the troubleshooting "
    "page explains each cause. majority_in_one_rack is reported by the controller, and counts "
    "partitions and the metadata quorum.",
    _warnings,
)
CLUSTER.gauge(
    "quorate_ready", "1 while /readyz returns 200.", lambda seen: int(readiness(seen.facts).ready)
)
CLUSTER.gauge(
    "quorate_disk_nearly_full",
    "1 while writes are refused because the disk is nearly full.",
    lambda seen: int(seen.facts.disk_nearly_full),
)
CLUSTER.gauge(
    "quorate_disk_size_bytes",
    "Size of the file system of log.dirs. If there are several, it is the one with the least free "
    "space.",
    lambda seen: seen.space.total,
)
CLUSTER.gauge(
    "quorate_disk_free_bytes",
    "Free space on the file system of log.dirs. If there are several, it is the least.",
    lambda seen: seen.space.free,
)
CLUSTER.gauge(
    "quorate_disk_free_min_bytes",
    "log.dirs.free.bytes.min: with less free space, writes are refused.",
    lambda seen: seen.space.minimum,
)
CLUSTER.alias("kafka_controller_kafkacontroller_activecontrollercount", "quorate_controller_active")
CLUSTER.alias("kafka_controller_kafkacontroller_activebrokercount", "quorate_brokers_active")
CLUSTER.alias("kafka_controller_kafkacontroller_fencedbrokercount", "quorate_brokers_fenced")
CLUSTER.alias("kafka_controller_kafkacontroller_globaltopiccount", "quorate_cluster_topics")
CLUSTER.alias("kafka_controller_kafkacontroller_globalpartitioncount", "quorate_cluster_partitions")
CLUSTER.alias(
    "kafka_controller_kafkacontroller_offlinepartitionscount", "quorate_cluster_partitions_offline"
)
CLUSTER.alias("kafka_brokers", "quorate_brokers_active")

FAULTS = MetricSection[Sources]("Faults")
FAULTS.counters(
    "quorate_contained_exceptions_total",
    ("place",),
    "Unexpected exceptions that aborted a request, a connection, a coordinator or one run of a "
    "periodic task (`duty NAME`). Each is a bug; the log has the traceback of the first one.",
    lambda sources: [((each.place,), each.total) for each in sources.engine.boundary.faults()],
)
FAULTS.gauges(
    "quorate_coordinator_failed",
    PARTITION,
    "1 for each partition of an internal topic whose coordinator has failed on this "
    "broker. Its groups or transactions do not work until it has loaded again.",
    _failed_coordinators,
)
