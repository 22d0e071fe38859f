"""Defines and collects the metrics of tiered storage."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from typing import TYPE_CHECKING

from raftlog.metrics.exposition import MetricRows, Row, one
from raftlog.metrics.metric import Metric, MetricKind, Section

if TYPE_CHECKING:
    from partitions.storage.remote.reader import RemoteReader
    from partitions.tiering.service import Tiering

PARTITIONS_MAX = 2000
"""At most this many partitions get per-partition metrics of tiered storage in a scrape."""
PAUSE_EVERY = 100
_C, _G = MetricKind.COUNTER, MetricKind.GAUGE
_KAFKA = "kafka_server_brokertopicmetrics_remote"
_PARTITION = ("topic", "partition")

_COUNTERS = (
    Metric(f"{_KAFKA}copyrequests_total", _C, (), "Uploads of segments that were begun."),
    Metric(f"{_KAFKA}copyerrors_total", _C, (), "Uploads to the object store that have failed."),
    Metric(f"{_KAFKA}copybytes_total", _C, (), "Bytes of uploads that have succeeded."),
    Metric(
        f"{_KAFKA}deleterequests_total", _C, (), "Requests to delete objects from the object store."
    ),
    Metric(f"{_KAFKA}deleteerrors_total", _C, (), "Requests to delete objects that have failed."),
    Metric(f"{_KAFKA}fetchrequests_total", _C, (), "Requests to the object store for consumers."),
    Metric(
        f"{_KAFKA}fetcherrors_total",
        _C,
        (),
        "Consumers' reads from the object store that have failed.",
    ),
    Metric(
        f"{_KAFKA}fetchbytes_total",
        _C,
        (),
        "Bytes that were read from the object store for consumers.",
    ),
    Metric(
        "quorate_remote_objects_removed_total",
        _C,
        (),
        "Objects that were deleted from the object store.",
    ),
    Metric("quorate_remote_reads_damaged_total", _C, (), "Reads of missing or damaged objects."),
    Metric(
        "quorate_remote_scrub_bytes_total",
        _C,
        (),
        "Bytes that the scrub has read from the object store.",
    ),
    Metric(
        "quorate_remote_bad_segments_found_total",
        _C,
        (),
        "Segments whose objects a leader has found missing or damaged by itself, rather than "
        "in a consumer's read.",
    ),
)
_REQUESTS = Metric(
    "quorate_remote_requests_total",
    _C,
    ("kind",),
    "All requests to the object store: `put`, `get`, `copy`, `list`, `delete`. A "
    "multipart upload counts as one request, and so do retries within a request's "
    "timeout.",
)
_GAUGES = (
    Metric(
        "quorate_remote_failing",
        _G,
        (),
        "1 while tiered storage has a problem on this broker; `quorate cluster status` names it.",
    ),
    Metric(
        "quorate_remote_cache_bytes",
        _G,
        (),
        "Bytes in the cache for reads from the object store, which "
        "`remote.log.reader.cache.bytes` limits.",
    ),
    Metric(
        "quorate_remote_deleted_topics",
        _G,
        (),
        "Deleted topics whose objects the controller is still removing, or that it still "
        "checks for late uploads.",
    ),
)
_SUMS = {
    "lag_bytes": Metric(
        f"{_KAFKA}copylagbytes", _G, (), "Bytes of closed segments not yet uploaded."
    ),
    "lag_segments": Metric(f"{_KAFKA}copylagsegments", _G, (), "Closed segments not yet uploaded."),
    "remote_bytes": Metric(
        f"{_KAFKA}logsizebytes", _G, (), "Bytes in the object store, of partitions led here."
    ),
    "remote_segments": Metric(
        f"{_KAFKA}logmetadatacount", _G, (), "Segments in the object store, of partitions led here."
    ),
    "pending_bytes": Metric(
        "quorate_remote_pending_bytes", _G, (), "Bytes not yet uploaded, including open segments."
    ),
    "bad_segments": Metric(
        "quorate_remote_bad_segments",
        _G,
        (),
        "Segments in which the current leader has found a missing or damaged object.",
    ),
}
_EACH = {
    field: Metric(f"quorate_partition_{name}", _G, _PARTITION, text)
    for field, name, text in (
        ("local_start", "local_start_offset", "The first offset on the leader's disk."),
        ("remote_end", "remote_end_offset", "The offset after the last one in the object store."),
        ("remote_bytes", "remote_bytes", "Size of the segments in the object store."),
        ("lag_bytes", "upload_lag_bytes", "Size of the closed segments not yet uploaded."),
        ("pending_bytes", "upload_pending_bytes", "Bytes not uploaded, with the open segment."),
        (
            "pending_seconds",
            "upload_pending_seconds",
            "Age of the oldest segment not uploaded. A restart resets it to the time since the "
            "segment's last write.",
        ),
    )
}
_OLDEST = Metric(
    "quorate_remote_pending_seconds",
    _G,
    (),
    "The largest `quorate_partition_upload_pending_seconds` of the partitions led here.",
)
TIERS = Section(
    "Tiered storage", (*_COUNTERS, _REQUESTS, *_GAUGES, *_SUMS.values(), _OLDEST, *_EACH.values())
)


def rows(
    tiering: Tiering, reader: RemoteReader, topics: Iterable[bytes]
) -> Iterator[MetricRows | None]:
    """Yield the metrics of tiered storage, and None wherever the event loop may run other tasks.

    `topics` holds the ids of the tiered topics.
    """
    led = []
    for topic_id in topics:
        for replica in tiering.led(topic_id):
            led.append(((replica.topic, str(replica.partition)), tiering.tiers_of(replica)))
            if not len(led) % PAUSE_EVERY:
                yield None
    own, reads = tiering.queues.counters, reader.counters
    # The values must stay in the order of the metrics in _COUNTERS and _GAUGES.
    values = (
        *(own.copy_requests, own.copy_errors, own.copy_bytes),
        *(own.delete_requests, own.delete_errors),
        *(reads.requests, reads.failures, reads.read_bytes, own.objects_removed, reads.damaged),
        *(own.scrubbed_bytes, own.bad_segments),
        *(int(bool(tiering.problem())), reader.size_bytes, len(tiering.deleted)),
    )
    for metric, value in zip((*_COUNTERS, *_GAUGES), values, strict=True):
        yield one(metric.name, value)
    for field, metric in _SUMS.items():
        yield one(metric.name, sum([getattr(tiers, field) for _, tiers in led]))
    yield one(_OLDEST.name, max([tiers.pending_seconds for _, tiers in led], default=0))
    requests: list[Row] = [((kind,), count) for kind, count in tiering.queues.requests.items()]
    yield MetricRows(_REQUESTS.name, lambda: requests)
    shown = sorted(led, key=lambda each: each[0])[:PARTITIONS_MAX]

    def of_each(field: str) -> list[Row]:
        return [(labels, getattr(tiers, field)) for labels, tiers in shown]

    for field, metric in _EACH.items():
        yield MetricRows(metric.name, partial(of_each, field))
