"""Predicts whether retention would delete restored records as soon as their topic opens."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from math import inf

from partitions.copy.backup.layout import BackupSegment
from partitions.copy.backup.plan import RestorePlan, RestoreSelection
from partitions.copy.backup.repository import Repository
from partitions.copy.backup.source import read_segment
from partitions.copy.model import CopyChunk, OffsetSpan, SourceTopic
from partitions.copy.retention import FirstSegment, retention_ms
from partitions.records import HEADER_BYTES


async def expires_at_once(
    repository: Repository,
    plan: RestorePlan,
    choice: RestoreSelection,
    topic: SourceTopic,
    effective: Mapping[str, str],
) -> bool:
    """Return whether a topic that is restored with the settings `effective` would lose a whole log
    segment. With `--all-records`, which asks for expired records, one of those is enough.

    A segment that had already expired at the recovery point counts too, because the point may have
    the mistaken retention that the restore is to undo.
    """
    age_ms = retention_ms(effective)
    since_ms = repository.network.wall_ms() - age_ms
    if age_ms < 0 or not any(0 <= each.oldest_ms < since_ms for each in plan.of_topic(topic)):
        return False
    loses = partial(_loses_a_segment, repository, effective, since_ms)
    works = [partial(loses, plan.segments[at], span) for at, span in topic.spans() if span]
    return choice.all_records or any(await repository.each(works))


async def is_too_large(
    repository: Repository, plan: RestorePlan, topic: SourceTopic, effective: Mapping[str, str]
) -> bool:
    """Return whether `retention.bytes` would delete a whole log segment of a restored topic: a
    partition has that many bytes without its first segment."""
    bytes_max = int(effective.get("retention.bytes", -1))

    async def exceeds(objects: Iterable[BackupSegment], span: OffsetSpan) -> bool:
        size = sum(each.size for each in objects)
        if not size or size + sum(map(_gap_bytes_max, objects)) <= bytes_max:
            return False
        segment = FirstSegment(effective, inf, span.start)
        if size >= bytes_max + segment.bytes_max:
            return True
        await _fill(repository, segment, objects, span, reads_all=False)
        if segment.has_gaps:  # Only a look at all batches shows how many gaps there are.
            whole = FirstSegment({}, inf, span.start)
            await _fill(repository, whole, objects, span, reads_all=True)
            size = whole.size
        return max(0, size - segment.size) >= bytes_max

    works = [partial(exceeds, plan.segments[at], span) for at, span in topic.spans() if span]
    return bytes_max >= 0 and any(await repository.each(works))


async def _loses_a_segment(
    repository: Repository,
    settings: Mapping[str, str],
    since_ms: int,
    objects: Iterable[BackupSegment],
    span: OffsetSpan,
) -> bool:
    """Return whether a partition's first log segment will be older than `since_ms`. All its objects
    are only read if the empty batches that take the place of markers could decide that."""
    for reads_all in (False, True):
        segment = FirstSegment(settings, since_ms, span.start)
        unseen_bytes = await _fill(repository, segment, objects, span, reads_all=reads_all)
        if segment.expires or not segment.rolls(unseen_bytes, -1):
            break
    return segment.expires


async def _fill(
    repository: Repository,
    segment: FirstSegment,
    objects: Iterable[BackupSegment],
    span: OffsetSpan,
    *,
    reads_all: bool,
) -> int:
    """Fill `segment`. Without `reads_all`, an object is only read if the segment begins or ends in
    it. Returns how many bytes the gaps in the others may add."""
    unseen_bytes = 0
    for stored in objects:
        is_edge = segment.first_ms < 0 or segment.rolls(stored.size, stored.latest_ms)
        if reads_all or is_edge or stored.end > span.end:
            read = await read_segment(repository, stored, segment.end, span.end)
            # The copier reports damage.
            segment.add_batches(read.batches if isinstance(read, CopyChunk) else b"", read.end)
        else:
            unseen_bytes += _gap_bytes_max(stored)
            segment.add(stored.size, stored.latest_ms, stored.end)
        if segment.is_decided:
            break
    return unseen_bytes


def _gap_bytes_max(stored: BackupSegment) -> int:
    return HEADER_BYTES + min(stored.size, HEADER_BYTES * (stored.end - stored.start) // 2)
