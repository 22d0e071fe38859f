"""Describes remote segments (those in the object store), the keys of their objects, and a
partition's list of them.

That list is encoded in *pages* of up to 512 segments, which are the same bytes in memory, in a log
entry, in `log.snapshot` and in the object store. A page has 8 bytes of magic and version, the
CRC32C of the rest, a header, the prefix of the keys, and one fixed-size row for each segment;
little-endian. The header has totals over all rows, so that neither a broker's start nor a search
has to decode more than one page.
"""

import re
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from struct import Struct
from typing import NamedTuple

from crc32c import crc32c

from partitions.object_stores.seam import is_key

PAGE_ROWS = 512
PAGE_BYTES_MAX = 32 * 1024
_MAGIC = b"QRems\x00\x00\x01"
_FRAME = Struct("<8sI")
_HEAD = Struct("<HQqq")
"""A page's header: the length of the keys' prefix, the sum of the segments' sizes, and their
largest `max_timestamp` and `latest_ms`."""
_ROW = Struct("<QQIQIqqII")
_KEY = re.compile(r"(.+)/(\d{20})-(\d{20})-(\d{1,10})-(\d{1,20})\.([a-z]+)", re.ASCII)


class ObjectName(NamedTuple):
    """The parts of the key of a remote segment's object. `term`, the uploading leader's Raft term,
    keeps the uploads of different leaders apart. `serial` is a number that the leader changes when
    tiering is turned off, which keeps apart those within one term."""

    prefix: str
    base: int
    end: int
    term: int
    serial: int
    suffix: str

    @property
    def key(self) -> str:
        """The object's key: `<prefix>/<base>-<end>-<term>-<serial>.<suffix>`."""
        name = f"{self.base:020d}-{self.end:020d}-{self.term}-{self.serial}"
        return f"{self.prefix}/{name}.{self.suffix}"


def parse_key(key: str) -> ObjectName | None:
    """Split the key of a remote segment's object into its parts; return None for any other key."""
    found = _KEY.fullmatch(key)
    if found is None:
        return None
    base, end, term, serial = map(int, found.groups()[1:5])
    return ObjectName(found[1], base, end, term, serial, found[6])


class RemoteSegment(NamedTuple):
    """An uploaded segment: one object with offsets `base` to `end` - 1, and one with its index."""

    prefix: str
    """The partition's folder in the object store."""
    base: int
    end: int
    term: int
    """The term of the leader that uploaded the segment."""
    serial: int
    size: int
    max_timestamp: int
    latest_ms: int
    """The later of the largest timestamp and the records' arrival, as far as that is known."""
    index_size: int
    index_crc: int
    """The CRC32C of the index object. That has the checksums of the batches, so this vouches for
    the whole segment."""

    def _key(self, suffix: str) -> str:
        return ObjectName(self.prefix, self.base, self.end, self.term, self.serial, suffix).key

    @property
    def data_key(self) -> str:
        """The key of the object that has the segment's batches."""
        return self._key("log")

    @property
    def index_key(self) -> str:
        """The key of the object that has the segment's index."""
        return self._key("index")

    @property
    def stem(self) -> str:
        """The common beginning of the keys of the segment's objects, without a suffix."""
        return self._key("")[:-1]


class RemoteIndexPage:
    """An encoded part (a page) of a partition's list of remote segments. Each segment is one
    fixed-size row, which is decoded on demand. The constructor raises ValueError if `data` is
    damaged."""

    __slots__ = (
        "base",
        "count",
        "data",
        "end",
        "latest_ms",
        "max_timestamp",
        "prefix",
        "size",
        "_rows_at",
    )

    def __init__(self, data: bytes) -> None:
        prefix_at = _FRAME.size + _HEAD.size
        if not prefix_at <= len(data) <= PAGE_BYTES_MAX or not data.startswith(_MAGIC):
            raise ValueError("a list of remote segments has a wrong length, magic bytes or version")
        if _FRAME.unpack_from(data)[1] != crc32c(memoryview(data)[_FRAME.size :]):
            raise ValueError("the checksum of a list of remote segments is wrong")
        length, size, max_timestamp, latest_ms = _HEAD.unpack_from(data, _FRAME.size)
        self.data = data
        self.size: int = size
        self.max_timestamp: int = max_timestamp
        self.latest_ms: int = latest_ms
        self._rows_at: int = prefix_at + length
        self.prefix = data[prefix_at : self._rows_at].decode("ascii")
        self.count, odd = divmod(len(data) - self._rows_at, _ROW.size)
        if odd or not 0 < self.count <= PAGE_ROWS or not is_key(self.prefix):
            raise ValueError(
                "a stored list of remote segments is malformed: it has a partial row, no rows or "
                "too many, or an invalid folder name"
            )
        self.base, self.end = self.row(0).base, self.row(self.count - 1).end

    def row(self, number: int) -> RemoteSegment:
        """Decode the description of the remote segment at position `number` in this part of the
        list."""
        fields = _ROW.unpack_from(self.data, self._rows_at + number * _ROW.size)
        return RemoteSegment(self.prefix, *fields)

    def rows(self, first: int = 0) -> Iterator[RemoteSegment]:
        """Decode the descriptions of the remote segments in this part of the list, from position
        `first` on."""
        return map(self.row, range(first, self.count))

    def number_at(self, offset: int) -> int:
        """Return the position, in this part of the list of remote segments, of the first one that
        ends after `offset`."""
        return bisect_right(range(self.count), offset, key=lambda number: self.row(number).end)


