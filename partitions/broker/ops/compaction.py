"""The metrics and the health warning of log compaction."""

from collections.abc import Callable, Container
from typing import NamedTuple

from partitions.broker.ops.section import MetricSection
from partitions.broker.replicas.compaction import (
    CompactedPartition,
    Compactions,
    CompactionStatistics,
)
from partitions.protocol.health_causes import HealthCause, HealthWarning, of_partitions
from raftlog.metrics.exposition import MetricRows, Row, Value
from raftlog.metrics.metric import PARTITION

PARTITIONS_MAX = 2000
"""Only this many partitions get series of their own."""
REASON_MAX = 200


class _Seen(NamedTuple):
    sums: CompactionStatistics
    partitions: list[CompactedPartition]
    failed: list[CompactedPartition]
    completed: list[Row]
    """Each partition's last completed request. It is read first, because a scrape spans several
    passes of the event loop, and whoever sees a request completed must not get older values in the
    other metrics."""


def rows(compactions: Compactions, running: Container[int]) -> list[MetricRows]:
    """Return the metrics of `COMPACTION`.

    `running` holds the Raft group ids of the broker's current replicas. It filters out deleted
    partitions, which `compactions` remembers until it next examines all replicas.
    """
    known = [each for group, each in compactions.partitions.items() if group in running]
    failed = [each for each in known if each.failure]
    completed: list[Row] = [
        (_labels(each), each.completed_ms / 1e3) for each in known[:PARTITIONS_MAX]
    ]
    return COMPACTION.read(_Seen(compactions.statistics, known, failed, completed))


def of_compactions(
    node: int, compactions: Compactions, running: Container[int]
) -> list[HealthWarning]:
    """Warn about the partitions whose last compaction failed.

    The reasons are left out, because their paths name topics that the user may not describe.
    """
    failed = [
        (each.replica.topic, each.replica.partition)
        for group, each in compactions.partitions.items()
        if each.failure and group in running
    ]
    text = f"compaction fails on broker {node} (`quorate topic compact TOPIC` says why)"
    return [of_partitions(HealthCause.COMPACTION_FAILS, text, failed)] if failed else []


def _by_partition(value: Callable[[CompactedPartition], Value]) -> Callable[[_Seen], list[Row]]:
    return lambda seen: [(_labels(each), value(each)) for each in seen.partitions[:PARTITIONS_MAX]]


def _failures(seen: _Seen) -> list[Row]:
    return [
        ((*_labels(each), each.failure[:REASON_MAX]), 1) for each in seen.failed[:PARTITIONS_MAX]
    ]


def _labels(each: CompactedPartition) -> tuple[str, str]:
    return each.replica.topic, str(each.replica.partition)


COMPACTION = MetricSection[_Seen]("Compaction")
COMPACTION.counter(
    "quorate_compactions_total", "Compactions that succeeded here.", lambda seen: seen.sums.runs
)
COMPACTION.counter(
    "quorate_compactions_failed_total", "Compactions that failed.", lambda seen: seen.sums.failures
)
COMPACTION.counter(
    "quorate_compaction_read_bytes_total",
    "Bytes that successful compactions have read. Data that was not compacted before is read "
    "twice.",
    lambda seen: seen.sums.bytes_read,
)
COMPACTION.counter(
    "quorate_compaction_saved_bytes_total",
    "Bytes that compactions have freed: the size of the replaced files minus that of the new ones.",
    lambda seen: seen.sums.bytes_saved,
)
COMPACTION.gauge(
    "quorate_compaction_longest_seconds",
    "Duration of the longest successful compaction since the broker's start.",
    lambda seen: seen.sums.longest_us / 1e6,
)
COMPACTION.gauge(
    "quorate_partitions_uncleanable",
    "Partitions whose last compaction failed; it is tried again after ten minutes.",
    lambda seen: len(seen.failed),
)
COMPACTION.gauges(
    "quorate_partition_uncleanable",
    (*PARTITION, "reason"),
    "1 for partitions whose last compaction failed, with the reason.",
    _failures,
)
COMPACTION.gauges(
    "quorate_partition_dirty_bytes",
    PARTITION,
    "Bytes that are eligible for compaction, and have never been compacted.",
    _by_partition(lambda each: each.found.dirty_bytes),
)
COMPACTION.gauges(
    "quorate_partition_dirty_ratio",
    PARTITION,
    "Dirty bytes as a share of all bytes that can be compacted; above min.cleanable.dirty.ratio a "
    "compaction begins.",
    _by_partition(lambda each: each.dirty_ratio),
)
COMPACTION.gauges(
    "quorate_partition_compacted_timestamp_seconds",
    PARTITION,
    "End of the last successful compaction since the broker's start, in seconds since 1970; or 0.",
    _by_partition(lambda each: each.ended_ms / 1e3),
)
COMPACTION.gauges(
    "quorate_partition_compaction_seconds",
    PARTITION,
    "Duration of the last compaction.",
    _by_partition(lambda each: each.duration_us / 1e6),
)
COMPACTION.gauges(
    "quorate_partition_compaction_request_timestamp_seconds",
    PARTITION,
    "The last compaction.requested.ms (`quorate topic compact`) that this replica has carried out, "
    "in seconds since 1970.",
    lambda seen: seen.completed,
)
COMPACTION.alias("kafka_log_logcleaner_max_clean_time_secs", "quorate_compaction_longest_seconds")
COMPACTION.alias(
    "kafka_log_logcleanermanager_uncleanable_partitions_count", "quorate_partitions_uncleanable"
)
COMPACTION.gauge(
    "kafka_log_logcleanermanager_uncleanable_bytes",
    "Dirty bytes of the partitions whose last compaction failed.",
    lambda seen: sum([each.found.dirty_bytes for each in seen.failed]),
)
COMPACTION.gauge(
    "kafka_log_logcleanermanager_max_dirty_percent",
    "The largest dirty ratio of a partition here, in percent.",
    lambda seen: int(100 * max([each.dirty_ratio for each in seen.partitions], default=0.0)),
)
