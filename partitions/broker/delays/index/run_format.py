"""The format of a *run*, a file of a delay topic's index, and its writer.

    header      the range of offsets, and the file range of the directory
    for each page:
        chunks  the ends of some bodies, and those bodies; LZ4
        keys    the due times and offsets of the page's records, and the file ranges of its chunks
    directory   a `RunPage` for each page

Each file range includes the CRC of its bytes, so a chain of checksums leads from the header to
everything that is read. Numbers are in the machine's byte order. On a machine with another order,
the version does not match, and the run is rebuilt.
"""

from array import array
from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate, pairwise
from operator import itemgetter
from struct import Struct
from typing import Final, NamedTuple

from crc32c import crc32c

from partitions.broker.delays.batches import Entry
from partitions.broker.delays.index.limits import IndexLimits
from partitions.broker.delays.progress import Key
from partitions.protocol.records.compression import Codec, compress, decompress

SUFFIX: Final = ".due"
_MAGIC: Final = b"QDUE"
_VERSION: Final = 2
_HEADER: Final = Struct("=4sI7q")
_CRC: Final = Struct("=I")
HEADER_BYTES: Final = _HEADER.size + _CRC.size
_PAGE: Final = Struct("=11q")
_CHUNK_FIELDS: Final = 5


class FileRange(NamedTuple):
    """Locates a range of bytes in an index file, and has their CRC-32C."""

    position: int
    length: int
    crc: int


class Extent(NamedTuple):
    """The range of the log that a run covers."""

    low: int
    high: int
    """The index file covers the offsets `low` to `high` - 1 of the delay topic. It omits records
    that delivery had already gone past when it was written."""
    epoch: int
    """The leader epoch at offset `high` - 1. Two logs with the same epoch there have the same
    earlier records, so it shows whether the run was built from this log."""
    level: int
    """How many merges have led to the run; 0 if it was written from memory."""


class RunPage(NamedTuple):
    """The summary of a page, whose records are consecutive by due time and offset."""

    first: Key
    last: Key
    least: int
    greatest: int
    """`least` and `greatest` are the lowest and the highest offset among the records in this page
    of an index file."""
    start: int
    stop: int
    """The page has the run's records number `start` to `stop` - 1."""
    file_range: FileRange


class PageKeys:
    """Holds the decoded due times and offsets of one page of an index file, and locates its
    chunks."""

    def __init__(self, page: RunPage, data: bytes) -> None:
        numbers, count = array("q", data), page.stop - page.start
        self.dues = numbers[:count]
        self.offsets = numbers[count : 2 * count]
        self._chunks = numbers[2 * count :]
        self.chunk_stops = self._chunks[::_CHUNK_FIELDS]
        """For each of the page's chunks (compressed blocks of records), this has the position in
        the index file, counted in records, at which the chunk ends."""
        self.memory_bytes = len(data) + 600

    def chunk(self, at: int) -> tuple[int, FileRange]:
        """Return the decompressed size of a chunk (a compressed block of records), and its location
        in the index file. `at` is the chunk's number within this page of the file."""
        _, size, position, length, crc = self._chunks[at * _CHUNK_FIELDS : (at + 1) * _CHUNK_FIELDS]
        return size, FileRange(position, length, crc)


class RunChunk:
    """Holds one decompressed block of an index file, with the contents of the records at positions
    `start` to `stop` - 1 in that file."""

    def __init__(self, start: int, stop: int, size: int, data: bytes) -> None:
        self.start = start
        self.stop = stop
        self._data = bytes(decompress(Codec.LZ4, data, size))
        self._ends = array("I", self._data[: _ends_bytes(stop - start)])
        self.memory_bytes = size + _ends_bytes(stop - start) + 400

    def body(self, number: int) -> bytes:
        """Return the stored bytes of one record. `number` is its position among all records of the
        index file, not just of this chunk."""
        at = number - self.start
        return self._data[self._ends[at] : self._ends[at + 1]]

    def bodies(self) -> list[bytes]:
        """Return the stored bytes of each record in this chunk of an index file, in order."""
        data = self._data
        return [data[start:end] for start, end in pairwise(self._ends)]


def _ends_bytes(count: int) -> int:
    return 4 * (count + 1)


