"""Computes the log start offset that retention by age and size (`retention.ms`, `retention.bytes`)
calls for.

Nothing is deleted here. The log start moves when the Raft group has committed an entry with the new
offset.
"""

from collections.abc import Callable, Iterable, Sequence

from partitions.broker.storage.arrivals import plausible_arrival
from partitions.broker.storage.remote.segments import RemoteSegment
from partitions.broker.storage.remote.tier import Tier
from partitions.broker.storage.segment import BatchFile
from partitions.protocol.log_config import LogConfig
from partitions.protocol.retention import is_expired, is_surplus


def retention_target(
    segments: Iterable[BatchFile],
    config: LogConfig,
    log_start: int,
    now_ms: int,
    high_watermark: int,
    *,
    size_bytes: int,
    by_last_write: bool = False,
    beside: Callable[[BatchFile], int] = lambda file: 0,
) -> int | None:
    """Return the log start offset that retention calls for, or None if it does not change.

    Only whole segments below the high watermark are removed, oldest first, and as in Kafka also the
    newest one. By size, a segment goes only if the log still has `retention.bytes` without it: of
    three segments of 100 bytes, a limit of 150 removes one.

    With `by_last_write`, a file is also too old if its last write is, whatever its timestamps are.
    The bytes that `beside` returns for a segment count as its own. `size_bytes` is the size of all
    segments, with those bytes, so that none after the first that stays has to be looked at.
    """
    target = log_start
    for segment in segments:
        if segment.end_offset > high_watermark:
            break
        if not segment.size:
            continue  # It is a new segment, or a compacted file without batches.
        size = segment.size + beside(segment)
        too_much = is_surplus(config, size, size_bytes)
        is_deleted = segment.end_offset <= log_start
        if not (is_deleted or too_much or _too_old(segment, config, now_ms, by_last_write)):
            break
        size_bytes -= size
        target = segment.end_offset
    return target if target > log_start else None


def tiered_retention_target(
    tier: Tier,
    local: Sequence[BatchFile],
    config: LogConfig,
    log_start: int,
    now_ms: int,
    high_watermark: int,
) -> int | None:
    """Return the log start offset that retention calls for in a tiered log, or None for no change.

    `local` are the files that are not completely uploaded. So records that are both local and
    remote count once. A file that is partly uploaded is not counted, so that never too much is
    removed.
    """
    size = tier.segments.size_bytes + sum([each.size for each in local if each.base >= tier.end])
    for page in tier.segments.pages:
        if is_surplus(config, page.size, size) or is_expired(config, page.latest_ms, now_ms):
            size -= page.size
            continue
        for segment in page.rows():
            too_much = is_surplus(config, segment.size, size)
            if not (too_much or is_expired(config, _remote_ms(segment, config), now_ms)):
                return segment.base if segment.base > log_start else None
            size -= segment.size
    size = sum([each.size for each in local])
    found = retention_target(local, config, tier.end, now_ms, high_watermark, size_bytes=size)
    target = found or tier.end
    return target if target > log_start else None


def _too_old(segment: BatchFile, config: LogConfig, now_ms: int, by_last_write: bool) -> bool:
    if config.retention_ms < 0:
        return False
    return is_expired(config, _local_ms(segment, config, now_ms), now_ms) or (
        by_last_write and is_expired(config, segment.written_ms(), now_ms)
    )


def _local_ms(file: BatchFile, config: LogConfig, now_ms: int) -> int:
    """Return the time from which a local file's age counts."""
    arrived_ms = plausible_arrival(file, now_ms)
    if arrived_ms >= 0 > file.max_timestamp and not file.unchecked_bytes:
        return arrived_ms  # A move or a compaction would renew the time of the last write.
    return max(file.latest_ms(), arrived_ms) if config.by_arrival else file.latest_ms()


def _remote_ms(segment: RemoteSegment, config: LogConfig) -> int:
    """Return the time from which an uploaded segment's age counts."""
    if config.by_arrival or segment.max_timestamp < 0:
        return segment.latest_ms
    return segment.max_timestamp
