"""Computes the log start offset that retention by age and size (`retention.ms`, `retention.bytes`)
calls for.

Nothing is deleted here. The log start moves when the Raft group has committed an entry with the new
offset.

A clock that was ahead leaves times in the future. So the callers also pass `aged_end`: the replica
has had the records below that offset for longer than the retention (`offset_ages`).
"""

from collections.abc import Callable, Iterable, Sequence
from enum import Enum, auto

from partitions.broker.storage.arrivals import is_ahead
from partitions.broker.storage.file_times import NO_TIME, FileTimes
from partitions.broker.storage.remote.tier import Tier
from partitions.broker.storage.segment import BatchFile
from partitions.protocol.log_config import LogConfig
from partitions.protocol.retention import is_expired, is_surplus


class _Age(Enum):
    YOUNG = auto()
    EXPIRED = auto()
    UNKNOWN = auto()
    """The file's arrival is in the future. But it came before the later files, so it expires with
    the next of them at the latest."""


def retention_target(
    segments: Iterable[BatchFile],
    config: LogConfig,
    log_start: int,
    now_ms: int,
    high_watermark: int,
    *,
    size_bytes: int,
    aged_end: int = 0,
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
        if segment.end_offset <= log_start or is_surplus(config, size, size_bytes):
            age = _Age.EXPIRED
        else:
            age = _local_age(segment, config, now_ms, aged_end, by_last_write)
        if age is _Age.YOUNG:
            break
        size_bytes -= size
        if age is _Age.EXPIRED:
            target = segment.end_offset
    return target if target > log_start else None


def tiered_retention_target(
    tier: Tier,
    local: Sequence[BatchFile],
    config: LogConfig,
    log_start: int,
    now_ms: int,
    high_watermark: int,
    aged_end: int = 0,
) -> int | None:
    """Return the log start offset that retention calls for in a tiered log, or None for no change.

    `local` are the files that are not completely uploaded. So records that are both local and
    remote count once. A file that is partly uploaded is not counted, so that never too much is
    removed.
    """
    size = tier.segments.size_bytes + sum([each.size for each in local if each.base >= tier.end])
    unknown_from: int | None = None
    for page in tier.segments.pages:
        if is_surplus(config, page.size, size) or is_expired(config, page.latest_ms, now_ms):
            size -= page.size
            unknown_from = None
            continue
        for segment in page.rows():
            if is_surplus(config, segment.size, size):
                age = _Age.EXPIRED
            else:
                times = FileTimes(segment.max_timestamp, segment.latest_ms)
                age = _age(times, config, now_ms, segment.end <= aged_end)
            kept_from = segment.base if unknown_from is None else unknown_from
            if age is _Age.YOUNG:
                return kept_from if kept_from > log_start else None
            size -= segment.size
            unknown_from = kept_from if age is _Age.UNKNOWN else None
    size = sum([each.size for each in local])
    found = retention_target(
        local, config, tier.end, now_ms, high_watermark, size_bytes=size, aged_end=aged_end
    )
    target = found or (tier.end if unknown_from is None else unknown_from)
    return target if target > log_start else None


def _local_age(
    file: BatchFile, config: LogConfig, now_ms: int, aged_end: int, by_last_write: bool
) -> _Age:
    if config.retention_ms < 0:
        return _Age.YOUNG
    is_aged = file.end_offset <= aged_end
    age = _age(file.times(), config, now_ms, is_aged)
    if by_last_write and age is not _Age.EXPIRED:
        if is_aged or is_expired(config, file.written_ms(), now_ms):
            return _Age.EXPIRED
    return age


def _age(times: FileTimes, config: LogConfig, now_ms: int, is_aged: bool) -> _Age:
    """Judge a file by `retention.ms`. `is_aged` says that the replica has had it for that long."""
    if config.retention_ms < 0 or not times.is_checked:
        return _Age.YOUNG
    if times.timestamp_ms >= 0:
        # A timestamp in the future counts, unless a broker's wrong clock has set it.
        limit_ms = config.timestamp_after_max_ms
        is_wrong = limit_ms is not None and times.timestamp_ms > now_ms + limit_ms
        if not (is_expired(config, times.timestamp_ms, now_ms) or (is_wrong and is_aged)):
            return _Age.YOUNG
        if not config.by_arrival:
            return _Age.EXPIRED
    arrival_ms = times.written_ms if times.arrival_ms == NO_TIME else times.arrival_ms
    if is_aged or is_expired(config, arrival_ms, now_ms):
        return _Age.EXPIRED
    if config.by_arrival and is_ahead(times.arrival_ms, now_ms):
        return _Age.UNKNOWN
    return _Age.YOUNG