def decode_header(data: bytes) -> tuple[Extent, FileRange] | None:
    """Return an index file's extent and the file range of its directory.

    Return None if the header is damaged or has another version.
    """
    fields = data[: _HEADER.size]
    if len(data) != HEADER_BYTES or data[_HEADER.size :] != _CRC.pack(crc32c(fields)):
        return None
    magic, version, *numbers = _HEADER.unpack(fields)
    if (magic, version) != (_MAGIC, _VERSION):
        return None
    return Extent(*numbers[:4]), FileRange(*numbers[4:])


def decode_directory(data: bytes) -> list[RunPage]:
    """Decode an index file's directory into the summaries of its pages."""
    return [
        RunPage(
            row[:2], row[2:4], row[4], row[5], row[6], row[7], FileRange(row[8], row[9], row[10])
        )
        for row in _PAGE.iter_unpack(data)
    ]


class RunWriter:
    """Encodes an index file from entries that arrive in order of due time and offset."""

    def __init__(self, limits: IndexLimits) -> None:
        self.pages: list[RunPage] = []
        self.size = HEADER_BYTES
        """The file's bytes so far, including the header."""
        self.taken = HEADER_BYTES
        """The next call of `take` returns the encoded bytes that belong at this position of the
        index file."""
        self._limits = limits
        self._output: list[bytes] = []
        self._count = 0
        """The number of records in the finished pages."""
        self._dues: list[int] = []
        self._offsets: list[int] = []
        self._chunks: list[int] = []
        self._bodies: list[bytes] = []
        """Bodies of the current page that are not compressed into a chunk yet."""

    def add(self, entries: Sequence[Entry]) -> None:
        """Add records, given as (due time, offset, bytes), to the index file. They must sort after
        all earlier ones."""
        at, page_records = 0, self._limits.page_records
        while at < len(entries):
            some = entries[at : at + page_records - len(self._dues)]
            at += len(some)
            self._dues += map(itemgetter(0), some)
            self._offsets += map(itemgetter(1), some)
            self._bodies += map(itemgetter(2), some)
            self._cut_chunks()
            if len(self._dues) == page_records:
                self._end_page()

    def finish(self, extent: Extent) -> bytes:
        """Encode the end of the index file: its last page (block of records) and the table of all
        pages. Return the file's header, which the caller must write at position 0."""
        if self._dues:
            self._end_page()
        rows = [
            _PAGE.pack(*page.first, *page.last, *page[2:6], *page.file_range) for page in self.pages
        ]
        fields = _HEADER.pack(_MAGIC, _VERSION, *extent, *self._put(b"".join(rows)))
        return fields + _CRC.pack(crc32c(fields))

    def take(self) -> bytes:
        """Return the bytes that were encoded since the last call, and drop them from the buffer."""
        data = b"".join(self._output)
        self._output, self.taken = [], self.size
        return data

    def _put(self, data: bytes) -> FileRange:
        self._output.append(data)
        self.size += len(data)
        return FileRange(self.size - len(data), len(data), crc32c(data))

    def _cut_chunks(self) -> None:
        ends, start = list(accumulate(map(len, self._bodies), initial=0)), 0
        while (stop := bisect_left(ends, ends[start] + self._limits.chunk_bytes)) < len(ends):
            self._end_chunk(stop - start)
            start = stop

    def _end_chunk(self, count: int) -> None:
        bodies = self._bodies[:count]
        del self._bodies[:count]
        ends = array("I", accumulate(map(len, bodies), initial=_ends_bytes(count)))
        data = ends.tobytes() + b"".join(bodies)
        file_range = self._put(bytes(compress(Codec.LZ4, data)))
        self._chunks += [self._count + len(self._dues) - len(self._bodies), len(data), *file_range]

    def _end_page(self) -> None:
        if self._bodies:
            self._end_chunk(len(self._bodies))
        dues, offsets, start = self._dues, self._offsets, self._count
        file_range = self._put(array("q", dues + offsets + self._chunks).tobytes())
        self._count += len(dues)
        first, last = (dues[0], offsets[0]), (dues[-1], offsets[-1])
        self.pages.append(
            RunPage(first, last, min(offsets), max(offsets), start, self._count, file_range)
        )
        dues.clear()
        offsets.clear()
        self._chunks.clear()
