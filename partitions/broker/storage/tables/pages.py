"""Summarizes and decodes *pages*: ranges of a sidecar that are read from the disk on demand."""

import re
from bisect import bisect_left
from collections.abc import Generator, Iterator
from itertools import islice
from struct import Struct
from typing import NamedTuple

from partitions.broker.storage import sidecar
from partitions.broker.storage.offset_index import POINT_BYTES, IndexPoint, SparseIndex
from partitions.broker.storage.sidecar import Aborted, Points, Record, Truncate, ZeroEntry
from partitions.broker.storage.states.transactions import AbortedTransaction

PAGE = Struct("<QIQIIIqQQqqq")
CHECKSUM_MASK = 0xFFFF_FFFF
NONE_BELOW = 2**63 - 1
_OBJECT_BYTES = 300
_MAY_BE_FRAME = re.compile(rb"(?s)(?=.{7}[\x00-\x08][\x01-\x08])")
"""After damaged bytes in a segment's `.raft` file, this finds where the next record may begin: it
matches a plausible length and kind in the record's header."""


class SidecarPage(NamedTuple):
    """The summary of a page: whole records from the end of the previous page to byte `end`."""

    end: int
    checksum: int
    """The sum of the records' CRCs, without those of the sparse index, which can be rebuilt."""
    limit: int
    """In this range of a segment's `.raft` file, records about Raft entries from this index on are
    ignored, because the log was truncated there after they were written."""
    point_index: int
    point_offset: int
    point_position: int
    """The byte position of the batch at the page's first index point; 0 if there is none."""
    point_max_before: int
    first_zero: int
    """The index of the page's first entry without offsets; 0 if there is none."""
    last_zero: int
    aborted_from: int
    """None of the aborted transactions that this range of a segment's `.raft` file lists begins
    before this offset."""
    aborted_to: int
    """None of the aborted transactions that this range of a segment's `.raft` file lists ends after
    this offset."""
    oldest_offset: int
    """Transactions that end after those in this range of a segment's `.raft` file all began at or
    after this offset. That lets a search for aborted transactions stop early."""

    @property
    def point(self) -> IndexPoint:
        """The first entry of the segment's sparse index that is stored in this range of its `.raft`
        file."""
        return IndexPoint._make(self[3:7])

    def cut(self, first: int, first_index: int) -> SidecarPage:
        """Return this summary of a range of a `.raft` file as it is after the log was truncated at
        Raft index `first`. `first_index` is the index of the segment's first entry."""
        has_point = first_index + self.point_index < first
        return self._replace(
            limit=first,
            point_position=self.point_position if has_point else 0,
            first_zero=self.first_zero if self.first_zero < first else 0,
            last_zero=min(self.last_zero, first - 1),
            oldest_offset=0,
        )

    def joined(self, later: SidecarPage) -> SidecarPage:
        """Merge the summaries of two adjacent ranges of a `.raft` file: this one, and `later`. If a
        truncation has invalidated records in this range, `later` must contain the record of that
        truncation."""
        return SidecarPage(
            later.end,
            (self.checksum + later.checksum) & CHECKSUM_MASK,
            max(self.limit, later.limit),
            *(self.point if self.point_position else later.point),
            self.first_zero or later.first_zero,
            max(self.last_zero, later.last_zero),
            min(self.aborted_from, later.aborted_from),
            max(self.aborted_to, later.aborted_to),
            max(self.oldest_offset, later.oldest_offset),
        )


