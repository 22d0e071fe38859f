"""Pages of a sidecar: what memory has about each, and their decoded contents."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Generator, Iterator
from itertools import islice
from struct import Struct
from typing import NamedTuple

from partitions.storage import sidecar
from partitions.storage.offset_index import POINT_BYTES, IndexPoint, SparseIndex
from partitions.storage.sidecar import Aborted, Points, Record, Truncate, ZeroEntry
from partitions.storage.states.transactions import AbortedTransaction

PAGE = Struct("<QIQIIIqQQqqq")
CHECKSUM_MASK = 0xFFFF_FFFF
NONE_BELOW = 2**63 - 1
_OBJECT_BYTES = 300
_MAY_BE_FRAME = re.compile(rb"(?s)(?=.{7}[\x00-\x08][\x01-\x08])")
"""The last byte of a record's length, and its kind."""


class SidecarPage(NamedTuple):
    """Whole records of a sidecar, from the end of the page before."""

    end: int
    checksum: int
    """The sum of `checksum_of` its records."""
    limit: int
    """Records about entries from this index on were truncated."""
    point_index: int
    point_offset: int
    point_position: int
    """Of its first point; 0 if it has none."""
    point_max_before: int
    first_zero: int
    """The index of its first entry without offsets; 0 if it has none."""
    last_zero: int
    aborted_from: int
    """None of its aborted transactions begins before this offset..."""
    aborted_to: int
    """...or ends after this one."""
    oldest_offset: int
    """No transaction that ends after this page began before this offset."""

    @property
    def point(self) -> IndexPoint:
        """The first point."""
        return IndexPoint._make(self[3:7])

    def cut(self, first: int, first_index: int) -> SidecarPage:
        """Without the entries from `first` on; `first_index` is the segment's."""
        has_point = first_index + self.point_index < first
        return self._replace(
            limit=first,
            point_position=self.point_position if has_point else 0,
            first_zero=self.first_zero if self.first_zero < first else 0,
            last_zero=min(self.last_zero, first - 1),
            oldest_offset=0,
        )

    def joined(self, later: SidecarPage) -> SidecarPage:
        """One page for this one and the next. That has the TRUNCATE records for this one."""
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
    """The tables in some consecutive records of a sidecar."""

    __slots__ = ("aborted", "first_index", "has_gaps", "points", "zeros")

    def __init__(self, first_index: int) -> None:
        self.first_index = first_index
        """Of the segment."""
        self.points = SparseIndex()
        self.zeros: dict[int, ZeroEntry] = {}
        """By index, in order."""
        self.aborted: list[Aborted] = []
        """In the order of their markers."""
        self.has_gaps = False
        """Were damaged bytes skipped?"""

    @property
    def memory_bytes(self) -> int:
        """An estimate."""
        objects = 3 + len(self.zeros) + len(self.aborted)
        return len(self.points) * POINT_BYTES + objects * _OBJECT_BYTES

    def take(self, record: Record) -> None:
        """Apply the next record. Raises ValueError for invalid points."""
        if isinstance(record, Points):
            self.points.extend(record.columns)
        elif isinstance(record, Aborted):
            self.aborted.append(record)
        elif isinstance(record, ZeroEntry):
            self.zeros[record.index] = record
        elif isinstance(record, Truncate):
            self.cut(record.first)

    def cut(self, first: int) -> bool:
        """Remove what concerns entries from `first` on; returns whether there was any."""
        before = len(self.points), len(self.zeros), len(self.aborted)
        self.points.cut(max(0, first - self.first_index))
        while self.zeros and next(reversed(self.zeros)) >= first:
            self.zeros.popitem()
        while self.aborted and self.aborted[-1].index >= first:
            self.aborted.pop()
        return before != (len(self.points), len(self.zeros), len(self.aborted))

    def page(self, end: int, checksum: int, points: int) -> SidecarPage:
        """The page that has all this, but only the first `points` points."""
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
        """The aborted transactions with records at offsets `low` to `high` - 1. Returns True if no
        transaction that ends later has any."""
        at = bisect_left(self.aborted, low, key=lambda each: each.transaction.last_offset)
        for _, transaction in islice(self.aborted, at, None):
            if transaction.first_offset < high:
                yield transaction
            if transaction.oldest_offset >= high:
                return True
        return False


def checksum_of(record: Record, frames: bytes, position: int = 0) -> int:
    """The CRC of a record at `position`; 0 for points, which follow from the segment. So a sum of
    these tells whether damaged bytes had any other record."""
    if isinstance(record, Points):
        return 0
    return int.from_bytes(frames[position : position + 4], "little")


def salvage(data: bytes, salt: int, position: int) -> Iterator[tuple[int, int, Record | None]]:
    """(start, end, record) of all of `data` from `position` on; None for damaged bytes."""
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
    """The intact records of `data` from `position` on, and their checksum."""
    contents, checksum = PageContents(first_index), 0
    for start, _, record in salvage(data, salt, position):
        if record is None:
            contents.has_gaps = True
        else:
            contents.take(record)
            checksum += checksum_of(record, data, start)
    return contents, checksum & CHECKSUM_MASK
