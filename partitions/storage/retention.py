"""Retention by age and size (Kafka's `retention.ms` and `retention.bytes`).

This only proposes. The log start moves when the group has committed the trim.
"""

from __future__ import annotations

from collections.abc import Sequence

from partitions.storage.config import LogConfig
from partitions.storage.segment import BatchFile


def retention_target(
    segments: Sequence[BatchFile],
    config: LogConfig,
    log_start: int,
    now_ms: int,
    high_watermark: int,
) -> int | None:
    """The new log start by these limits, or None if there is no change.

    Only whole segments with committed entries are removed, oldest first. The newest segment is
    removed by age only.
    """
    excess = sum(segment.size for segment in segments) - config.retention_bytes
    target = log_start
    for segment in segments:
        newest = segment is segments[-1]
        if segment.end_offset > high_watermark or (newest and not segment.size):
            break
        if not segment.size:
            continue  # a compacted file without batches
        too_much = config.retention_bytes >= 0 and excess >= segment.size and not newest
        if not too_much and not _too_old(segment, config, now_ms):
            break
        excess -= segment.size
        target = segment.end_offset
    return target if target > log_start else None


def _too_old(segment: BatchFile, config: LogConfig, now_ms: int) -> bool:
    return config.retention_ms >= 0 and segment.latest_ms() < now_ms - config.retention_ms
