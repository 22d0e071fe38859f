"""The metrics of segment indexes, and of the scrub: the background check of stored data."""

from typing import NamedTuple

from partitions.broker.ops.section import MetricSection
from partitions.broker.storage.tables.cache import TableCache
from raftlog.metrics.exposition import MetricRows


class ScrubStatistics(NamedTuple):
    read_bytes: int = 0
    passes: int = 0
    corrupt: int = 0
    replicas_left: int = 0
    finished_ms: int = 0


class _Seen(NamedTuple):
    scrub: ScrubStatistics
    indexes: TableCache


def rows(scrub: ScrubStatistics, indexes: TableCache) -> list[MetricRows]:
    return STORED_DATA.read(_Seen(scrub, indexes))


STORED_DATA = MetricSection[_Seen]("Scrub and indexes")
STORED_DATA.counter(
    "quorate_scrub_read_bytes_total",
    "Bytes that the scrub, the background check of stored data, has verified.",
    lambda seen: seen.scrub.read_bytes,
)
STORED_DATA.counter(
    "quorate_scrub_passes_total",
    "Passes over all replicas that the scrub has completed.",
    lambda seen: seen.scrub.passes,
)
STORED_DATA.counter(
    "quorate_scrub_corrupt_replicas_total",
    "Replicas that the scrub has found corrupt and taken offline.",
    lambda seen: seen.scrub.corrupt,
)
STORED_DATA.gauge(
    "quorate_scrub_replicas_left",
    "Replicas that the scrub's current pass has yet to verify.",
    lambda seen: seen.scrub.replicas_left,
)
STORED_DATA.gauge(
    "quorate_scrub_finished_timestamp_seconds",
    "End of the scrub's last complete pass, in seconds since 1970; or 0.",
    lambda seen: seen.scrub.finished_ms / 1000,
)
STORED_DATA.gauge(
    "quorate_index_cache_bytes",
    "Bytes in the index cache, which `log.index.cache.bytes` limits.",
    lambda seen: seen.indexes.size_bytes,
)
STORED_DATA.counter(
    "quorate_index_cache_hits_total",
    "Index pages found in the cache.",
    lambda seen: seen.indexes.hits,
)
STORED_DATA.counter(
    "quorate_index_cache_misses_total",
    "Index pages read from their files.",
    lambda seen: seen.indexes.misses,
)
STORED_DATA.counter(
    "quorate_indexes_rebuilt_total",
    "Damaged indexes that were rebuilt.",
    lambda seen: seen.indexes.rebuilt,
)
