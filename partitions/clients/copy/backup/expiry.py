"""Predicts whether retention would delete restored records as soon as their topic opens."""

from collections.abc import Iterable
from functools import partial
from typing import Final

from metadata.cluster.settings import TopicConfig
from partitions.clients.copy.backup import history, layout
from partitions.clients.copy.backup.history import NumberedPoint, RecoveryPoints
from partitions.clients.copy.backup.layout import BackupSegment
from partitions.clients.copy.backup.plan import RestorePlan
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.backup.source import read_segment
from partitions.clients.copy.model import CopyChunk, OffsetSpan, SourceTopic
from partitions.clients.copy.retention import FirstSegment, retention_ms
from partitions.protocol.records import HEADER_BYTES
from partitions.protocol.retention import is_expired, is_surplus
from partitions.protocol.rolling import log_config

SMALL_BYTES: Final = 64 * 1024 * 1024
"""A partition up to this size is read to look for gaps. For all sizes, that would double the time
to restore any topic that has reached its `retention.bytes`."""


async def deletes_at_once(
    repository: Repository, plan: RestorePlan, topic: SourceTopic, config: TopicConfig, key: str
) -> bool:
    """Return whether the retention limit `key` would delete a log segment of a restored topic.
    With `--all-records`, which asks for expired records, one of those is enough.

    A segment that had already expired at the recovery point counts too, because the point may have
    the mistaken retention that the restore is to undo.
    """
    limits, now_ms = log_config(config), repository.network.wall_ms()
    ranges = [plan.ranges[at] for at, _ in topic.spans()]
    logs = [(repository, config, each.segments, each.span) for each in ranges]
    if key == "retention.bytes":
        works = [partial(_is_too_large, *each) for each in logs]
        return limits.retention_bytes >= 0 and any(await repository.each(works))
    if limits.by_arrival:
        return False
    times = (ms for own in ranges for e in own.segments for ms in (e.oldest_ms, e.latest_ms))
    if not any(time_ms >= 0 and is_expired(limits, time_ms, now_ms) for time_ms in times):
        return False
    works = [partial(_expires, *each) for each in logs]
    return plan.choice.all_records or any(await repository.each(works))


async def with_shortened_retention(backup: RecoveryPoints, plan: RestorePlan) -> set[str]:
    """Return the ids of the topics with restored records that an earlier point kept for longer."""
    limits = {key: retention_ms(topic.effective) for key, topic in plan.topics.items()}
    positions = {key: plan.sources[key].position for key, ms in limits.items() if ms >= 0}
    found: set[str] = set()

    def visit(point: NumberedPoint) -> dict[str, bool]:
        is_longer = {}
        for topic in point.description.topics:
            if topic.id in positions:
                is_longer[topic.id] = not 0 <= retention_ms(topic.effective) <= limits[topic.id]
                if is_longer[topic.id] and point.index < positions[topic.id]:
                    spans = zip(topic.partitions, plan.topics[topic.id].partitions, strict=False)
                    if any(a and b and max(a.start, b.start) < min(a.end, b.end) for a, b in spans):
                        found.add(topic.id)
        return is_longer

    await history.sample(backup, [each for each in positions.values() if each > 0], visit)
    return found


async def _expires(
    repository: Repository, config: TopicConfig, objects: Iterable[BackupSegment], span: OffsetSpan
) -> bool:
    """Return whether `retention.ms` deletes a partition's first log segment. All its objects are
    only read if the empty batches that take the place of markers could decide that."""
    for reads_all in (False, True):
        segment, unseen_bytes = FirstSegment(config, repository.network.wall_ms(), span.start), 0
        for stored in objects:
            unseen_bytes += await _add(repository, segment, stored, span, reads=reads_all)
            if segment.is_decided:
                break
        if segment.expires or not unseen_bytes or not segment.rolls(unseen_bytes, -1):
            break
    return segment.expires


async def _is_too_large(
    repository: Repository, config: TopicConfig, objects: Iterable[BackupSegment], span: OffsetSpan
) -> bool:
    """Return whether `retention.bytes` deletes a partition's first log segment. All its objects are
    only read if the partition is small or is seen to have gaps, and gaps could decide that."""
    if not is_surplus(log_config(config), 0, sum(e.size + _gap_bytes_max(e) for e in objects)):
        return False
    for reads_all in (False, True):
        segment = FirstSegment(config, repository.network.wall_ms(), span.start)
        for stored in objects:
            await _add(repository, segment, stored, span, reads=reads_all)
            if segment.has_records and is_surplus(segment.limits, segment.size, segment.log_size):
                return True
        if not segment.has_gaps and segment.log_size > SMALL_BYTES:
            break
    return False


async def _add(
    repository: Repository,
    segment: FirstSegment,
    stored: BackupSegment,
    span: OffsetSpan,
    *,
    reads: bool,
) -> int:
    """Append an object to the log of `segment`, and return how many bytes unseen gaps may add.

    Without `reads`, it is only read if the segment begins or ends in it, or a part is not restored.
    """
    unseen_bytes, whole = 0, layout.owner_of(stored.key)
    is_edge = not segment.has_records or segment.rolls(stored.size, stored.latest_ms)
    is_cut = not whole or stored.start < segment.end or whole.end > min(stored.end, span.end)
    if reads or is_cut or (is_edge and not segment.is_full):
        read = await read_segment(repository, stored, segment.end, span.end)
        # The copier reports damage.
        segment.add_batches(read.batches if isinstance(read, CopyChunk) else b"", read.end)
    else:
        unseen_bytes = _gap_bytes_max(stored)
        segment.add(stored.size, stored.latest_ms, stored.end)
    segment.is_full |= segment.rolls_when_idle  # A write may end with any object.
    return unseen_bytes


def _gap_bytes_max(stored: BackupSegment) -> int:
    return HEADER_BYTES + min(stored.size, HEADER_BYTES * (stored.end - stored.start) // 2)
