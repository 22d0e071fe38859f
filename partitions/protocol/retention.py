"""Decides whether retention deletes the oldest segment of a log.

Brokers apply these rules, and backups, restores and mirrors predict them.
"""

from partitions.protocol.log_config import LogConfig


def is_expired(config: LogConfig, latest_ms: int, now_ms: int) -> bool:
    """Return whether `retention.ms` deletes an oldest segment whose age counts from then."""
    return 0 <= config.retention_ms < now_ms - latest_ms


def is_surplus(config: LogConfig, size: int, log_size: int) -> bool:
    """Return whether `retention.bytes` deletes an oldest segment of this size."""
    return 0 <= config.retention_bytes <= log_size - size
