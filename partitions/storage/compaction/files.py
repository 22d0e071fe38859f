"""Reading the compacted files of a log."""

from __future__ import annotations

from collections.abc import Iterable

from crc32c import crc32c

from partitions.records.header import LENGTH_PREFIX_BYTES
from partitions.storage.compaction.index import (
    CHECKED_BYTES,
    INTERVAL_BYTES,
    FileIndex,
    decode_index,
    index_name,
)
from partitions.storage.compaction.job import CompactedSegment, CompactionSource
from partitions.storage.errors import ADVICE
from partitions.storage.files import FileCache
from partitions.storage.offset_index import SparseIndex
from partitions.storage.segment import BatchFile, FilePosition
from raftlog.errors import CorruptLog
from raftlog.seams import File
from raftlog.thresholds import threshold

_NEAR_BYTES = 2 * INTERVAL_BYTES
"""Additional bytes to read, as they have most of the headers to check."""
_HEADERS_MAX = threshold(2048, tiny=(2,))
"""Checked headers after which a read ends: each takes half a microsecond, on the event loop."""


class CompactedFile(BatchFile):
    """One compacted file. Its batches have gaps between them, and it never changes."""

    __slots__ = ("hides_times", "index_path", "segment")

    has_gaps = True

    def __init__(self, files: FileCache, directory: str, segment: CompactedSegment) -> None:
        super().__init__(files, f"{directory}/{segment.name}", segment.base)
        self.segment = segment
        self.index_path = index_name(self.log_path)
        self.end_offset = segment.end
        self.size = segment.size
        self.max_timestamp = segment.max_timestamp
        self.hides_times = False
        """Has a `time_check` found records that are later than the index says?"""

    @property
    def file(self) -> File:
        return self.files.get(self.log_path)

    @property
    def index(self) -> FileIndex:
        """The index, with the headers' checksums."""
        return self.files.tables.get(self, self.read_index)

    def read_index(self) -> FileIndex:
        """The index as it is on the disk. A reader that can wait does so while it is rebuilt."""
        data = self.files.read(self.index_path, self.files.size(self.index_path), 0)
        try:
            return decode_index(data, self.index_path)
        except CorruptLog as error:
            self.files.tables.on_damage(self.index_path, self)
            self.files.refuse(f"{error}. It is being rebuilt")
            raise

    @property
    def points(self) -> SparseIndex:
        return self.index.points

    @property
    def source(self) -> CompactionSource:
        """This file as the source of a compaction."""
        return CompactionSource(self.log_path, self.base, self.end_offset, self.size)

    def all_paths(self) -> tuple[str, str]:
        """The file and its index."""
        return self.log_path, self.index_path

    def position_before(self, offset: int) -> FilePosition:
        point = self.points.floor_offset(max(0, offset - self.base))
        return FilePosition(point.position, self.base + point.offset)

    def read(self, length: int, position: int) -> bytes:
        """Bytes of the file, fewer if there are thousands of batches. Raises CorruptLog if a header
        in or near them has changed."""
        index, end, count = self.index, position + length, 0
        number = index.points.number_at(position)
        at = index.points.point(number).position
        begin = max(at, position - _NEAR_BYTES)
        data = self.files.read(self.log_path, end - begin + _NEAR_BYTES, begin)
        while at < end and count < _HEADERS_MAX:
            number += 1
            stop = index.points.point(number).position if number < len(index.points) else self.size
            count += self._check_headers(at, stop, index.checksum(number), data, begin)
            at = stop
        return data[position - begin : min(at, end) - begin]

    def _check_headers(self, at: int, stop: int, checksum: int, data: bytes, begin: int) -> int:
        """Compare the checksum of the headers from `at` to `stop`; returns their number. `data` are
        the file's bytes from `begin` on: most headers are there."""
        found, count, last = 0, 0, len(data) - CHECKED_BYTES
        while at < stop:
            position = at - begin
            if 0 <= position <= last:
                header = data[position : position + CHECKED_BYTES]
            else:
                header = self.files.read(self.log_path, CHECKED_BYTES, at)
            found = crc32c(header, found)
            at += int.from_bytes(header[8:12]) + LENGTH_PREFIX_BYTES
            count += 1
        if at != stop or found != checksum:
            raise self.corrupt(stop, "a batch's header before has changed")
        return count

    def batch_at(self, position: int) -> FilePosition:
        """The start of the batch that has byte `position`, which is in the file."""
        point = self.points.point(self.points.number_at(position))
        for start, header in self.headers(point.position, self.size, self.base + point.offset):
            if start + header.size > position:
                return FilePosition(start, header.base_offset)
        raise self.corrupt(position, "a batch is missing")


def open_compacted(
    files: FileCache, directory: str, segments: Iterable[CompactedSegment]
) -> list[CompactedFile]:
    """The files that a manifest lists. Raises CorruptLog if one is missing, or has another size."""
    found = [CompactedFile(files, directory, segment) for segment in segments]
    for each in found:
        size = each.unchecked_bytes = each.file.size()
        if size != each.size:
            raise CorruptLog(f"{each.log_path}: {size} bytes instead of {each.size}. {ADVICE}")
        if not files.fs.exists(each.index_path):
            raise CorruptLog(f"{each.index_path} is missing. {ADVICE}")
    return found
