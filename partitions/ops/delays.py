"""Collects the metrics of delay topics, which hold records until their delivery time.

Each broker reports the partitions that it leads.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

from partitions.delays.replicas import DelayPartitions
from raftlog.metrics.exposition import MetricRows, one

TOPICS_MAX: Final = 1000
"""A scrape reports per-topic metrics for at most this many delay topics (topics that hold records
until they are due): the first in alphabetical order."""


def rows(delay_partitions: DelayPartitions) -> Iterator[MetricRows | None]:
    """Yield the metrics of delay topics, which hold records until they are due. A None between them
    marks where the caller may let other tasks run."""
    waiting, overdue, kept = Counter[str](), Counter[str](), Counter[str]()
    for delay_partition in delay_partitions.led():
        backlog = delay_partition.backlog()
        waiting[delay_partition.replica.topic] += backlog.waiting
        overdue[delay_partition.replica.topic] += backlog.overdue
        kept[delay_partition.replica.topic] += delay_partition.kept_count()
        yield None
    topics = sorted(waiting)[:TOPICS_MAX]
    yield MetricRows("quorate_delay_waiting_records", lambda: [((t,), waiting[t]) for t in topics])
    yield MetricRows("quorate_delay_overdue_records", lambda: [((t,), overdue[t]) for t in topics])
    yield MetricRows("quorate_delay_kept_records", lambda: [((t,), kept[t]) for t in topics])
    yield one("quorate_delay_delivered_records_total", delay_partitions.totals.delivered)
    yield one("quorate_delay_refused_records_total", delay_partitions.totals.refused)
