"""Reads a partition's last records back from a backup, so that the backup process can compare them
with the source cluster before it appends more."""

from functools import partial
from itertools import islice
from typing import Final

from partitions.clients.copy.backup.layout import BackupSegment
from partitions.clients.copy.backup.packed import PackedList
from partitions.clients.copy.backup.repository import AT_ONCE, Repository, cover
from partitions.clients.copy.backup.source import read_segment
from partitions.clients.copy.model import CopyChunk, CopyFaultCause, CopyFaultKind

READ_BYTES: Final = 1024 * 1024
READS_MAX: Final = 200
"""When the end of a partition's backup is compared with the source, it is read at most this many
times. The backup of a compacted topic keeps every record it ever copied, so beyond this limit it is
less work to copy the partition again."""


class BackupTail:
    """Reads record batches back from the backup's segments of one partition, so that they can be
    compared with the source cluster. The method `read` raises CopyError."""

    def __init__(self, repository: Repository, folder: str) -> None:
        self._repository = repository
        self._folder = folder
        self._segments: PackedList[BackupSegment] | None = None
        self._listed_from = 0
        self._reads = 0

    async def read(self, start: int, end: int) -> CopyChunk | CopyFaultCause:
        """Return the batches from offset `start` on, as far as a few segments reach and at most up
        to `end`."""
        self._reads += 1
        if self._reads > READS_MAX:
            text = "the source has compacted too much of the copy to compare the two"
            return CopyFaultCause(CopyFaultKind.TOMBSTONES, end, -1, text)
        chosen: list[BackupSegment] = []
        for segment in islice(cover(await self._list(start), start, end), AT_ONCE):
            if sum([each.size for each in chosen]) < READ_BYTES:
                chosen.append(segment)
        starts = [start, *[each.end for each in chosen]]
        parts = []
        for read in await self._repository.each(
            partial(read_segment, self._repository, segment, at, end)
            for segment, at in zip(chosen, starts, strict=False)
        ):
            if isinstance(read, CopyFaultCause):
                return read
            parts.append(read.batches)
        return CopyChunk(start, min(end, starts[-1]), b"".join(parts))

    async def _list(self, offset: int) -> PackedList[BackupSegment]:
        """List the segments from the one that contains `offset` on, without listing a long history.

        Keys sort by first offset, so the listing starts ever further back until a segment contains
        the offset.
        """
        distance = 1
        while self._segments is None or (
            self._listed_from and not next(cover(self._segments, offset, offset + 1)).key
        ):
            self._listed_from, distance = max(0, offset - distance), distance * 32
            self._segments = await self._repository.segments(self._folder, self._listed_from)
        return self._segments
