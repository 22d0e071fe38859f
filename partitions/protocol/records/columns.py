"""Decodes a batch's records into columns of keys and positions, for compaction, which reads every
record of a log.

The decoder is one inlined loop, because in plain Python a function call costs as much as a record.
It only decodes what is needed of every record. Most varints take one or two bytes, and their lowest
bit is the sign (zigzag).
"""

from typing import Final, NamedTuple

from partitions.protocol.records.compression import DECOMPRESSED_BYTES_MAX, decompress
from partitions.protocol.records.header import HEADER_BYTES, BatchHeader
from partitions.protocol.records.record import invalid, read_varint
from raftlog.types import Buffer

_NULL: Final = 1
"""The zigzag encoding of -1, the length of a null key or value."""


class Columns(NamedTuple):
    """Holds a batch's records. `keys` and `ends` have one item per record."""

    data: bytes
    """The batch's encoded records, decompressed."""
    keys: list[bytes | None]
    ends: list[int]
    """The position in `data` just after each record."""
    tombstones: set[int]
    """The indexes of the records whose value is null."""

    def timestamp(self, number: int) -> int:
        """Return the timestamp of the record with this index, relative to the batch's base
        timestamp."""
        _, at = read_varint(self.data, self.ends[number - 1] if number else 0)
        return read_varint(self.data, at + 1)[0]


def read_columns(
    batch: Buffer, header: BatchHeader, *, max_bytes: int = DECOMPRESSED_BYTES_MAX
) -> Columns:
    """Decode the records of a validated batch into columns. Raises the same errors as
    `iter_records`."""
    data = bytes(decompress(header.codec, memoryview(batch)[HEADER_BYTES : header.size], max_bytes))
    columns = Columns(data, [], [], set())
    try:
        at = _read(columns, header.records_count)
    except IndexError:
        raise invalid(f"fewer records than the count {header.records_count}") from None
    if at != len(data):
        raise invalid(f"{header.records_count} records take {at} bytes of {len(data)}")
    return columns


def _read(columns: Columns, count: int) -> int:
    """Parse `count` records from `columns.data` into the other fields of `columns`. Returns the
    byte position after the last record."""
    data, keys, ends, tombstones = columns
    end = 0
    for number in range(count):
        at = end + 2
        size = data[end]
        if size > 0x7F:
            size = size & 0x7F | data[end + 1] << 7
            at += 1
            if size > 0x3FFF:
                size, at = _long(data, end)
                at += 1
        end = at - 1 + (size >> 1)
        while data[at] > 0x7F:  # the timestamp
            at += 1
        at += 1
        while data[at] > 0x7F:  # the offset
            at += 1
        at += 1
        length = data[at]
        at += 1
        if length > 0x7F:
            length, at = _long(data, at - 1)
        if length == _NULL:
            keys.append(None)
        else:
            start = at
            at += length >> 1
            keys.append(data[start:at])
        if at >= end or size & 1 or (length & 1 and length != _NULL):
            raise invalid("a record's content does not fit its length")
        if data[at] == _NULL:
            tombstones.add(number)
        ends.append(end)
    return end


def _long(data: bytes, at: int) -> tuple[int, int]:
    """Read a varint of any length, and return it still zigzag-encoded, with the position after
    it."""
    value, at = read_varint(data, at)
    return value << 1 if value >= 0 else ~(value << 1), at
