"""The metrics of tiered storage."""

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from partitions.broker.ops.section import MetricSection, by_label
from partitions.broker.replicas.tier_state import PartitionTiers
from partitions.broker.storage.remote.reader import RemoteReader
from partitions.broker.tiering.service import Tiering
from raftlog.metrics.exposition import MetricRows, Row, Value
from raftlog.metrics.metric import PARTITION

PARTITIONS_MAX = 2000
"""Only this many partitions get series of their own."""
PAUSE_EVERY = 100


class _Seen(NamedTuple):
    tiering: Tiering
    reader: RemoteReader
    led: list[tuple[tuple[str, str], PartitionTiers]]
    """The partitions that this broker leads, sorted by their labels."""


def rows(
    tiering: Tiering, reader: RemoteReader, topics: Iterable[bytes]
) -> Iterator[MetricRows | None]:
    """Yield the metrics of `TIERS`, and None wherever other tasks may run.

    `topics` holds the ids of the tiered topics.
    """
    led = []
    for topic_id in topics:
        for replica in tiering.led(topic_id):
            led.append(((replica.topic, str(replica.partition)), tiering.tiers_of(replica)))
            if not len(led) % PAUSE_EVERY:
                yield None
    yield from TIERS.read(_Seen(tiering, reader, sorted(led, key=lambda each: each[0])))


def _total(value: Callable[[PartitionTiers], int]) -> Callable[[_Seen], int]:
    return lambda seen: sum([value(tiers) for _, tiers in seen.led])


def _by_partition(value: Callable[[PartitionTiers], Value]) -> Callable[[_Seen], list[Row]]:
    return lambda seen: [(labels, value(tiers)) for labels, tiers in seen.led[:PARTITIONS_MAX]]


