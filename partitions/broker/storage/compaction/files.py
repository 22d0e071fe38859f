"""Reads the compacted files of a log, and checks their batch headers against their indexes."""

from collections.abc import Iterable

from crc32c import crc32c

from partitions.broker.storage.compaction.index import (
    CHECKED_BYTES,
    INTERVAL_BYTES,
    FileIndex,
    decode_index,
    index_name,
)
from partitions.broker.storage.compaction.job import CompactedSegment, CompactionSource
from partitions.broker.storage.errors import ADVICE
from partitions.broker.storage.file_times import NO_TIME
from partitions.broker.storage.files import FileCache
from partitions.broker.storage.offset_index import SparseIndex
from partitions.broker.storage.segment import BatchFile, FilePosition
from partitions.protocol.records.header import LENGTH_PREFIX_BYTES
from raftlog.errors import CorruptLog
from raftlog.seams import File
from raftlog.thresholds import threshold

_NEAR_BYTES = 2 * INTERVAL_BYTES
"""A read of a compacted file takes this many extra bytes on each side. It has to verify all batch
headers between the surrounding index entries, and so gets most of them in the same read."""
_HEADERS_MAX = threshold(2048, tiny=(2,))
"""A read ends after checking this many headers: each takes the event loop half a microsecond."""


class CompactedFile(BatchFile):
    """One compacted file. Its batches have gaps between them, and it never changes."""

    __slots__ = ("hides_times", "index_path", "segment")

    has_gaps = True

    def __init__(
        self, files: FileCache, directory: str, segment: CompactedSegment, arrival_ms: int = NO_TIME
    ) -> None:
        super().__init__(files, f"{directory}/{segment.name}", segment.base)
        self.segment = segment
        self.index_path = index_name(self.log_path)
        self.end_offset = segment.end
        self.size = segment.size
        self.max_timestamp = segment.max_timestamp
        self.arrival_at_base = arrival_ms
        self.hides_times = False
        """Whether a `TimeCheck` has found records that are later than the index says, so that
        look-ups by time may miss them."""

    @property
    def file(self) -> File:
        return self.files.get(self.log_path)

    @property
    def index(self) -> FileIndex:
        """The file's cached index, which also has the checksums of the batch headers."""
        return self.files.tables.get(self, self.read_index)

    def read_index(self) -> FileIndex:
        """Read the file's index from the disk, bypassing the cache.

        If it is damaged, request its repair, and raise CorruptLog. Inside `FileCache.nowait`, raise
        WouldBlock instead, so that the client retries.
        """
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
        """The file as input for the next compaction."""
        return CompactionSource(self.log_path, self.base, self.end_offset, self.size)

    def all_paths(self) -> tuple[str, str]:
        """Return the paths of the compacted file and of its index."""
        return self.log_path, self.index_path

    def position_before(self, offset: int) -> FilePosition:
        point = self.points.floor_offset(max(0, offset - self.base))
        return FilePosition(point.position, self.base + point.offset)

    def read(self, length: int, position: int) -> bytes:
        """Read bytes of the file; fewer than asked for if they hold thousands of batches. Raises
        CorruptLog if a batch header in or near them has changed."""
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
        """Verify the checksum of the batch headers from byte `at` to `stop`, and return their
        number. `data` has the file's bytes from `begin` on; headers outside it are read from the
        file."""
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
            raise self.corrupt(
                stop,
                "a batch header before this byte has changed since the compacted file was written",
            )
        return count

    def batch_at(self, position: int) -> FilePosition:
        """Return the start of the batch that contains byte `position`, which must be in the
        file."""
        point = self.points.point(self.points.number_at(position))
        for start, header in self.headers(point.position, self.size, self.base + point.offset):
            if start + header.size > position:
                return FilePosition(start, header.base_offset)
        raise self.corrupt(position, "a batch is missing")


def open_compacted(
    files: FileCache, directory: str, segments: Iterable[CompactedSegment]
) -> list[CompactedFile]:
    """Open the compacted files `segments`, which a log's `log.snapshot` lists. Raises CorruptLog if
    one is missing, or has another size."""
    found = [CompactedFile(files, directory, segment) for segment in segments]
    for each in found:
        size = each.unchecked_bytes = each.file.size()
        if size != each.size:
            raise CorruptLog(
                f"{each.log_path}: the file has {size} bytes instead of {each.size}. {ADVICE}"
            )
        if not files.fs.exists(each.index_path):
            raise CorruptLog(f"{each.index_path} is missing. {ADVICE}")
    return found
