"""The metrics of this broker's replicas, and of their traffic."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from partitions.broker.ops.section import MetricSection, by_label
from partitions.broker.ops.sources import Sources
from partitions.broker.replicas.redundancy import is_in_sync
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.replicas.traffic import ReplicaTraffic
from raftlog.metrics.exposition import Row
from raftlog.metrics.metric import PARTITION

PARTITIONS_MAX = 2000
"""A scrape reports per-partition metrics for only this many partitions, the first by topic name and
partition number. Each partition adds about fifteen Prometheus time series."""
TOPICS_MAX = 1000
PAUSE_EVERY = 100
"""A metrics scrape lets the event loop run other tasks each time it has collected the state of this
many partitions."""


class ReplicaStatistics(NamedTuple):
    """The state of one replica at the time of a scrape, as `PartitionReplica` reports it."""

    topic: str
    partition: int
    leads: bool
    epoch: int
    high_watermark: int
    stable: int
    """The last stable offset."""
    start: int
    end: int
    size: int
    assigned: int
    in_sync: int
    """The number of in-sync replicas if this broker leads, and otherwise 0."""
    preferred: bool
    moving: bool
    """True if this broker leads the partition and is carrying out its reassignment."""
    lags: tuple[tuple[int, int], ...]
    """If this broker leads, each follower's node id and its lag in Raft entries."""


@dataclass
class PartitionTotals:
    """The figures that one scrape gathers about all replicas on this broker."""

    sources: Sources
    copies: list[ReplicaStatistics] = field(default_factory=list)
    """The first PARTITIONS_MAX replicas, which get series of their own."""
    topics: dict[str, ReplicaTraffic] = field(default_factory=dict)
    """By name, for at most TOPICS_MAX topics."""
    total: ReplicaTraffic = field(default_factory=ReplicaTraffic)
    held: int = 0
    size: int = 0
    led: int = 0
    under_replicated: int = 0
    under_min_isr: int = 0
    reassigning: int = 0
    left_out: dict[str, int] = field(default_factory=lambda: {"partitions": 0, "topics": 0})


def scan_partitions(into: PartitionTotals) -> Iterator[None]:
    """Fill `into` with the state of every local replica, yielding wherever other tasks may run."""
    sources = into.sources
    # Replicas that have left this broker still count, so that the totals never decrease.
    into.total.add(sources.manager.former_traffic)
    skipped: set[str] = set()
    replicas = sorted(sources.manager.running(), key=lambda each: (each.topic, each.partition))
    for number, replica in enumerate(replicas):
        if number % PAUSE_EVERY == PAUSE_EVERY - 1:
            yield
        copy = _read_state(sources, replica)
        into.held += 1
        into.size += copy.size
        into.led += copy.leads
        into.under_replicated += copy.leads and copy.in_sync < copy.assigned
        into.under_min_isr += copy.leads and copy.in_sync < replica.config.min_insync_replicas
        into.reassigning += copy.moving
        if len(into.copies) < PARTITIONS_MAX:
            into.copies.append(copy)
        into.total.add(replica.traffic)
        if replica.topic in into.topics or len(into.topics) < TOPICS_MAX:
            into.topics.setdefault(replica.topic, ReplicaTraffic()).add(replica.traffic)
        else:
            skipped.add(replica.topic)
    into.left_out = {"partitions": into.held - len(into.copies), "topics": len(skipped)}


def _read_state(sources: Sources, replica: PartitionReplica) -> ReplicaStatistics:
    group = replica.group_handle
    found = sources.metadata.image.group(group.id)
    assigned = group.node.configuration.voters if found is None else found[2].replicas
    leads = replica.is_leader
    last = group.node.last_index
    return ReplicaStatistics(
        topic=replica.topic,
        partition=replica.partition,
        leads=leads,
        epoch=group.node.term,
        high_watermark=replica.high_watermark,
        stable=replica.last_stable_offset,
        start=replica.log_start_offset,
        end=replica.end_offset,
        size=replica.log.size_bytes,
        assigned=len(assigned),
        in_sync=sum(is_in_sync(sources.engine, group, each) for each in assigned) if leads else 0,
        preferred=bool(assigned) and assigned[0] == group.node.me,
        moving=leads and found is not None and bool(found[2].former),
        lags=tuple([(r.node, last - p.match) for r, p in sorted(group.node.progress.items())]),
    )


_ReadRows = Callable[[PartitionTotals], Iterable[Row]]


def _by_topic(value: Callable[[ReplicaTraffic], int]) -> _ReadRows:
    return lambda seen: [((topic,), value(traffic)) for topic, traffic in seen.topics.items()]


def _with_total(value: Callable[[ReplicaTraffic], int]) -> _ReadRows:
    return lambda seen: [(("",), value(seen.total)), *_by_topic(value)(seen)]


def _by_replica(value: Callable[[ReplicaStatistics], int]) -> _ReadRows:
    return lambda seen: ((_labels(each), int(value(each))) for each in seen.copies)


def _by_leader(value: Callable[[ReplicaStatistics], int]) -> _ReadRows:
    return lambda seen: ((_labels(each), int(value(each))) for each in seen.copies if each.leads)


