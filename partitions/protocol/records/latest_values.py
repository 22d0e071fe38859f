"""Extracts the last value of every key from a batch, to load the state in a compacted log quickly.

Unlike `iter_records`, it skips offsets, timestamps and headers, and so takes a fifth of the time.
"""

from partitions.protocol.records.compression import DECOMPRESSED_BYTES_MAX, decompress
from partitions.protocol.records.header import HEADER_BYTES, BatchHeader
from partitions.protocol.records.record import invalid, read_varint
from raftlog.types import Buffer


def last_values(
    batch: Buffer,
    header: BatchHeader,
    into: dict[bytes | None, bytes | None],
    *,
    max_bytes: int = DECOMPRESSED_BYTES_MAX,
) -> None:
    """Set `into[key]` to the value of each record in order. A tombstone sets None.

    The header and the batch must already be validated, with ascending offsets. Raises the same
    errors as `iter_records`, possibly after some records were applied.
    """
    data = bytes(decompress(header.codec, memoryview(batch)[HEADER_BYTES : header.size], max_bytes))
    try:
        at = _read(data, header.records_count, into)
    except IndexError:
        raise invalid(f"fewer records than the count {header.records_count}") from None
    if at != len(data):
        raise invalid(f"{len(data) - at} bytes follow the {header.records_count} records")


def _read(data: bytes, count: int, into: dict[bytes | None, bytes | None]) -> int:
    """Read `count` records into the dictionary, and return the position after them.

    It is one inlined loop, because in plain Python a function call costs as much as a record. Most
    sizes are a single even byte, which is twice the size (zigzag). The byte 1 means null.
    """
    at = 0
    for _ in range(count):
        size = data[at]
        if not size & 0x81:
            size, at = size >> 1, at + 1
        elif not size & 1 and data[at + 1] < 0x80:  # two bytes, as for most committed offsets
            size, at = (size & 0x7F | data[at + 1] << 7) >> 1, at + 2
        else:
            size, at = _size(data, at)
        stop = at + size
        at += 1
        while data[at] > 0x7F:  # the timestamp
            at += 1
        at += 1
        while data[at] > 0x7F:  # the offset
            at += 1
        at += 1
        size, at = (data[at] >> 1, at + 1) if not data[at] & 0x81 else _size(data, at)
        key: bytes | None = None
        value: bytes | None = None
        if size >= 0:
            key = data[at : at + size]
            at += size
        size, at = (data[at] >> 1, at + 1) if not data[at] & 0x81 else _size(data, at)
        if size >= 0:
            value = data[at : at + size]
            at += size
        if at >= stop or stop > len(data):
            raise invalid("a record's content does not fit its length")
        into[key] = value
        at = stop  # the rest are headers
    return at


def _size(data: bytes, at: int) -> tuple[int, int]:
    """Read a length varint, and return it with the position after it. The length -1 means null."""
    size, at = read_varint(data, at)
    if size < -1:
        raise invalid(f"a length {size} in a record is invalid")
    return size, at
