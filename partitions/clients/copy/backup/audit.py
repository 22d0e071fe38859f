"""Checks that the segments which a recovery point needs still exist in the object store. Each round
of a backup lists only a small part of them."""

from typing import Final

from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.layout import Audited, RecoveryPoint
from partitions.clients.copy.backup.repository import Repository, gaps
from partitions.clients.copy.model import OffsetSpan, SourcePartition

PAGES_MAX: Final = 8
OBJECTS_MAX: Final = 1000
"""Each backup cycle lists some stored segments to check that none is lost. It requests no further
page of the listing once it has seen this many objects."""


async def audit(
    repository: Repository, point: RecoveryPoint
) -> tuple[Audited, dict[SourcePartition, OffsetSpan]]:
    """Check that the object store still has some of the segments that a recovery point needs.

    Each backup cycle (round of copying) makes only a few list requests, starting where the cycle
    that wrote `point` stopped. As soon as one partition lacks a segment, all partitions are
    checked. Returns where the next cycle continues, and for each damaged partition its last range
    of missing offsets.
    """
    copies = {
        layout.folder_of(partition, copy.generation): (partition, span)
        for _, partition, copy, span in point.partitions()
        if span.start < span.end
    }
    at, objects = point.audited, 0
    later = [each for each in sorted(copies) if each > at.folder or (each == at.folder and at.key)]
    for folder in list(dict.fromkeys([*later, *sorted(copies)]))[:PAGES_MAX]:
        span = copies[folder][1]
        after, reached = (at.key, at.offset) if folder == at.folder else ("", 0)
        nested = layout.nested(folder)
        page = await repository.page(nested if after.startswith(nested) else folder, after)
        reached = max(reached, span.start)
        for segment in filter(None, map(layout.segment_of, page.objects)):
            if segment.start <= reached:
                reached = max(reached, segment.end)
        if reached < span.end and page.more:
            return Audited(folder, page.objects[-1].key, reached), {}
        at, objects = Audited(folder), objects + len(page.objects)
        if reached < span.end and await _missing(repository, {folder: copies[folder]}):
            return at, await _missing(repository, copies)
        if objects >= OBJECTS_MAX:
            break
    return at, {}


async def _missing(
    repository: Repository, copies: dict[str, tuple[SourcePartition, OffsetSpan]]
) -> dict[SourcePartition, OffsetSpan]:
    found = {}
    for folder, (partition, span) in copies.items():
        if missing := gaps(await repository.segments(folder), span.start, span.end):
            found[partition] = OffsetSpan(*missing[-1])
    return found
