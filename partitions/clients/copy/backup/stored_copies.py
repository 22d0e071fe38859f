"""Compares the records of two copies (generations) that a backup has of one partition.

The keys of objects do not say which offsets compaction has removed, so records have to be read.
Equal copies of a topic that is not compacted are recognized by their sizes, and a comparison
ends at its first finding.
"""

from collections import deque
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing, suppress

from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.layout import BackupSegment
from partitions.clients.copy.backup.packed import PackedList
from partitions.clients.copy.backup.repository import Repository, cover
from partitions.clients.copy.backup.source import read_segment
from partitions.clients.copy.continuity import KEYS_MAX, Digest, digests
from partitions.clients.copy.model import CopyChunk, OffsetSpan
from partitions.protocol.errors import KafkaError

Records = AsyncGenerator[tuple[int, Digest]]


class StoredCopy:
    """The records in some segments of a partition. Those that cannot be read count as absent."""

    def __init__(
        self,
        repository: Repository,
        segments: PackedList[BackupSegment],
        *,
        was_compacted: bool = False,
    ) -> None:
        """With `was_compacted`, sizes prove nothing: a batch that gets a delete horizon can grow by
        as much as compaction removes."""
        self.segments = segments
        self._was_compacted = was_compacted
        self._repository = repository

    def _parts(self, span: OffsetSpan) -> Iterator[tuple[BackupSegment, int, int]]:
        """Yield each segment that has records, with the offsets to take from it."""
        start = span.start
        for segment in cover(self.segments, span.start, span.end):
            if segment.size:
                yield segment, start, min(segment.end, span.end)
            start = segment.end

    async def records(self, span: OffsetSpan) -> Records:
        """Yield the offset and the digest of each record in `span`, in order."""
        for part in self._parts(span):
            read = await read_segment(self._repository, *part)
            if isinstance(read, CopyChunk):
                with suppress(KafkaError):
                    for record in digests(read):
                        yield record

    async def _size(self, span: OffsetSpan) -> int:
        size = 0
        for segment, start, end in self._parts(span):
            if layout.span_of(segment.key) == OffsetSpan(start, end):
                size += segment.size
            else:
                read = await read_segment(self._repository, segment, start, end)
                size += len(read.batches) if isinstance(read, CopyChunk) else 0
        return size

    async def lacking_in(self, other: StoredCopy, span: OffsetSpan) -> Records:
        """Yield the records in `span` that another copy of the same log lacks."""
        if not self._was_compacted and await self._size(span) == await other._size(span):
            return
        async with aclosing(self.records(span)) as ours, aclosing(other.records(span)) as theirs:
            candidate = await anext(theirs, None)
            async for record in ours:
                while candidate and candidate[0] < record[0]:
                    candidate = await anext(theirs, None)
                if candidate != record:
                    yield record

    async def has_more_than(self, other: StoredCopy, span: OffsetSpan) -> bool:
        """Return whether another copy of the same log lacks any of the records in `span`."""
        async with aclosing(self.lacking_in(other, span)) as lacking:
            return await anext(lacking, None) is not None

    async def has_more_keys_than(self, other: StoredCopy, span: OffsetSpan, end: int) -> bool:
        """Return whether `other` lacks a value in `span` that it does not replace before `end`.

        The answer is also yes if there are too many keys to tell.
        """
        lost: dict[int | None, int] = {}
        async with aclosing(self.lacking_in(other, span)) as lacking:
            async for offset, record in lacking:
                lost[record.key] = offset
                if record.is_tombstone:
                    del lost[record.key]
                if record.key is None or len(lost) > KEYS_MAX:
                    return True
        later = OffsetSpan(min(lost.values(), default=end), end)
        async with aclosing(other.records(later)) as records:
            async for offset, record in records:
                if lost.get(record.key, end) < offset:
                    del lost[record.key]
        return bool(lost)

    async def contradicts(self, other: StoredCopy, span: OffsetSpan) -> bool:
        """Return whether `other` has different records at the last offsets of `span`.

        Then the source has lost records and reused their offsets, which `--full` does not notice.
        """
        for _, start, end in deque(self._parts(span), maxlen=1):
            tail = OffsetSpan(start, end)
            async with aclosing(self.records(tail)) as records:
                ours = {offset: hash(record) async for offset, record in records}
            async with aclosing(other.records(tail)) as records:
                async for offset, record in records:
                    if offset in ours and ours[offset] != hash(record):
                        return True
        return False

    async def is_empty(self, span: OffsetSpan) -> bool:
        """Return whether the segments of `span` can be read, and have no records in it."""
        for segment in cover(self.segments, span.start, span.end):
            read = await read_segment(self._repository, segment, span.start, span.end)
            if not isinstance(read, CopyChunk) or read.batches:
                return False
        return True

    async def has_gaps(self, span: OffsetSpan) -> bool:
        """Return whether an offset in `span` has no record."""
        expected = span.start
        async with aclosing(self.records(span)) as records:
            async for offset, _ in records:
                if offset != expected:
                    break
                expected += 1
        return expected < span.end