class PageContents:
    """The index points, Raft entries without offsets, and aborted transactions that were decoded
    from consecutive records of a segment's `.raft` file."""

    __slots__ = ("aborted", "first_index", "has_gaps", "points", "zeros")

    def __init__(self, first_index: int) -> None:
        self.first_index = first_index
        """The index of the segment's first entry."""
        self.points = SparseIndex()
        self.zeros: dict[int, ZeroEntry] = {}
        """The entries without offsets, by index and in order."""
        self.aborted: list[Aborted] = []
        """In the order of their markers."""
        self.has_gaps = False
        """Whether damaged bytes were skipped while the page was decoded."""

    @property
    def memory_bytes(self) -> int:
        """An estimate of the memory that this decoded range of a `.raft` file takes in the
        cache."""
        objects = 3 + len(self.zeros) + len(self.aborted)
        return len(self.points) * POINT_BYTES + objects * _OBJECT_BYTES

    def take(self, record: Record) -> None:
        """Add what the next record of a segment's `.raft` file says to these contents. Raises
        ValueError if it has invalid entries of the sparse index."""
        if isinstance(record, Points):
            self.points.extend(record.columns)
        elif isinstance(record, Aborted):
            self.aborted.append(record)
        elif isinstance(record, ZeroEntry):
            self.zeros[record.index] = record
        elif isinstance(record, Truncate):
            self.cut(record.first)

    def cut(self, first: int) -> bool:
        """Drop the index points and records of the Raft entries from index `first` on, and return
        whether there were any."""
        before = len(self.points), len(self.zeros), len(self.aborted)
        self.points.cut(max(0, first - self.first_index))
        while self.zeros and next(reversed(self.zeros)) >= first:
            self.zeros.popitem()
        while self.aborted and self.aborted[-1].index >= first:
            self.aborted.pop()
        return before != (len(self.points), len(self.zeros), len(self.aborted))

    def page(self, end: int, checksum: int, points: int) -> SidecarPage:
        """Return a summary of these decoded records, whose range of the `.raft` file ends at byte
        `end`. Only the first `points` entries of the sparse index count, since later ones are not
        written to the file yet."""
        last_point = self.first_index + self.points.point(points - 1).index if points else -1
        last_zero = next(reversed(self.zeros), -1)
        last_aborted = self.aborted[-1].index if self.aborted else -1
        transactions = [each.transaction for each in self.aborted]
        return SidecarPage(
            end,
            checksum,
            max(last_point, last_zero, last_aborted) + 1,
            *self.points.point(0 if points else -1),
            next(iter(self.zeros), 0),
            max(0, last_zero),
            min([each.first_offset for each in transactions], default=NONE_BELOW),
            transactions[-1].last_offset if transactions else -1,
            transactions[-1].oldest_offset if transactions else 0,
        )

    def find_aborted(self, low: int, high: int) -> Generator[AbortedTransaction, None, bool]:
        """Yield the aborted transactions with records at offsets `low` to `high` - 1. The generator
        returns True if the rest of the segment's `.raft` file need not be searched."""
        at = bisect_left(self.aborted, low, key=lambda each: each.transaction.last_offset)
        for _, transaction in islice(self.aborted, at, None):
            if transaction.first_offset < high:
                yield transaction
            if transaction.oldest_offset >= high:
                return True
        return False


def checksum_of(record: Record, frames: bytes, position: int = 0) -> int:
    """Return the CRC of the `.raft` file's record that is encoded at `position` of `frames`, or 0
    if it holds points of the sparse index.

    Those can be rebuilt from the segment. So the sum of these values over a file changes only if
    damage has hit a record that cannot be rebuilt.
    """
    if isinstance(record, Points):
        return 0
    return int.from_bytes(frames[position : position + 4], "little")


def salvage(data: bytes, salt: int, position: int) -> Iterator[tuple[int, int, Record | None]]:
    """Decode a possibly damaged part of a segment's `.raft` file, from `position` of `data` on.
    Yield (start, end, record) for each intact record, and (start, end, None) for each range of
    damaged bytes."""
    while position < len(data):
        for end, record in sidecar.decode(data, salt, position):
            yield position, end, record
            position = end
        if position < len(data):
            starts = map(re.Match.start, _MAY_BE_FRAME.finditer(data, position + 1))
            end = next((at for at in starts if any(sidecar.decode(data, salt, at))), len(data))
            yield position, end, None
            position = end


def decode_page(
    data: bytes, salt: int, first_index: int, position: int
) -> tuple[PageContents, int]:
    """Decode a range of a segment's `.raft` file, from `position` of `data` on, skipping damaged
    bytes. Return the contents of its records, and the sum of their checksums."""
    contents, checksum = PageContents(first_index), 0
    for start, _, record in salvage(data, salt, position):
        if record is None:
            contents.has_gaps = True
        else:
            contents.take(record)
            checksum += checksum_of(record, data, start)
    return contents, checksum & CHECKSUM_MASK
