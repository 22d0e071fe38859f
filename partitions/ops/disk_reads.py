"""Defines and collects the metrics of reads that have to wait for the disk."""

from __future__ import annotations

from collections.abc import Iterator

from partitions.storage.readers.pool import ReadPool
from raftlog.metrics.exposition import MetricRows, one
from raftlog.metrics.metric import Metric, MetricKind, Section

_READS = Metric(
    "quorate_disk_reads_total",
    MetricKind.COUNTER,
    ("kind",),
    "Reads of partitions' files by the threads of `num.io.threads`. The kind is `asked` "
    "for a read on demand, and `ahead` for read-ahead.",
)
_BYTES = Metric(
    "quorate_disk_read_bytes_total",
    MetricKind.COUNTER,
    (),
    "Bytes that the threads of `num.io.threads` have read from partitions' files.",
)
_FAILURES = Metric(
    "quorate_disk_read_failures_total",
    MetricKind.COUNTER,
    (),
    "Disk reads that took longer than `log.read.timeout.ms`, or failed for lack of a file "
    "descriptor or memory. They are retried.",
)
_QUEUED = Metric(
    "quorate_disk_reads_queued",
    MetricKind.GAUGE,
    (),
    "Disk reads that are queued and have not begun yet.",
)
_BUFFER = Metric(
    "quorate_disk_read_buffer_bytes",
    MetricKind.GAUGE,
    (),
    "Bytes in the buffer for disk reads, which `log.read.buffer.bytes` limits.",
)
DISK_READS = Section("Reads from the disk", (_READS, _BYTES, _FAILURES, _QUEUED, _BUFFER))


def rows(pool: ReadPool) -> Iterator[MetricRows]:
    """Yield the current metrics of the thread pool that reads this broker's partition files."""
    sums = pool.counters
    yield MetricRows(
        _READS.name, lambda: [(("asked",), sums.reads), (("ahead",), sums.reads_ahead)]
    )
    yield one(_BYTES.name, sums.read_bytes)
    yield one(_FAILURES.name, sums.failures)
    yield one(_QUEUED.name, pool.queued)
    yield one(_BUFFER.name, pool.buffer.size)
