"""Reads from a backup which transactions a range of a partition has."""

from collections.abc import AsyncIterator, Iterable, Mapping
from functools import partial
from typing import Final

from msgspec.structs import replace

from partitions.clients.copy.backup.layout import BackupSegment
from partitions.clients.copy.backup.packed import PackedList, batched
from partitions.clients.copy.backup.repository import AT_ONCE, Repository, cover
from partitions.clients.copy.backup.source import read_segment
from partitions.clients.copy.backup.whole_transactions import Doubt, InDoubt
from partitions.clients.copy.batches import chunk_of
from partitions.clients.copy.model import (
    BackupDamaged,
    CommitMarker,
    CopyChunk,
    OffsetSpan,
    TransactionPart,
)

TRANSACTION_MS: Final = 15 * 60_000
"""No transaction is open for longer, with the default of transaction.max.timeout.ms."""


class StoredParts:
    """The transactions in the segments of one copy of a partition. Methods raise InDoubt."""

    def __init__(self, repository: Repository, segments: PackedList[BackupSegment]) -> None:
        self._repository = repository
        self._segments = segments

    async def marked(
        self, span: OffsetSpan, later_markers: Mapping[int, Mapping[int, CommitMarker]]
    ) -> AsyncIterator[TransactionPart]:
        """Yield the parts that begin in `span`, each joined with its marker if that is known.

        `later_markers` has, for the ends of recovery points, each producer's next marker.
        """
        unmarked: dict[int, TransactionPart] = {}
        at, last_end = span.start, max(each.end for each in self._segments)
        chain = cover(self._segments, span.start, last_end)
        for some in batched(chain, AT_ONCE):
            if at >= span.end and not unmarked:
                break
            for segment, parts in zip(some, await self._read(some), strict=True):
                if at >= span.end and not (unmarked and segment.key):
                    last_end = at
                    break
                for part in parts:
                    if part.marker.offset < at if part.marker else part.end <= at:
                        continue
                    if begun := unmarked.pop(part.producer, None):
                        end = part.end if part.start < part.end else begun.end
                        part = replace(begun, end=end, marker=part.marker)
                    if part.start >= span.end:
                        continue
                    if part.marker:
                        yield part
                    else:
                        unmarked[part.producer] = part
                at = segment.end
            if at == last_end:
                break
        for part in unmarked.values():
            known = [own.get(part.producer) for end, own in later_markers.items() if end <= at]
            yield replace(part, marker=next((e for e in known if e and e.offset >= at), None))

    async def last_markers(self, end: int, since_ms: int) -> list[TransactionPart]:
        """Return each producer's last marker before offset `end`, as a part without records. The
        search goes back to `since_ms`."""
        found: dict[int, TransactionPart] = {}
        for segment in map(self._segments.__getitem__, reversed(range(len(self._segments)))):
            if segment.start >= end or not segment.has_parts:
                continue
            (parts,) = await self._read([segment])
            markers = [(part.producer, part.marker) for part in parts if part.marker]
            for producer, marker in markers:
                known = found.get(producer)
                if (known.start if known else -1) < marker.offset < end:
                    at = marker.offset
                    found[producer] = TransactionPart(producer, -1, at, at, -1, marker)
            if any(marker.time_ms < since_ms for _, marker in markers):
                break
        return sorted(found.values(), key=lambda part: part.start)

    async def in_batches(
        self,
        span: OffsetSpan,
        cut: int,
        time_ms: int,
        *,
        is_recorded: bool = False,
        since_ms: int = -1,
        has_sign: bool = False,
    ) -> list[TransactionPart]:
        """Return the parts that the batches themselves show, in the segments of `span` that are
        near the offset `cut` or the time. With `is_recorded`, those with parts are passed over.

        Most partitions have no transactions. So the segments next to the cut are read first, and
        others only if there is a sign of one, or the caller `has_sign`. None is read if those are
        older than `since_ms`.
        """

        async def parts_in(segment: BackupSegment) -> list[TransactionPart]:
            if is_recorded and segment.has_parts:
                return []
            read = await read_segment(self._repository, segment, span.start, span.end)
            if not isinstance(read, CopyChunk):  # The copier reports damage.
                return []
            sides = (read.start, min(read.end, cut)), (max(read.start, cut), read.end)
            parts = [part for side in sides for part in chunk_of(read.batches, *side).parts]
            return [part for part in parts if part.start < part.end]

        chain = partial(cover, self._segments, span.start, span.end)
        nearest = _next_to(chain(), cut)
        if all(segment.latest_ms < since_ms for segment in nearest):
            return []
        found = [part for segment in nearest for part in await parts_in(segment)]
        if has_sign or found or any(segment.has_parts for segment in chain()):
            for segment in chain():
                if segment.size and _is_near(segment, time_ms) and segment not in nearest:
                    found += await parts_in(segment)
        return found

    async def _read(self, segments: list[BackupSegment]) -> list[list[TransactionPart]]:
        async def read(segment: BackupSegment) -> list[TransactionPart]:
            return await self._repository.parts(segment) if segment.has_parts else []

        try:
            return await self._repository.each(partial(read, each) for each in segments)
        except BackupDamaged as error:
            raise InDoubt(Doubt.UNMARKED) from error


def _next_to(segments: Iterable[BackupSegment], cut: int) -> list[BackupSegment]:
    """Return the segments with the last records before the offset `cut`, and the first after it."""
    before: list[BackupSegment] = []
    for each in segments:
        if each.size and each.end > cut:
            return [each] if each.start < cut else [*before, each]
        if each.size:
            before = [each]
    return before


def _is_near(segment: BackupSegment, time_ms: int) -> bool:
    return segment.oldest_ms - TRANSACTION_MS <= time_ms <= segment.latest_ms + TRANSACTION_MS