TIERS = MetricSection[_Seen]("Tiered storage")
TIERS.counter(
    "kafka_server_brokertopicmetrics_remotecopyrequests_total",
    "Uploads of segments that were begun.",
    lambda seen: seen.tiering.queues.counters.copy_requests,
)
TIERS.counter(
    "kafka_server_brokertopicmetrics_remotecopyerrors_total",
    "Uploads to the object store that have failed.",
    lambda seen: seen.tiering.queues.counters.copy_errors,
)
TIERS.counter(
    "kafka_server_brokertopicmetrics_remotecopybytes_total",
    "Bytes of uploads that have succeeded.",
    lambda seen: seen.tiering.queues.counters.copy_bytes,
)
TIERS.counter(
    "kafka_server_brokertopicmetrics_remotedeleterequests_total",
    "Requests to delete objects from the object store.",
    lambda seen: seen.tiering.queues.counters.delete_requests,
)
TIERS.counter(
    "kafka_server_brokertopicmetrics_remotedeleteerrors_total",
    "Requests to delete objects that have failed.",
    lambda seen: seen.tiering.queues.counters.delete_errors,
)
TIERS.counter(
    "kafka_server_brokertopicmetrics_remotefetchrequests_total",
    "Requests to the object store for consumers.",
    lambda seen: seen.reader.counters.requests,
)
TIERS.counter(
    "kafka_server_brokertopicmetrics_remotefetcherrors_total",
    "Consumers' reads from the object store that have failed.",
    lambda seen: seen.reader.counters.failures,
)
TIERS.counter(
    "kafka_server_brokertopicmetrics_remotefetchbytes_total",
    "Bytes that were read from the object store for consumers.",
    lambda seen: seen.reader.counters.read_bytes,
)
TIERS.counter(
    "quorate_remote_objects_removed_total",
    "Objects that were deleted from the object store.",
    lambda seen: seen.tiering.queues.counters.objects_removed,
)
TIERS.counter(
    "quorate_remote_reads_damaged_total",
    "Reads of missing or damaged objects.",
    lambda seen: seen.reader.counters.damaged,
)
TIERS.counter(
    "quorate_remote_scrub_bytes_total",
    "Bytes that the scrub has read from the object store.",
    lambda seen: seen.tiering.queues.counters.scrubbed_bytes,
)
TIERS.counter(
    "quorate_remote_bad_segments_found_total",
    "Segments whose objects a leader has found missing or damaged by itself, rather than in a "
    "consumer's read.",
    lambda seen: seen.tiering.queues.counters.bad_segments,
)
TIERS.counters(
    "quorate_remote_requests_total",
    ("kind",),
    "All requests to the object store: `put`, `get`, `copy`, `list`, `delete`. A multipart upload "
    "counts as one request, and so do retries within a request's timeout.",
    lambda seen: by_label(seen.tiering.queues.requests),
)
TIERS.gauge(
    "quorate_remote_failing",
    "1 while tiered storage has a problem on this broker; `quorate cluster status` names it.",
    lambda seen: int(bool(seen.tiering.problem())),
)
TIERS.gauge(
    "quorate_remote_cache_bytes",
    "Bytes in the cache for reads from the object store, which `remote.log.reader.cache.bytes` "
    "limits.",
    lambda seen: seen.reader.size_bytes,
)
TIERS.gauge(
    "quorate_remote_deleted_topics",
    "Deleted topics whose objects the controller is still removing, or that it still checks for "
    "late uploads.",
    lambda seen: len(seen.tiering.deleted),
)
TIERS.gauge(
    "kafka_server_brokertopicmetrics_remotecopylagbytes",
    "Bytes of closed segments not yet uploaded.",
    _total(lambda tiers: tiers.lag_bytes),
)
TIERS.gauge(
    "kafka_server_brokertopicmetrics_remotecopylagsegments",
    "Closed segments not yet uploaded.",
    _total(lambda tiers: tiers.lag_segments),
)
TIERS.gauge(
    "kafka_server_brokertopicmetrics_remotelogsizebytes",
    "Bytes in the object store, of partitions led here.",
    _total(lambda tiers: tiers.remote_bytes),
)
TIERS.gauge(
    "kafka_server_brokertopicmetrics_remotelogmetadatacount",
    "Segments in the object store, of partitions led here.",
    _total(lambda tiers: tiers.remote_segments),
)
TIERS.gauge(
    "quorate_remote_pending_bytes",
    "Bytes not yet uploaded, including open segments.",
    _total(lambda tiers: tiers.pending_bytes),
)
TIERS.gauge(
    "quorate_remote_bad_segments",
    "Segments in which the current leader has found a missing or damaged object.",
    _total(lambda tiers: tiers.bad_segments),
)
TIERS.gauge(
    "quorate_remote_pending_seconds",
    "The largest `quorate_partition_upload_pending_seconds` of the partitions led here.",
    lambda seen: max([tiers.pending_seconds for _, tiers in seen.led], default=0),
)
TIERS.gauges(
    "quorate_partition_local_start_offset",
    PARTITION,
    "The first offset on the leader's disk.",
    _by_partition(lambda tiers: tiers.local_start),
)
TIERS.gauges(
    "quorate_partition_remote_end_offset",
    PARTITION,
    "The offset after the last one in the object store.",
    _by_partition(lambda tiers: tiers.remote_end),
)
TIERS.gauges(
    "quorate_partition_remote_bytes",
    PARTITION,
    "Size of the segments in the object store.",
    _by_partition(lambda tiers: tiers.remote_bytes),
)
TIERS.gauges(
    "quorate_partition_upload_lag_bytes",
    PARTITION,
    "Size of the closed segments not yet uploaded.",
    _by_partition(lambda tiers: tiers.lag_bytes),
)
TIERS.gauges(
    "quorate_partition_upload_pending_bytes",
    PARTITION,
    "Bytes not uploaded, with the open segment.",
    _by_partition(lambda tiers: tiers.pending_bytes),
)
TIERS.gauges(
    "quorate_partition_upload_pending_seconds",
    PARTITION,
    "Age of the oldest segment not uploaded. A restart resets it to the time since the segment's "
    "last write.",
    _by_partition(lambda tiers: tiers.pending_seconds),
)
