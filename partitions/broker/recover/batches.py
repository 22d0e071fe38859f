"""Finds the intact batches of a damaged file.

A batch's CRC does not cover its offset, length, leader epoch and magic byte. Where one of these is
wrong and its surroundings tell the right value, the batch is repaired, since its records are whole.
"""

import errno
from collections.abc import Iterator
from struct import Struct
from typing import NamedTuple

from crc32c import crc32c

from partitions.broker.storage.compaction.index import CHECKED_BYTES, FileIndex
from partitions.protocol.records.header import (
    ATTRIBUTES_AT,
    HEADER_BYTES,
    LENGTH_PREFIX_BYTES,
    MAGIC,
    MAGIC_AT,
    BatchHeader,
    parse_header,
    plausible,
)
from raftlog.seams import File

BATCH_BYTES_MAX = 256 * 1024 * 1024
"""A batch is never read with a larger size. This is more than a request can hold, and keeps a
damaged length field from deciding how much is read."""
KEPT_BYTES = 128
"""How much of a damaged batch is kept for inspection: enough for a transaction marker."""
_SEARCH_BYTES = 1024 * 1024
_SECTOR_BYTES = 512
_UNCOVERED = Struct(">qiib")


class IntactBatch(NamedTuple):
    """A record batch whose CRC is right, with its parsed header."""

    header: BatchHeader
    data: bytes


class DamagedBytes(NamedTuple):
    """A range of bytes in a segment file that does not form an intact batch."""

    path: str
    position: int
    size: int
    head: bytes
    """If the length field shows that the range is exactly one batch, these are its first bytes.
    Otherwise this is empty."""


def stamped(data: bytes, offset: int, epoch: int) -> IntactBatch:
    """Return the batch with the fields that its CRC does not cover set anew: offset, length, leader
    epoch and magic byte."""
    head = _UNCOVERED.pack(offset, len(data) - LENGTH_PREFIX_BYTES, epoch, MAGIC)
    if not data.startswith(head):
        data = head + data[len(head) :]
    return IntactBatch(parse_header(data), data)


