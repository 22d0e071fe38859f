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
from raftlog.types import Buffer

Entry = tuple[int, int, bytes]
"""A record's due time, offset and body."""

_BASE_TIMESTAMP_AT: Final = 27
_TIME: Final = Struct(">q")
_AT: Final = DELIVER_AT.encode()
_AFTER: Final = DELIVER_AFTER.encode()
_NO_TIME: Final = -1
_NULL: Final = 1
"""The length -1, as it is encoded."""


def stamp_times(batch: bytearray | memoryview, now_ms: int, default_ms: int) -> None:
    """Write the leader's clock and the default due time in place, and the new CRC."""
    _TIME.pack_into(batch, _BASE_TIMESTAMP_AT, now_ms + default_ms)
    set_append_time(batch, now_ms)


def check_times(data: bytes, count: int, now_ms: int, max_ms: int) -> None:
    """Check the times of `count` well-formed, decompressed records. Raises
    KafkaError(INVALID_RECORD) for the first that is unreadable, or more than `max_ms` ahead."""
    end = 0
    for number in range(count):
        _, at, end = _frame(data, end)
        try:
            due = _due_ms(data, at, now_ms)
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
        end, size, last_delta = self.position, len(data), header.last_offset_delta
        while most and end < size:
            delta, at, end = _frame(data, end)
            if not at < end <= size or not 0 <= delta <= last_delta:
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


def delivery_batch(bodies: Sequence[Buffer], now_ms: int) -> bytearray:
    """An uncompressed batch of one or more records, without a producer."""
    data = bytearray()
    for number, body in enumerate(bodies):
        _write_record(data, number, body)
    count = len(bodies)
    header = BatchHeader(0, 0, -1, MAGIC, 0, 0, count - 1, now_ms, now_ms, -1, -1, -1, count)
    return encode_batch(header, data)


def _write_record(data: bytearray, number: int, body: Buffer) -> None:
    start = bytearray(2)  # The attributes and the timestamp's delta are zero.
    write_varint(start, number)
    write_varint(data, len(start) + len(body))
    data += start
    data += body


def _due_ms(data: bytes, at: int, now_ms: int) -> int:
    """`times.due_ms` of the body at `at`, which decodes no other header. As in `records.scan`, the
    usual lengths are read without a call; their lowest bit is the sign."""
    length = data[at]
    if length == _NULL:
        at += 1
    else:
        at = _after_bytes(data, at) if length & 0x81 else at + 1 + (length >> 1)
    length = data[at]
    at = _after_bytes(data, at) if length & 0x81 else at + 1 + (length >> 1)
    count, at = read_varint(data, at) if data[at] & 0x81 else (data[at] >> 1, at + 1)
    time: bytes | None = None
    delay: bytes | None = None
    has_time = has_delay = False
    for _ in range(count):
        length = data[at]
        name, at = _bytes(data, at) if length & 0x81 else _short(data, at + 1, length)
        length = data[at]
        value, at = _bytes(data, at) if length & 0x81 else _short(data, at + 1, length)
        if name == _AT:
            has_time, time = True, value
        elif name == _AFTER:
            has_delay, delay = True, value
    due = at_ms(time) if has_time else _NO_TIME
    return max(due, now_ms + after_ms(delay)) if has_delay else due


def _short(data: bytes, at: int, length: int) -> tuple[bytes | None, int]:
    end = at + (length >> 1)
    return data[at:end], end


def _bytes(data: bytes, at: int) -> tuple[bytes | None, int]:
    length, at = read_varint(data, at)
    return (None, at) if length < 0 else (data[at : at + length], at + length)


def _after_bytes(data: bytes, at: int) -> int:
    first = data[at]
    if first & 0x81 == 0x80 and data[at + 1] < 0x80:
        return at + 2 + ((first & 0x7F | data[at + 1] << 7) >> 1)
    length, at = read_varint(data, at)
    return at + max(length, 0)


def _frame(data: bytes, start: int) -> tuple[int, int, int]:
    """Of the record at `start`: its offset delta, and the start and the end of its body."""
    size, at = data[start], start + 1
    if size > 0x7F:
        size, at = size & 0x7F | data[at] << 7, at + 1
        if size > 0x3FFF:
            size, at = read_varint(data, start)
            size <<= 1
    end = at + (size >> 1)
    at += 1
    while data[at] > 0x7F:  # This is the timestamp's delta.
        at += 1
    delta, at = data[at + 1], at + 2
    if delta > 0x7F:
        delta, at = delta & 0x7F | data[at] << 7, at + 1
        if delta > 0x3FFF:
            delta, at = read_varint(data, at - 2)
            delta <<= 1
    return delta >> 1, at, end
