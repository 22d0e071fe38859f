"""The sparse index of one segment: the start of a batch every few KiB.

Columns are arrays of machine integers, so that a point costs 20 bytes and a million of them
load in milliseconds. Values are relative to the segment's base offset and first index.
"""

import sys
from array import array
from bisect import bisect_left, bisect_right
from typing import NamedTuple, Protocol

POINT_BYTES = 20
_BIG = sys.byteorder == "big"


class IndexPoint(NamedTuple):
    """The Raft index, offset and byte position of a batch, relative to the segment's start."""

    index: int  # type: ignore[assignment]  # takes the name of tuple.index
    offset: int
    position: int
    max_before: int
    """The largest timestamp of the segment's batches before `position`; -1 if there are none."""


START = IndexPoint(0, 0, 0, -1)


class ReadableIndex(Protocol):
    """The look-ups by offset and by time that consumers' reads need of a file's index."""

    def floor_offset(self, offset: int) -> IndexPoint:
        """Return the last index point at or before `offset`, which is relative to the file's
        base."""

    def block_of_time(self, timestamp_ms: int) -> IndexPoint:
        """Return the index entry from which to scan for the first batch with a timestamp at or
        after `timestamp_ms`."""


class SparseIndex:
    """Holds the index points of a file in the order of their positions. The file's start is an
    implied point, with the number -1."""

    __slots__ = ("_index", "_max_before", "_offset", "_position")

    def __init__(self) -> None:
        self._index = array("I")
        self._offset = array("I")
        self._position = array("I")
        self._max_before = array("q")

    def __len__(self) -> int:
        return len(self._index)

    def add(self, index: int, offset: int, position: int, max_before: int) -> None:
        """Append an entry to the sparse index. All its values must be larger than the last
        entry's."""
        self._index.append(index)
        self._offset.append(offset)
        self._position.append(position)
        self._max_before.append(max_before)

    def point(self, at: int) -> IndexPoint:
        """Return the sparse index's entry number `at`; -1 stands for the segment's start."""
        if at < 0:
            return START
        return IndexPoint(
            self._index[at], self._offset[at], self._position[at], self._max_before[at]
        )

    def floor(self, field: int, bound: int) -> IndexPoint:
        """Return the last entry of the sparse index whose value in one field is at most `bound`.
        `field` is that field's position in the `IndexPoint` tuple."""
        column = (self._index, self._offset, self._position, self._max_before)[field]
        return self.point(bisect_right(column, bound) - 1)

    def floor_offset(self, offset: int) -> IndexPoint:
        """Return the last index point at or before `offset`, which is relative to the file's
        base."""
        return self.point(bisect_right(self._offset, offset) - 1)

    def number_at(self, position: int) -> int:
        """Return the number of the last index entry at or before byte `position`; -1 stands for the
        file's start."""
        return bisect_right(self._position, position) - 1

    def position_at_or_after_index(self, index: int) -> int | None:
        """Return the byte position of the first indexed batch at or after the Raft index `index`,
        which is relative to the segment's first; None if there is none."""
        at = bisect_left(self._index, index)
        return self._position[at] if at < len(self._index) else None

    def block_of_time(self, timestamp_ms: int) -> IndexPoint:
        """Return the index entry from which to scan for the first batch with a timestamp at or
        after `timestamp_ms`.

        Each entry has the largest timestamp before it, which never decreases. So the result is the
        last entry with only older batches before it.
        """
        return self.point(bisect_left(self._max_before, timestamp_ms) - 1)

    def raise_times(self, low: int, high: int, timestamp_ms: int) -> None:
        """Correct the index after a record with a later timestamp was found: raise `max_before`
        (the largest timestamp before a point) to at least `timestamp_ms`, in the points after byte
        `low` and up to byte `high`."""
        times = self._max_before
        for at in range(bisect_right(self._position, low), bisect_right(self._position, high)):
            times[at] = max(times[at], timestamp_ms)

    def encode_times(self, count: int) -> bytes:
        """Encode one column of the index, little-endian: for each of the first `count` points, the
        largest timestamp before it (`max_before`)."""
        column = self._max_before[:count]
        if _BIG:
            column.byteswap()
        return column.tobytes()

    def replace_times(self, data: bytes) -> None:
        """Overwrite the timestamps of the first index entries with those in `data`, which
        `encode_times` has made. Raises ValueError if there are more timestamps than entries."""
        column = array("q", data)
        if len(column) > len(self):
            raise ValueError("the offset index was given more timestamps than it has entries")
        if _BIG:
            column.byteswap()
        self._max_before[: len(column)] = column

    def cut(self, index: int) -> None:
        """Remove the index entries at or after the Raft index `index`, which is relative to the
        segment's first."""
        at = bisect_left(self._index, index)
        del self._index[at:], self._offset[at:], self._position[at:], self._max_before[at:]

    def encode(self, low: int) -> bytes:
        """Encode the index entries from number `low` on, as four little-endian arrays, one for each
        field."""
        columns = (
            self._index[low:],
            self._offset[low:],
            self._position[low:],
            self._max_before[low:],
        )
        if _BIG:
            for column in columns:
                column.byteswap()
        return b"".join([column.tobytes() for column in columns])

    def extend(self, data: bytes) -> None:
        """Append the index points that `encode` has written to `data`. Raises ValueError if the
        data is invalid."""
        count, odd = divmod(len(data), POINT_BYTES)
        if odd:
            raise ValueError(
                f"a record of the offset index has {len(data)} bytes, which is not a multiple of "
                f"the {POINT_BYTES} bytes of an index point"
            )
        at = 0
        for column in (self._index, self._offset, self._position, self._max_before):
            more = array(column.typecode)
            more.frombytes(data[at : at + count * column.itemsize])
            at += count * column.itemsize
            if _BIG:
                more.byteswap()
            column.extend(more)
