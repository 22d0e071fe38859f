"""Defines and collects the metrics of data that is written but not yet synced to the disk."""

from __future__ import annotations

from collections.abc import Iterator

from raftlog.engine.pacing.write_back import WriteBack
from raftlog.metrics.exposition import MetricRows, one
from raftlog.metrics.metric import Metric, MetricKind, Section

_UNSYNCED = Metric(
    "quorate_disk_unsynced_bytes",
    MetricKind.GAUGE,
    (),
    "Bytes that were written to the partitions' files since these were last synced.",
)
_LIMIT = Metric(
    "quorate_disk_unsynced_limit_bytes",
    MetricKind.GAUGE,
    (),
    "The number of unsynced bytes at which producers have to wait: 1/32 of the memory, "
    "and at least 16 MiB.",
)
_BEHIND = Metric(
    "quorate_disk_behind_seconds_total",
    MetricKind.COUNTER,
    (),
    "Time during which producers or other brokers' leaders were held back, by "
    "`quorate_disk_unsynced_limit_bytes` or by `wal.max.bytes`.",
)
DISK_WRITES = Section("Writes to the disk", (_UNSYNCED, _LIMIT, _BEHIND))


def rows(write_back: WriteBack) -> Iterator[MetricRows]:
    """Yield how many bytes are unsynced, their limit, and how long writers were held back."""
    yield one(_UNSYNCED.name, write_back.unsynced_bytes)
    yield one(_LIMIT.name, write_back.limit_bytes)
    yield one(_BEHIND.name, write_back.behind_us / 1e6)
