"""Reads from a backup which transactions a range of a partition has."""

from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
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
        self, span: OffsetSpan, cut: int, time_ms: int, *, is_recorded: bool = False
    ) -> list[TransactionPart]:
        """Return the parts that the batches themselves show, in the segments of `span` that are
        near the offset `cut` or the time. With `is_recorded`, those with parts are passed over."""
        found: list[TransactionPart] = []
        for segment in _near(cover(self._segments, span.start, span.end), cut, time_ms):
            if not (is_recorded and segment.has_parts):
                read = await read_segment(self._repository, segment, span.start, span.end)
                if isinstance(read, CopyChunk):  # The copier reports damage.
                    found += chunk_of(read.batches, read.start, min(read.end, cut)).parts
                    found += chunk_of(read.batches, max(read.start, cut), read.end).parts
        return [part for part in found if part.start < part.end]

    async def _read(self, segments: list[BackupSegment]) -> list[list[TransactionPart]]:
        async def read(segment: BackupSegment) -> list[TransactionPart]:
            return await self._repository.parts(segment) if segment.has_parts else []

        try:
            return await self._repository.each(partial(read, each) for each in segments)
        except BackupDamaged as error:
            raise InDoubt(Doubt.UNMARKED) from error


def _near(segments: Iterable[BackupSegment], cut: int, time_ms: int) -> Iterator[BackupSegment]:
    """Yield the segments with records of about that time, and the ones next to the offset `cut`."""
    before, is_first_after = None, True
    for each in segments:
        if not each.size:
            continue
        is_near = each.oldest_ms - TRANSACTION_MS <= time_ms <= each.latest_ms + TRANSACTION_MS
        if is_near or (each.end > cut and is_first_after):
            yield each
        if each.end > cut:
            is_first_after = False
        else:
            before = None if is_near else each
    if before:
        yield before
