"""Bytes that brokers write for each byte of records: 1 KiB each, in large batches."""

from __future__ import annotations

from pathlib import Path

from bench.cluster import client
from bench.large import brokers
from bench.large.brokers import Brokers, process_figure
from bench.large.report import Report, Sizes

TOPIC, PARTITIONS, RECORD_BYTES, LINGER_MS = "written", 6, 1024, 50
BYTES_PER_SECOND_MAX = 400e6


def disk_bytes(sizes: Sizes) -> float:
    """Three replicas."""
    return 3 * 1.2 * sizes.round_s * BYTES_PER_SECOND_MAX


def measure(directory: Path, sizes: Sizes, report: Report) -> None:
    """The figure counts the bytes of system calls; `to_the_disk` is by the kernel's pages."""
    with brokers.running(directory, 3) as cluster:
        cluster.create_topic(TOPIC, PARTITIONS)
        _produce(cluster, sizes.round_s / 5)  # the write-ahead log allocates its files
        before, batches = _written(cluster), sum(cluster.metric("quorate_batches_in_total"))
        with cluster.pauses_ms() as pauses:
            produced = _produce(cluster, sizes.round_s)
        calls, pages = (
            (b - a) / produced / 3 for a, b in zip(before, _written(cluster), strict=True)
        )
        batches = sum(cluster.metric("quorate_batches_in_total")) - batches
    report.at_most(
        "written for each byte, 1 KiB records in large batches",
        calls,
        "x",
        1.15,
        to_the_disk=pages,
        batch_kib=round(produced / batches / 1024),
        mb_per_second=round(produced / sizes.round_s / 1e6),
    )
    report.pause("at full speed with large batches", max(pauses))


def _produce(cluster: Brokers, seconds: float) -> int:
    where = {"bootstrap": cluster.bootstrap(), "topic": TOPIC, "partitions": PARTITIONS}
    made = client(mode="produce", size=RECORD_BYTES, seconds=seconds, linger_ms=LINGER_MS, **where)
    return int(made["delivered"]) * RECORD_BYTES


def _written(cluster: Brokers) -> list[int]:
    names = ("wchar", "write_bytes")
    return [sum(process_figure(pid, "io", name) for pid in cluster.pids) for name in names]
