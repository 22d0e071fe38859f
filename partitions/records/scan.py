"""Checks in one pass that the records of a batch are well-formed, and collects their timestamps.

The scanner is one inlined loop, because in plain Python a function call costs as much as a record.
It copies no whole keys or values. Most varints take one or two bytes, and their lowest bit is the
sign (zigzag).
"""

from __future__ import annotations

from typing import Final, NamedTuple

from partitions.errors import KafkaError
from partitions.records.compression import decompress
from partitions.records.header import (
    APPEND_TIME,
    DELETE_HORIZON,
    HEADER_BYTES,
    NO_TIMESTAMP,
    BatchHeader,
)
from partitions.records.record import invalid, read_varint, write_varint
from raftlog.types import Buffer

SCANNED_BYTES_MAX = 8 * 1024 * 1024
"""A batch's records are only scanned on the event loop if they decompress to at most this many
bytes."""
TIMESTAMP_MAX = 2**63 - 1
START_BYTES: Final = 5
"""Schema-aware serializers begin a key or value with this many bytes: a zero, and the schema id."""
_NULL: Final = 1
"""The zigzag encoding of -1, the length of a null key or value."""


class Scanned(NamedTuple):
    """What `scan_records` has found while validating one batch's records: their timestamps, those
    with null keys or wrong offset deltas, and optionally the first bytes of keys and values."""

    deltas: list[int]
    """The timestamp of each record, relative to the batch's base timestamp."""
    keyless: list[int]
    """The indexes of the records whose key is null."""
    misnumbered: list[int]
    """The indexes of the records whose offset delta differs from their index."""
    key_starts: set[bytes]
    value_starts: set[bytes]
    """The distinct prefixes of START_BYTES bytes of the batch's non-null values, which hold their
    schema ids. A shorter value gives empty bytes. The set is only filled on request, and
    `key_starts` is the same for keys."""


def scan_records(data: bytes, count: int, *, keys: bool = False, values: bool = False) -> Scanned:
    """Check that `data` consists of exactly `count` well-formed records, and return what the pass
    found.

    `keys` and `values` also collect their first bytes, for schema validation. Raises
    KafkaError(INVALID_RECORD), which names the first malformed record.
    """
    found = Scanned([], [], [], set(), set())
    try:
        end = _scan(data, count, found, keys, values)
    except IndexError:
        reason = f"the data ends, and the batch counts {count} records"
        raise _malformed(found, reason) from None
    except KafkaError as error:
        raise _malformed(found, error.message) from None
    if end != len(data):
        raise invalid(f"{len(data) - end} bytes follow the {count} records")
    return found


def _malformed(found: Scanned, reason: str) -> KafkaError:
    return invalid(f"record {len(found.deltas)} of the batch is malformed: {reason}")


def _scan(data: bytes, count: int, found: Scanned, keys: bool, values: bool) -> int:  # noqa: C901 - calls would double its time
    """Scan `count` records into `found`, and return the position after them."""
    deltas = found.deltas
    end = 0
    key_start: bytes | None = None
    value_start: bytes | None = None
    for number in range(count):
        size, at = data[end], end + 1
        if size > 0x7F:
            size, at = size & 0x7F | data[at] << 7, at + 1
            if size > 0x3FFF:
                size, at = _long(data, end)
        end = at + (size >> 1)
        delta, at = data[at + 1], at + 2
        if delta > 0x7F:
            delta, at = _long(data, at - 1)
        offset, at = data[at], at + 1
        if offset > 0x7F:
            offset, at = offset & 0x7F | data[at] << 7, at + 1
            if offset > 0x3FFF:
                offset, at = _long(data, at - 2)
        if offset != number + number:
            found.misnumbered.append(number)
        length, at = data[at], at + 1
        if length == _NULL:
            found.keyless.append(number)
        else:
            first = at
            at = at + (length >> 1) if not length & 0x81 else _skip(data, at - 1)
            if keys:
                while data[first - 1] > 0x7F:
                    first += 1
                start = data[first : first + START_BYTES] if at - first >= START_BYTES else b""
                if start != key_start:
                    found.key_starts.add(key_start := start)
        length, first = data[at], at + 1
        if not length & 0x81:
            at += 1 + (length >> 1)
        elif not length & 1 and data[at + 1] < 0x80:
            at += 2 + ((length & 0x7F | data[at + 1] << 7) >> 1)
        else:
            at = _skip(data, at)
        if values and length != _NULL:
            while data[first - 1] > 0x7F:
                first += 1
            start = data[first : first + START_BYTES] if at - first >= START_BYTES else b""
            if start != value_start:
                found.value_starts.add(value_start := start)
        at = _skip_headers(data, at, end) if data[at] else at + 1
        if at != end or size & 1 or end > len(data):
            raise invalid("the record's content does not fill its length")
        deltas.append(~(delta >> 1) if delta & 1 else delta >> 1)
    return end


def _long(data: bytes, at: int) -> tuple[int, int]:
    """Read a varint of any length, and return it still zigzag-encoded, with the position after
    it."""
    value, at = read_varint(data, at)
    return value << 1 if value >= 0 else ~(value << 1), at


def _skip(data: bytes, at: int, least: int = -1) -> int:
    """Return the position after the length-prefixed byte string at `at`. The length -1 means
    null."""
    length, at = read_varint(data, at)
    if length < least:
        raise invalid(f"a key, value or header of the record has the invalid length {length}")
    return at + max(length, 0)


def _skip_headers(data: bytes, at: int, end: int) -> int:
    count, at = read_varint(data, at)
    if not 0 <= count <= end - at:
        raise invalid(f"it counts {count} headers")
    for _ in range(count):
        length = data[at]
        at = _skip(data, at, 0) if length & 0x81 else at + 1 + (length >> 1)
        length = data[at]
        at = _skip(data, at) if length & 0x81 else at + 1 + (length >> 1)
    return at


def renumbered(data: bytes, count: int) -> bytearray:
    """Return well-formed records re-encoded with the consecutive offset deltas 0 to `count` - 1."""
    out = bytearray()
    end = 0
    for number in range(count):
        size, start = read_varint(data, end)
        end = start + size
        at = read_varint(data, start + 1)[1]
        record = bytearray(data[start:at])
        write_varint(record, number)
        record += data[read_varint(data, at)[1] : end]
        write_varint(out, len(record))
        out += record
    return out


def hides_time(header: BatchHeader) -> bool:
    """Return whether a record's timestamp may exceed the header's `max_timestamp`. Sarama before
    1.45.1 leaves that field unset."""
    if header.attributes & APPEND_TIME or not header.records_count:
        return False
    if header.max_timestamp == NO_TIMESTAMP:
        return header.base_timestamp != NO_TIMESTAMP or header.last_offset_delta > 0
    return header.max_timestamp < header.base_timestamp and not header.attributes & DELETE_HORIZON


def latest_timestamp(batch: Buffer, header: BatchHeader) -> int:
    """Return the largest record timestamp in a stored batch, by reading its records. This is for
    batches whose producer may have left the header's `max_timestamp` unset (see `hides_time`).

    If the records cannot be read, the result comes from the header alone.
    """
    latest = header.base_timestamp
    try:
        body = memoryview(batch)[HEADER_BYTES : header.size]
        data = bytes(decompress(header.codec, body, SCANNED_BYTES_MAX))
        latest += max(scan_records(data, header.records_count).deltas)
    except KafkaError:
        if header.attributes & DELETE_HORIZON:
            return header.max_timestamp
    return min(max(latest, header.max_timestamp), TIMESTAMP_MAX)