def _lags(seen: PartitionTotals) -> Iterator[Row]:
    for each in seen.copies:
        if each.leads:
            yield from (((*_labels(each), str(node)), lag) for node, lag in each.lags)


def _labels(replica: ReplicaStatistics) -> tuple[str, str]:
    return replica.topic, str(replica.partition)


TRAFFIC = MetricSection[PartitionTotals]("Traffic of producers and consumers")
TRAFFIC.counter(
    "quorate_batches_in_total",
    "Batches appended to the partitions that this broker leads.",
    lambda seen: seen.total.batches_in,
)
TRAFFIC.counter(
    "quorate_messages_in_total",
    "Records appended to the partitions that this broker leads.",
    lambda seen: seen.total.messages_in,
)
TRAFFIC.counter(
    "quorate_batch_bytes_in_total",
    "Bytes of batches appended to the partitions that this broker leads, as stored.",
    lambda seen: seen.total.bytes_in,
)
TRAFFIC.counter(
    "quorate_reads_total", "Partition reads that returned records.", lambda seen: seen.total.reads
)
TRAFFIC.counter(
    "quorate_batch_bytes_out_total",
    "Bytes of batches read for consumers, and for the broker's coordinators, schema checks and "
    "dead letters.",
    lambda seen: seen.total.bytes_out,
)
TRAFFIC.counters(
    "quorate_topic_batches_in_total",
    ("topic",),
    "Batches appended, by topic.",
    _by_topic(lambda traffic: traffic.batches_in),
)
TRAFFIC.counters(
    "quorate_topic_messages_in_total",
    ("topic",),
    "Records appended, by topic.",
    _by_topic(lambda traffic: traffic.messages_in),
)
TRAFFIC.counters(
    "quorate_topic_batch_bytes_in_total",
    ("topic",),
    "Bytes of batches appended, by topic.",
    _by_topic(lambda traffic: traffic.bytes_in),
)
TRAFFIC.counters(
    "quorate_topic_reads_total",
    ("topic",),
    "Partition reads that returned records, by topic.",
    _by_topic(lambda traffic: traffic.reads),
)
TRAFFIC.counters(
    "quorate_topic_batch_bytes_out_total",
    ("topic",),
    "Bytes of batches read, by topic.",
    _by_topic(lambda traffic: traffic.bytes_out),
)
TRAFFIC.counters(
    "kafka_server_brokertopicmetrics_messagesin_total",
    ("topic",),
    "Messages appended, by topic; the row without a label is the total.",
    _with_total(lambda traffic: traffic.messages_in),
)
TRAFFIC.counters(
    "kafka_server_brokertopicmetrics_bytesin_total",
    ("topic",),
    "Bytes of batches appended, by topic and in total.",
    _with_total(lambda traffic: traffic.bytes_in),
)
TRAFFIC.counters(
    "kafka_server_brokertopicmetrics_bytesout_total",
    ("topic",),
    "Bytes of batches read, by topic and in total.",
    _with_total(lambda traffic: traffic.bytes_out),
)

