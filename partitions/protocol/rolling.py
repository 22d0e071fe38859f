"""Decides when a log's active segment is rolled.

These are pure functions, so that restores and mirrors can predict what retention will delete.
"""

from metadata.cluster.settings.effective import TopicConfig
from metadata.cluster.settings.topics import BY_ARRIVAL
from partitions.protocol.log_config import LogConfig


def segment_ms(config: TopicConfig) -> int:
    """Return the time that a segment may span.

    Compaction takes only sealed segments, so `max.compaction.lag.ms` limits it too.
    """
    if config.compacts:
        return min(config.segment_ms, config.max_compaction_lag_ms)
    return config.segment_ms


def is_full(config: LogConfig, size: int, first_ms: int, batch_ms: int) -> bool:
    """Return whether a batch must begin the next segment. `size` includes that batch, and
    `first_ms` is the timestamp of the segment's first one, or -1."""
    return size > config.segment_bytes or (
        first_ms >= 0 and batch_ms - first_ms > config.segment_ms >= 0
    )


def idle_roll_ms(config: TopicConfig) -> int:
    """Return the age, by the wall clock, at which a segment is rolled without a further batch, so
    that it can be uploaded or compacted. -1 means never."""
    age_ms = segment_ms(config)
    if config.remote_storage_enable and not config.remote_log_copy_disable:
        return config.local_ms if 0 <= config.local_ms < age_ms else age_ms
    return age_ms if config.compacts else -1


def log_config(config: TopicConfig) -> LogConfig:
    """Return the limits that a topic's settings give its logs."""
    has_append_time = config.message_timestamp_type == "LogAppendTime"
    return LogConfig(
        segment_bytes=config.segment_bytes,
        segment_ms=segment_ms(config),
        retention_ms=config.retention_ms if config.deletes else -1,
        retention_bytes=config.retention_bytes if config.deletes else -1,
        by_arrival=config.retention_basis == BY_ARRIVAL,
        timestamp_after_max_ms=config.message_timestamp_after_max_ms if has_append_time else None,
        index_interval_bytes=max(1, config.index_interval_bytes),
        max_message_bytes=config.max_message_bytes,
    )
