"""The settings of replicas: the broker's, and those that result for a topic and its logs."""

from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache
from typing import NamedTuple

from metadata.cluster.image import MetadataImage
from metadata.cluster.settings import BrokerLayers, TopicConfig, topic_config
from partitions.broker.replicas.catch_up import CatchUpSettings
from partitions.broker.replicas.min_insync import LAG_TIME_US
from partitions.broker.storage.readers.pool import ReadLimits
from partitions.broker.storage.remote.reader import RemoteLimits
from partitions.broker.storage.tables.cache import CACHE_BYTES
from partitions.protocol import rolling
from partitions.protocol.log_config import LogConfig

LOG_CONFIGS_KEPT = 256
"""Cached so that partitions with equal settings share one `LogConfig`."""


class ReplicaSettings(NamedTuple):
    """The broker settings that replicas use."""

    directory: str = "log.dirs"
    """The data directory's name, for messages."""
    free_bytes_min: int = 0
    """Clients' writes are refused when the data directory's disk has fewer free bytes than this
    (`log.dirs.free.bytes.min`)."""
    producer_expiration_ms: int = 24 * 3600 * 1000
    rebalance_interval_us: int = 0
    """How often leaderships are transferred to preferred replicas; 0 for never."""
    catch_up: CatchUpSettings = CatchUpSettings()
    table_cache_bytes: int = CACHE_BYTES
    reads: ReadLimits = ReadLimits()
    remote: RemoteLimits = RemoteLimits()
    lag_max_us: int = LAG_TIME_US
    acknowledges_early: bool = False
    """Whether `acks=1` is answered before the commit, as in Kafka (`unsafe.kafka.defaults`)."""


class ReplicaConfigs:
    """Combines a topic's own settings with the broker's defaults and limits."""

    def __init__(
        self,
        *,
        settings: ReplicaSettings,
        layers: Callable[[], BrokerLayers],
        segment_bytes_max: int,
    ) -> None:
        self.settings = settings
        self._layers = layers
        self._segment_bytes_max = segment_bytes_max

    def of_topic(self, image: MetadataImage, topic: str) -> TopicConfig:
        return topic_config(image.topic_config(topic), self._layers(), topic)

    def of_log(self, config: TopicConfig) -> LogConfig:
        return _log_config(config, self.settings.producer_expiration_ms, self._segment_bytes_max)


@lru_cache(maxsize=LOG_CONFIGS_KEPT)
def _log_config(
    config: TopicConfig, producer_expiration_ms: int, segment_bytes_max: int
) -> LogConfig:
    return replace(
        rolling.log_config(config),
        segment_bytes=min(config.segment_bytes, segment_bytes_max),
        producer_expiration_ms=producer_expiration_ms,
    )


@lru_cache(maxsize=LOG_CONFIGS_KEPT)
def with_layout(config: LogConfig, other: LogConfig) -> LogConfig:
    """Return `config` with the sizes of segments and indexes of `other`."""
    return replace(
        config,
        segment_bytes=other.segment_bytes,
        segment_ms=other.segment_ms,
        index_interval_bytes=other.index_interval_bytes,
    )
