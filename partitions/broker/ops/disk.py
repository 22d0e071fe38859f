"""The metrics of reads that wait for the disk, and of writes that are not synced yet."""

from partitions.broker.ops.section import MetricSection, by_label
from partitions.broker.storage.readers.pool import ReadPool
from raftlog.engine.pacing.write_back import WriteBack

DISK_READS = MetricSection[ReadPool]("Reads from the disk")
DISK_READS.counters(
    "quorate_disk_reads_total",
    ("kind",),
    "Reads of partitions' files by the threads of `num.io.threads`. The kind is `asked` for a read "
    "on demand, and `ahead` for read-ahead.",
    lambda pool: by_label({"asked": pool.counters.reads, "ahead": pool.counters.reads_ahead}),
)
DISK_READS.counter(
    "quorate_disk_read_bytes_total",
    "Bytes that the threads of `num.io.threads` have read from partitions' files.",
    lambda pool: pool.counters.read_bytes,
)
DISK_READS.counter(
    "quorate_disk_read_failures_total",
    "Disk reads that took longer than `log.read.timeout.ms`, or failed for lack of a file "
    "descriptor or memory. They are retried.",
    lambda pool: pool.counters.failures,
)
DISK_READS.gauge(
    "quorate_disk_reads_queued",
    "Disk reads that are queued and have not begun yet.",
    lambda pool: pool.queued,
)
DISK_READS.gauge(
    "quorate_disk_read_buffer_bytes",
    "Bytes in the buffer for disk reads, which `log.read.buffer.bytes` limits.",
    lambda pool: pool.buffer.size,
)

DISK_WRITES = MetricSection[WriteBack]("Writes to the disk")
DISK_WRITES.gauge(
    "quorate_disk_unsynced_bytes",
    "Bytes that were written to the partitions' files since these were last synced.",
    lambda write_back: write_back.unsynced_bytes,
)
DISK_WRITES.gauge(
    "quorate_disk_unsynced_limit_bytes",
    "The number of unsynced bytes at which producers have to wait: 1/32 of the memory, and at "
    "least 16 MiB.",
    lambda write_back: write_back.limit_bytes,
)
DISK_WRITES.counter(
    "quorate_disk_behind_seconds_total",
    "Time during which producers or other brokers' leaders were held back, by "
    "`quorate_disk_unsynced_limit_bytes` or by `wal.max.bytes`.",
    lambda write_back: write_back.behind_us / 1e6,
)