def _check(segments: Sequence[RemoteSegment]) -> None:
    if not 0 < len(segments) <= PAGE_ROWS or any(each.base >= each.end for each in segments):
        raise ValueError(
            f"a page of the list of remote segments must have 1 to {PAGE_ROWS} segments, and each "
            "must cover at least one offset"
        )
    if any((a.prefix, a.end) != (b.prefix, b.base) for a, b in pairwise(segments)):
        raise ValueError(
            "the remote segments in one page of their list must have consecutive offsets and the "
            "same folder, but do not follow each other in that way"
        )


def encode_page(segments: Sequence[RemoteSegment]) -> bytes:
    """Encode the descriptions of 1 to PAGE_ROWS remote segments as one block of bytes (a page).
    Raises ValueError unless they are consecutive, and of one partition's folder."""
    _check(segments)
    prefix = segments[0].prefix.encode("ascii")
    head = _HEAD.pack(
        len(prefix),
        sum([each.size for each in segments]),
        max([each.max_timestamp for each in segments]),
        max([each.latest_ms for each in segments]),
    )
    body = b"".join([head, prefix, *[_ROW.pack(*each[1:]) for each in segments]])
    return _FRAME.pack(_MAGIC, crc32c(body)) + body


def decode_page(data: bytes) -> tuple[RemoteSegment, ...]:
    """Decode all segments of a page that `encode_page` wrote. Raises ValueError if it is
    damaged."""
    segments = tuple(RemoteIndexPage(data).rows())
    _check(segments)
    return segments


class RemoteList:
    """An immutable list of a partition's remote segments, oldest first and without gaps. Any thread
    may use it. A changed list shares all unchanged pages with the original."""

    __slots__ = ("pages", "size_bytes", "_count")

    def __init__(self, pages: Iterable[RemoteIndexPage] = ()) -> None:
        """Build a list of remote segments from its encoded parts, `pages`. Raises ValueError unless
        each begins at the offset where the one before ends."""
        self.pages = tuple(pages)
        if any(a.end != b.base for a, b in pairwise(self.pages)):
            raise ValueError("the pages of remote segments do not follow each other")
        self.size_bytes = sum([page.size for page in self.pages])
        self._count = sum([page.count for page in self.pages])

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[RemoteSegment]:
        return self.since(0)

    def __getitem__(self, number: int) -> RemoteSegment:
        number += self._count if number < 0 else 0
        for page in self.pages:
            if 0 <= number < page.count:
                return page.row(number)
            number -= page.count
        raise IndexError("there is no remote segment of this number")

    @property
    def start(self) -> int:
        """The base offset of the oldest segment; 0 if the list is empty."""
        return self.pages[0].base if self.pages else 0

    @property
    def end(self) -> int:
        """The offset after the last segment; 0 if the list is empty."""
        return self.pages[-1].end if self.pages else 0

    def _find(self, offset: int) -> tuple[int, int]:
        """Locate the first segment that ends after `offset`. Return the position in `pages` of the
        encoded part that has it, and its position within that part."""
        at = bisect_right(self.pages, offset, key=lambda page: page.end)
        return at, self.pages[at].number_at(offset) if at < len(self.pages) else 0

    def number_at(self, offset: int) -> int:
        """Return the position in the list of the first segment that ends after `offset`."""
        at, row = self._find(offset)
        return sum([page.count for page in self.pages[:at]]) + row

    def since(self, offset: int, timestamp_ms: int | None = None) -> Iterator[RemoteSegment]:
        """Yield the segments that end after `offset`; with `timestamp_ms`, only those that have a
        record of that time or a later one."""
        first, row = self._find(offset)
        for at in range(first, len(self.pages)):
            page = self.pages[at]
            if timestamp_ms is None or page.max_timestamp >= timestamp_ms:
                for segment in page.rows(row if at == first else 0):
                    if timestamp_ms is None or segment.max_timestamp >= timestamp_ms:
                        yield segment

    def at(self, offset: int) -> RemoteSegment | None:
        """Return the segment that contains `offset`, or None."""
        return next(self.since(offset), None) if offset >= self.start else None

    def names(self, key: str) -> bool:
        """Return whether `key` is the data object or the index object of a segment in this list."""
        name = parse_key(key)
        segment = None if name is None else self.at(name.base)
        return segment is not None and key in (segment.data_key, segment.index_key)

    def latest(self, low: int, high: int) -> RemoteSegment | None:
        """Return the first segment with the largest timestamp among those that begin at offsets
        `low` to `high` - 1, or None."""
        most = -1
        for page in self.pages:
            if low <= page.base and page.end <= high:
                most = max(most, page.max_timestamp)
            elif low < page.end and page.base < high:
                most = max([most, *[x.max_timestamp for x in page.rows() if low <= x.base < high]])
        found = next((each for each in self.since(low, most) if each.base >= low), None)
        return found if found is not None and found.base < high else None

    def extended(self, segments: Sequence[RemoteSegment]) -> RemoteList:
        """Return a new list with `segments` appended. Raises ValueError unless they continue this
        one."""
        pages, rows = list(self.pages), list(segments)
        if rows and pages and pages[-1].count < PAGE_ROWS and pages[-1].prefix == rows[0].prefix:
            rows[:0] = pages.pop().rows()
        for at in range(0, len(rows), PAGE_ROWS):
            pages.append(RemoteIndexPage(encode_page(rows[at : at + PAGE_ROWS])))
        return RemoteList(pages)

    def trimmed(self, offset: int) -> RemoteList:
        """Return the list without the segments that end at or before `offset`."""
        at, row = self._find(offset)
        if not at and not row:
            return self
        pages = list(self.pages[at:])
        if row:
            pages[0] = RemoteIndexPage(encode_page(list(pages[0].rows(row))))
        return RemoteList(pages)


NO_SEGMENTS = RemoteList()
