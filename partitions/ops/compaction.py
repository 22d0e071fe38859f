"""Collects the metrics of log compaction for a scrape."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator

from partitions.replicas.compaction import CompactedPartition, Compactions
from raftlog.metrics.exposition import MetricRows, Value, one

PARTITIONS_MAX = 2000
"""At most this many partitions get per-partition compaction metrics in a scrape."""
REASON_MAX = 200


def rows(compactions: Compactions, running: Container[int]) -> Iterator[MetricRows]:
    """Yield the log compaction metrics of this broker.

    `running` holds the Raft group ids of the broker's current replicas. It filters out deleted
    partitions, which `compactions` remembers until it next examines all replicas.
    """
    sums = compactions.statistics
    known = [each for group, each in compactions.partitions.items() if group in running]
    failed = [each for each in known if each.failure]
    yield one("quorate_compactions_total", sums.runs)
    yield one("quorate_compactions_failed_total", sums.failures)
    yield one("quorate_compaction_read_bytes_total", sums.bytes_read)
    yield one("quorate_compaction_saved_bytes_total", sums.bytes_saved)
    yield one("quorate_compaction_longest_seconds", sums.longest_us / 1e6)
    yield one("quorate_partitions_uncleanable", len(failed))
    dirtiest = max([each.dirty_ratio for each in known], default=0.0)
    yield one("kafka_log_logcleanermanager_max_dirty_percent", int(100 * dirtiest))
    uncleanable = sum([each.found.dirty_bytes for each in failed])
    yield one("kafka_log_logcleanermanager_uncleanable_bytes", uncleanable)
    yield MetricRows(
        "quorate_partition_uncleanable",
        lambda: [
            ((*_name(each), each.failure[:REASON_MAX]), 1) for each in failed[:PARTITIONS_MAX]
        ],
    )
    each_has: dict[str, Callable[[CompactedPartition], Value]] = {
        # This comes first: a scrape spans several passes of the event loop, and whoever sees a
        # compaction request completed must not get older values in the other metrics.
        "compaction_request_timestamp_seconds": lambda each: each.completed_ms / 1e3,
        "dirty_bytes": lambda each: each.found.dirty_bytes,
        "dirty_ratio": lambda each: each.dirty_ratio,
        "compacted_timestamp_seconds": lambda each: each.ended_ms / 1e3,
        "compaction_seconds": lambda each: each.duration_us / 1e6,
    }
    for name, value in each_has.items():
        yield _of_partitions(f"quorate_partition_{name}", known[:PARTITIONS_MAX], value)


def _of_partitions(
    name: str, partitions: list[CompactedPartition], value: Callable[[CompactedPartition], Value]
) -> MetricRows:
    return MetricRows(name, lambda: [(_name(each), value(each)) for each in partitions])


def _name(each: CompactedPartition) -> tuple[str, str]:
    return each.replica.topic, str(each.replica.partition)
