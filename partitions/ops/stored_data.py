"""Defines and collects the metrics of segment indexes, and of the scrub.

The scrub is the background task that verifies stored data.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from partitions.storage.tables.cache import TableCache
from raftlog.metrics.exposition import MetricRows, one
from raftlog.metrics.metric import Metric, MetricKind, Section

_C, _G = MetricKind.COUNTER, MetricKind.GAUGE


class ScrubStatistics(NamedTuple):
    """This is the progress of the scrub, the background task that verifies a broker's stored data.

    The fields must stay in the order of the metric definitions in `_SCRUB`, with which they are
    paired by position.
    """

    read_bytes: int = 0
    passes: int = 0
    corrupt: int = 0
    replicas_left: int = 0
    finished_ms: int = 0


_SCRUB = (
    Metric(
        "quorate_scrub_read_bytes_total",
        _C,
        (),
        "Bytes that the scrub, the background check of stored data, has verified.",
    ),
    Metric(
        "quorate_scrub_passes_total",
        _C,
        (),
        "Passes over all replicas that the scrub has completed.",
    ),
    Metric(
        "quorate_scrub_corrupt_replicas_total",
        _C,
        (),
        "Replicas that the scrub has found corrupt and taken offline.",
    ),
    Metric(
        "quorate_scrub_replicas_left",
        _G,
        (),
        "Replicas that the scrub's current pass has yet to verify.",
    ),
    Metric(
        "quorate_scrub_finished_timestamp_seconds",
        _G,
        (),
        "End of the scrub's last complete pass, in seconds since 1970; or 0.",
    ),
)
_INDEXES = (
    Metric(
        "quorate_index_cache_bytes",
        _G,
        (),
        "Bytes in the index cache, which `log.index.cache.bytes` limits.",
    ),
    Metric("quorate_index_cache_hits_total", _C, (), "Index pages found in the cache."),
    Metric("quorate_index_cache_misses_total", _C, (), "Index pages read from their files."),
    Metric("quorate_indexes_rebuilt_total", _C, (), "Damaged indexes that were rebuilt."),
)
STORED_DATA = Section("Scrub and indexes", (*_SCRUB, *_INDEXES))


def rows(scrub: ScrubStatistics, tables: TableCache) -> Iterator[MetricRows]:
    """Yield the metrics of this broker's background verification (scrub) and of its index cache."""
    scrubbed = (*scrub[:-1], scrub.finished_ms / 1000)
    indexes = tables.size_bytes, tables.hits, tables.misses, tables.rebuilt
    for metric, value in zip((*_SCRUB, *_INDEXES), (*scrubbed, *indexes), strict=True):
        yield one(metric.name, value)