def read(file: File, length: int, position: int) -> bytes:
    """Read like `pread`, but return zeros for the sectors that the disk cannot read (EIO)."""
    try:
        return file.pread(length, position)
    except OSError as error:
        if error.errno != errno.EIO:
            raise
    # Halve the range at a sector boundary, until each unreadable sector stands alone.
    length = max(0, min(length, file.size() - position))
    middle = (position + length // 2) // _SECTOR_BYTES * _SECTOR_BYTES
    middle = max(middle, (position // _SECTOR_BYTES + 1) * _SECTOR_BYTES)
    if middle >= position + length:
        return bytes(length)
    return read(file, middle - position, position) + read(file, position + length - middle, middle)


class FileScan:
    """Iterates over a damaged segment file that should hold the offsets `base` to `end` - 1. It
    yields intact batches and damaged ranges, in the file's order."""

    def __init__(self, file: File, path: str, base: int, end: int) -> None:
        self._file = file
        self._path = path
        self._size = file.size()
        self._due = base
        self._end = end

    def __iter__(self) -> Iterator[IntactBatch | DamagedBytes]:
        at = 0
        while at < self._size and self._due < self._end:
            header = self._header(at)
            size = header.size if header else 0
            batch = self._batch(at, size)
            if batch is None:
                # Perhaps only the length field is wrong, so try all bytes up to the next batch.
                size = self._next_start(at, header) - at
                batch = self._batch(at, size)
            if batch is not None:
                self._due = batch.header.next_offset
                yield batch
            else:
                is_one = header is not None and header.size == size
                head = read(self._file, min(size, KEPT_BYTES), at) if is_one else b""
                yield DamagedBytes(self._path, at, size, head)
                if header is not None and self._is_followed(at, header):
                    self._due += header.span
            at += size

    def _header(self, at: int) -> BatchHeader | None:
        data = read(self._file, HEADER_BYTES, at)
        return parse_header(data) if len(data) == HEADER_BYTES else None

    def _covered(self, at: int, size: int) -> bytes | None:
        """Return the `size` bytes at position `at` if they form a batch with a right CRC, or else
        None."""
        if not HEADER_BYTES <= size <= min(self._size - at, BATCH_BYTES_MAX):
            return None
        data = read(self._file, size, at)
        is_intact = crc32c(memoryview(data)[ATTRIBUTES_AT:]) == parse_header(data).crc
        return data if is_intact else None

    def _batch(self, at: int, size: int) -> IntactBatch | None:
        data = self._covered(at, size)
        if data is None:
            return None
        header = parse_header(data)
        offset = self._offset(at, header._replace(length=size - LENGTH_PREFIX_BYTES))
        if not self._due <= offset < offset + header.span <= self._end:
            return None
        return stamped(data, offset, header.leader_epoch)

    def _offset(self, at: int, header: BatchHeader) -> int:
        """Return the true base offset of the batch at file position `at`. The CRC does not cover
        the offset in the header, so it is overruled if the previous and the next batch both imply
        another one."""
        if header.base_offset == self._due or self._is_followed(at, header):
            return self._due
        return header.base_offset

    def _is_followed(self, at: int, header: BatchHeader) -> bool:
        """Return whether the next header, or the end of the file, confirms this header's length and
        number of offsets."""
        if not HEADER_BYTES <= header.size <= self._size - at or header.span < 1:
            return False
        if at + header.size == self._size:
            return self._due + header.span == self._end
        following = self._header(at + header.size)
        return following is not None and following.base_offset == self._due + header.span

    def _next_start(self, at: int, header: BatchHeader | None) -> int:
        """Return the position of the next batch after a damaged one, or the file's size if there is
        none.

        Searching for a header is the last resort, because a record's value may itself contain a
        batch.
        """
        if header is not None and self._is_followed(at, header):
            return at + header.size
        for begin in range(at + 1 + MAGIC_AT, self._size, _SEARCH_BYTES):
            data = read(self._file, _SEARCH_BYTES, begin)
            found = data.find(MAGIC)
            while found >= 0:
                if self._is_start(begin + found - MAGIC_AT):
                    return begin + found - MAGIC_AT
                found = data.find(MAGIC, found + 1)
        return self._size

    def _is_start(self, at: int) -> bool:
        header = self._header(at)
        if header is None or not plausible(header) or header.base_offset <= self._due:
            return False
        return header.base_offset <= self._end and self._covered(at, header.size) is not None


class CompactedScan(FileScan):
    """Iterates over the intact batches and damaged byte ranges of a compacted segment file.
    Compaction leaves gaps between offsets, so a batch's base offset cannot be verified from its
    neighbours, but only by the checksums in the file's index."""

    def __init__(self, file: File, path: str, base: int, end: int, index: FileIndex | None) -> None:
        super().__init__(file, path, base, end)
        self._offsets: dict[int, int] = {}
        """The true base offsets of batches whose header has a wrong one, by position; -1 if
        unknown."""
        if index is not None:
            starts = [
                index.points.point(number).position for number in range(-1, len(index.points))
            ]
            for number, stop in enumerate([*starts[1:], self._size]):
                self._check(starts[number], stop, index.checksum(number))

    def _check(self, at: int, stop: int, checksum: int) -> None:
        """Verify the batch headers from file position `at` up to `stop` against `checksum`,
        which the file's index has for them. If a single bit is flipped, note the corrected base
        offset."""
        sizes, heads = {}, bytearray()
        while at < stop and (header := self._header(at)) and header.size >= HEADER_BYTES:
            sizes[at] = header.size
            heads += read(self._file, CHECKED_BYTES, at)
            at += header.size
        if at != stop or crc32c(heads) == checksum:
            return
        for bit in range(len(heads) * 8):
            heads[bit // 8] ^= 1 << bit % 8
            if crc32c(heads) == checksum:
                number = bit // 8 // CHECKED_BYTES
                offset = _UNCOVERED.unpack_from(heads, number * CHECKED_BYTES)[0]
                self._offsets[list(sizes)[number]] = offset
                return
            heads[bit // 8] ^= 1 << bit % 8
        # The records are intact, so the damage is in some offset, and none of them can be trusted.
        if all(self._covered(*each) for each in sizes.items()):
            self._offsets.update(dict.fromkeys(sizes, -1))

    def _offset(self, at: int, header: BatchHeader) -> int:
        return self._offsets.get(at, header.base_offset)
