"""The due times of the records in a waiting room's batches.

The leader writes two times into a batch's header. The maximum timestamp is its clock
(LogAppendTime), from which `deliver-after` counts. The base timestamp, which clients ignore in such
a batch, is the due time of records without a header. So due times follow from the stored bytes
alone, whatever the topic's settings are later.

A record's *body* is its key, value and headers as they are encoded in a batch. Delivery copies it.
"""

from __future__ import annotations

from collections.abc import Sequence
from struct import Struct
from typing import Final

from metadata.input.dates import iso
from partitions.delays.times import DELIVER_AFTER, DELIVER_AT, after_ms, at_ms
from partitions.records.batch import encode_batch
from partitions.records.header import MAGIC, BatchHeader
from partitions.records.record import Record, decode_record, invalid, read_varint, write_varint
from partitions.records.validation import set_append_time

Entry = tuple[int, int, bytes]
"""A record's due time, offset and body."""

_BASE_TIMESTAMP_AT: Final = 27
_TIME: Final = Struct(">q")
_AT: Final = DELIVER_AT.encode()
_AFTER: Final = DELIVER_AFTER.encode()
_NO_TIME: Final = -1


def stamp_times(batch: bytearray | memoryview, now_ms: int, default_ms: int) -> None:
    """Write the leader's clock and the default due time in place, and the new CRC."""
    _TIME.pack_into(batch, _BASE_TIMESTAMP_AT, now_ms + default_ms)
    set_append_time(batch, now_ms)


def check_times(data: bytes, count: int, now_ms: int, max_ms: int) -> None:
    """Check the times of `count` well-formed, decompressed records. Raises
    KafkaError(INVALID_RECORD) for the first that is unreadable, or more than `max_ms` ahead."""
    end = 0
    for number in range(count):
        size, at = _varint(data, end)
        end = at + size
        try:
            due = _due_ms(data, _after_varint(data, _after_varint(data, at + 1)), now_ms)
        except ValueError as error:
            raise invalid(f"record {number} of the batch: {error}") from None
        if due > now_ms + max_ms:
            raise invalid(
                f"record {number} of the batch is due at {iso(due)}, and delay.max.ms={max_ms} "
                f"allows no later time than {iso(now_ms + max_ms)}"
            )


class BatchEntries:
    """Reads the records of a stored batch, some at a time."""

    def __init__(self, header: BatchHeader, data: bytes) -> None:
        """`data` are the decompressed records."""
        self.header = header
        self.data = data
        self.position = 0

    def read(self, low: int, most: int, entries: list[Entry]) -> None:
        """Append at most `most` records from offset `low` on. An unreadable time, which Produce
        refuses, counts as none. Raises KafkaError or IndexError for malformed records."""
        data, header = self.data, self.header
        base, now_ms = header.base_offset, header.max_timestamp
        default_ms = max(now_ms, header.base_timestamp)
        end, size = self.position, len(data)
        while most and end < size:
            length, at = _varint(data, end)
            end = at + length
            delta, at = _varint(data, _after_varint(data, at + 1))
            if not at < end <= size or not 0 <= delta <= header.last_offset_delta:
                raise invalid("a record's length or offset is invalid")
            if base + delta >= low:
                try:
                    due = _due_ms(data, at, now_ms)
                except ValueError:
                    due = _NO_TIME
                entries.append((default_ms if due == _NO_TIME else due, base + delta, data[at:end]))
                most -= 1
        self.position = end


def record_of(offset: int, timestamp_ms: int, body: bytes) -> Record:
    """A decoded body. Raises KafkaError(INVALID_RECORD) if it is malformed."""
    data = bytearray()
    _write_record(data, 0, body)
    return decode_record(data, 0, offset, timestamp_ms, "replace")[0]


def delivery_batch(bodies: Sequence[bytes], now_ms: int) -> bytearray:
    """An uncompressed batch of one or more records, without a producer."""
    data = bytearray()
    for number, body in enumerate(bodies):
        _write_record(data, number, body)
    count = len(bodies)
    header = BatchHeader(0, 0, -1, MAGIC, 0, 0, count - 1, now_ms, now_ms, -1, -1, -1, count)
    return encode_batch(header, data)


def _write_record(data: bytearray, number: int, body: bytes) -> None:
    start = bytearray(2)  # The attributes and the timestamp's delta are zero.
    write_varint(start, number)
    write_varint(data, len(start) + len(body))
    data += start
    data += body


def _due_ms(data: bytes, at: int, now_ms: int) -> int:
    """`times.due_ms` of the body at `at`, which decodes no other header."""
    for _ in range(2):
        length, at = _varint(data, at)
        at += max(length, 0)
    count, at = _varint(data, at)
    time_at = delay_at = 0
    for _ in range(count):
        length, at = _varint(data, at)
        name = data[at : at + length]
        at += max(length, 0)
        if name == _AT:
            time_at = at
        elif name == _AFTER:
            delay_at = at
        length, at = _varint(data, at)
        at += max(length, 0)
    due = at_ms(_value(data, time_at)) if time_at else _NO_TIME
    return max(due, now_ms + after_ms(_value(data, delay_at))) if delay_at else due


def _value(data: bytes, at: int) -> bytes | None:
    length, at = _varint(data, at)
    return None if length < 0 else data[at : at + length]


def _varint(data: bytes, at: int) -> tuple[int, int]:
    """`read_varint`, which is faster for numbers of one or two bytes that are not negative."""
    first = data[at]
    if not first & 0x81:
        return first >> 1, at + 1
    if not first & 1 and data[at + 1] < 0x80:
        return (first & 0x7F | data[at + 1] << 7) >> 1, at + 2
    return read_varint(data, at)


def _after_varint(data: bytes, at: int) -> int:
    while data[at] > 0x7F:
        at += 1
    return at + 1