PARTITIONS = MetricSection[PartitionTotals]("Partitions")
PARTITIONS.gauge(
    "quorate_partitions",
    "Partition replicas on this broker.",
    lambda seen: seen.held + len(seen.sources.manager.offline),
)
PARTITIONS.gauge(
    "quorate_partitions_size_bytes",
    "Bytes of batches in all replicas here.",
    lambda seen: seen.size,
)
PARTITIONS.gauge(
    "quorate_partitions_led", "Partitions that this broker leads.", lambda seen: seen.led
)
PARTITIONS.gauge(
    "quorate_partitions_under_replicated",
    "Partitions led here with an assigned replica that is not in sync: it is disconnected, offline "
    "or shutting down, its disk stores nothing, or it lacks records that were committed 2 s ago.",
    lambda seen: seen.under_replicated,
)
PARTITIONS.gauge(
    "quorate_partitions_under_min_isr",
    "Partitions led here with fewer replicas in sync than min.insync.replicas.",
    lambda seen: seen.under_min_isr,
)
PARTITIONS.gauge(
    "quorate_partitions_reassigning",
    "Partitions led here that move to other brokers.",
    lambda seen: seen.reassigning,
)
PARTITIONS.counter(
    "quorate_reassignment_bytes_in_total",
    "Bytes received for new replicas, before they are in sync.",
    lambda seen: seen.sources.manager.catch_up.bytes_in,
)
PARTITIONS.counter(
    "quorate_reassignment_bytes_out_total",
    "Bytes sent to new replicas on other brokers.",
    lambda seen: seen.sources.manager.catch_up.bytes_out,
)
PARTITIONS.gauge(
    "quorate_replicas_offline",
    "Replicas on this broker that are offline.",
    lambda seen: len(seen.sources.manager.offline),
)
PARTITIONS.gauges(
    "quorate_partition_leader",
    PARTITION,
    "1 where this broker leads, else 0.",
    _by_replica(lambda each: each.leads),
)
PARTITIONS.gauges(
    "quorate_partition_leader_epoch",
    PARTITION,
    "The leader epoch, which is the Raft term, as known to this replica.",
    _by_replica(lambda each: each.epoch),
)
PARTITIONS.gauges(
    "quorate_partition_high_watermark",
    PARTITION,
    "End offset of the committed records, as known to this replica.",
    _by_replica(lambda each: each.high_watermark),
)
PARTITIONS.gauges(
    "quorate_partition_last_stable_offset",
    PARTITION,
    "Consumers with read_committed read up to here: the first record of the oldest open "
    "transaction, or the high watermark.",
    _by_replica(lambda each: each.stable),
)
PARTITIONS.gauges(
    "quorate_partition_last_stable_offset_lag",
    PARTITION,
    "High watermark minus last stable offset: what consumers with read_committed cannot read yet. "
    "If it only grows, a transaction is stuck: `quorate txn list` shows it.",
    _by_replica(lambda each: each.high_watermark - each.stable),
)
PARTITIONS.gauges(
    "quorate_partition_log_start_offset",
    PARTITION,
    "First offset that is not deleted.",
    _by_replica(lambda each: each.start),
)
PARTITIONS.gauges(
    "quorate_partition_log_end_offset",
    PARTITION,
    "Next offset to be assigned, on this replica.",
    _by_replica(lambda each: each.end),
)
PARTITIONS.gauges(
    "quorate_partition_size_bytes",
    PARTITION,
    "Bytes of batches, on this replica.",
    _by_replica(lambda each: each.size),
)
PARTITIONS.gauges(
    "quorate_replica_lag_entries",
    (*PARTITION, "replica"),
    "For partitions led here: how many Raft entries (mostly batches) the follower on broker "
    "`replica` is not known to have stored durably.",
    _lags,
)
PARTITIONS.gauges(
    "quorate_metrics_rows_left_out",
    ("of",),
    "How many partitions, topics, groups, committed offsets and partitions of share groups have no "
    "series of their own, because there are too many. Totals still include them. Committed offsets "
    "only count for groups that have series. Groups whose ids have more than 255 characters count "
    "here too. `live_groups` counts the groups with members that lack any series of their lag.",
    lambda seen: by_label(seen.left_out),
)
PARTITIONS.alias("kafka_server_replicamanager_partitioncount", "quorate_partitions")
PARTITIONS.alias("kafka_server_replicamanager_leadercount", "quorate_partitions_led")
PARTITIONS.alias(
    "kafka_server_replicamanager_underreplicatedpartitions", "quorate_partitions_under_replicated"
)
PARTITIONS.alias(
    "kafka_server_replicamanager_underminisrpartitioncount", "quorate_partitions_under_min_isr"
)
PARTITIONS.alias(
    "kafka_server_replicamanager_reassigningpartitions", "quorate_partitions_reassigning"
)
PARTITIONS.alias("kafka_server_replicamanager_offlinereplicacount", "quorate_replicas_offline")
PARTITIONS.alias(
    "kafka_server_brokertopicmetrics_reassignmentbytesin_total",
    "quorate_reassignment_bytes_in_total",
)
PARTITIONS.alias(
    "kafka_server_brokertopicmetrics_reassignmentbytesout_total",
    "quorate_reassignment_bytes_out_total",
)
PARTITIONS.alias(
    "kafka_cluster_partition_laststableoffsetlag", "quorate_partition_last_stable_offset_lag"
)
PARTITIONS.alias("kafka_log_log_logstartoffset", "quorate_partition_log_start_offset")
PARTITIONS.alias("kafka_log_log_logendoffset", "quorate_partition_log_end_offset")
PARTITIONS.alias("kafka_log_log_size", "quorate_partition_size_bytes")
PARTITIONS.gauges(
    "kafka_topic_partition_current_offset",
    PARTITION,
    "The high watermark. Only a partition's leader exports the `kafka_topic_partition_*` metrics, "
    "so each partition appears once in the cluster.",
    _by_leader(lambda each: each.high_watermark),
)
PARTITIONS.gauges(
    "kafka_topic_partition_oldest_offset",
    PARTITION,
    "The log start offset.",
    _by_leader(lambda each: each.start),
)
PARTITIONS.gauges(
    "kafka_topic_partition_leader",
    PARTITION,
    "The leader's node id.",
    lambda seen: ((_labels(each), seen.sources.node) for each in seen.copies if each.leads),
)
PARTITIONS.gauges(
    "kafka_topic_partition_leader_is_preferred",
    PARTITION,
    "1 if the leader is the first replica of the assignment.",
    _by_leader(lambda each: each.preferred),
)
PARTITIONS.gauges(
    "kafka_topic_partition_replicas",
    PARTITION,
    "Assigned replicas.",
    _by_leader(lambda each: each.assigned),
)
PARTITIONS.gauges(
    "kafka_topic_partition_in_sync_replica",
    PARTITION,
    "Replicas in sync.",
    _by_leader(lambda each: each.in_sync),
)
PARTITIONS.gauges(
    "kafka_topic_partition_under_replicated_partition",
    PARTITION,
    "1 if fewer replicas are in sync than assigned.",
    _by_leader(lambda each: each.in_sync < each.assigned),
)
