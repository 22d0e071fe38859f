"""Bytes that brokers write for each byte of records: 1 KiB each, in large batches.

Then the same producer, with disks that take much less than it offers.
"""

import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from bench.cluster import client
from bench.large import brokers
from bench.large.brokers import ELECTIONS, PAUSE_WINDOW_S, Brokers, heap_mib, process_figure
from bench.large.machine import core_shares
from bench.large.report import Report, Sizes
from bench.large.slow_disk import limited

TOPIC, PARTITIONS, RECORD_BYTES, LINGER_MS = "written", 6, 1024, 50
BYTES_PER_SECOND_MAX = 400e6
SLOW_PER_SECOND = 20_000_000
BEHIND = "quorate_disk_behind_seconds_total"


def disk_bytes(sizes: Sizes) -> float:
    """Three replicas."""
    return 3 * 1.2 * sizes.round_s * BYTES_PER_SECOND_MAX


def measure(directory: Path, sizes: Sizes, report: Report) -> None:
    """The figure counts the bytes of system calls; `to_the_disk` is by the kernel's pages."""
    with brokers.running(directory, 3) as cluster:
        cluster.create_topic(TOPIC, PARTITIONS)
        _produce(cluster, sizes.round_s / 5)  # the write-ahead log allocates its files
        before, batches = _written(cluster), sum(cluster.metric("quorate_batches_in_total"))
        with cluster.pauses() as pauses, core_shares(cluster.pids) as shares:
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
        report.pause("at full speed with large batches", pauses, **shares)
        with ExitStack() as stack:
            try:
                stack.enter_context(limited(directory, cluster.pids, "write", SLOW_PER_SECOND))
            except OSError as error:
                report.note(f"NO SLOW DISK for writes. A cgroup needs root: {error}")
            else:
                _behind(cluster, sizes, report)


def _behind(cluster: Brokers, sizes: Sizes, report: Report) -> None:
    """Producers are slowed and get no error, and heartbeats go on."""
    time.sleep(PAUSE_WINDOW_S)
    elections, behind_s = sum(cluster.metric(ELECTIONS)), sum(cluster.metric(BEHIND))
    with cluster.pauses() as pauses:
        made = _client(cluster, sizes.round_s)
    report.at_most(
        f"disks that write {SLOW_PER_SECOND // 10**6} MB/s: elections",
        sum(cluster.metric(ELECTIONS)) - elections,
        "",
        0,
        mb_per_second=made["mb_per_second"],
        behind_s=(sum(cluster.metric(BEHIND)) - behind_s) / 3,
        heap_mib=round(max(map(heap_mib, cluster.pids))),
    )
    report.at_most("  records that failed", made["errors"] + made["undelivered"], "", 0)
    report.pause("with these disks", pauses)


def _produce(cluster: Brokers, seconds: float) -> int:
    return int(_client(cluster, seconds)["delivered"]) * RECORD_BYTES


def _client(cluster: Brokers, seconds: float) -> dict[str, Any]:
    where = {"bootstrap": cluster.bootstrap(), "topic": TOPIC, "partitions": PARTITIONS}
    return client(mode="produce", size=RECORD_BYTES, seconds=seconds, linger_ms=LINGER_MS, **where)


def _written(cluster: Brokers) -> list[int]:
    names = ("wchar", "write_bytes")
    return [sum(process_figure(pid, "io", name) for pid in cluster.pids) for name in names]
