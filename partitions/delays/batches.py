"""The due times of the records in a delay topic's batches.

The leader writes two times into a batch's header. The maximum timestamp is its clock
(LogAppendTime), from which `deliver-after` counts. The base timestamp, which clients ignore in such
a batch, differs from it by the delay topic's default delay. So due times follow from the stored
bytes alone, whatever the topic's settings are later. In a batch that a broker has passed on, it is
the earlier of the two (feature level 9): a `deliver-at` in the past counts as served there, and
gets the default delay too. It is 0 in the copy of a kept record.

A record's *body* is its key, value and headers as they are encoded in a batch. Delivery copies it.
"""

from __future__ import annotations

from collections.abc import Sequence
from struct import Struct
from typing import Final

from metadata.input.dates import iso
from partitions.delays.times import DELIVER_AFTER, DELIVER_AT, after_ms, at_ms
from partitions.records.batch import encode_batch
from partitions.records.compression import Codec
from partitions.records.header import MAGIC, BatchHeader
from partitions.records.record import Record, decode_record, invalid, read_varint, write_varint
from partitions.records.validation import set_append_time, write_crc
from raftlog.types import Buffer

Entry = tuple[int, int, bytes]
"""A record's due time, its offset, and its origin followed by its body."""
ORIGIN_BYTES: Final = 9
"""The origin is the codec and the base offset of the batch in which the record came."""

_BASE_TIMESTAMP_AT: Final = 27
_TIME: Final = Struct(">q")
_ORIGIN: Final = Struct(">Bq")
_TIMES_AND_PRODUCER: Final = Struct(">qqqhi")
_AT: Final = DELIVER_AT.encode()
_AFTER: Final = DELIVER_AFTER.encode()
_NO_TIME: Final = -1
_NULL: Final = 1
"""The length -1, as it is encoded."""


def stamp_times(
    batch: bytearray | memoryview, now_ms: int, default_ms: int, past_is_served: bool = False
) -> None:
    """Write the leader's clock and the default delay in place, and the new CRC."""
    base = now_ms - default_ms if past_is_served and default_ms < now_ms else now_ms + default_ms
    _TIME.pack_into(batch, _BASE_TIMESTAMP_AT, base)
    set_append_time(batch, now_ms)


def stamp_kept(batch: bytearray, now_ms: int) -> None:
    """Mark the copy of a kept record in place."""
    _TIME.pack_into(batch, _BASE_TIMESTAMP_AT, 0)
    set_append_time(batch, now_ms)


def is_kept_copy(header: BatchHeader) -> bool:
    """Has `stamp_kept` marked this batch?"""
    return header.base_timestamp == 0 and header.append_time


def stamp_delivery(batch: bytearray, now_ms: int, producer: int, epoch: int, sequence: int) -> None:
    """Give a `delivery_batch` its time and its producer in place."""
    _TIMES_AND_PRODUCER.pack_into(
        batch, _BASE_TIMESTAMP_AT, now_ms, now_ms, producer, epoch, sequence
    )
    write_crc(batch)


def check_times(
    data: bytes, count: int, now_ms: int, max_ms: int, name: str = "record {} of the batch"
) -> None:
    """Check the times of `count` well-formed, decompressed records. Raises
    KafkaError(INVALID_RECORD) for the first that is unreadable, or more than `max_ms` ahead. The
    error calls it `name`, with its number in place of the braces."""
    end = 0
    for number in range(count):
        _, at, end = _frame(data, end)
        try:
            due = _due_ms(data, at, now_ms)
        except ValueError as error:
            raise invalid(f"{name.format(number)}: {error}") from None
        if due > now_ms + max_ms:
            raise invalid(
                f"{name.format(number)} is due at {iso(due)}, and delay.max.ms={max_ms} "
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
        default_ms, served_ms = max(now_ms, header.base_timestamp), _NO_TIME
        if header.append_time and header.base_timestamp < now_ms:
            default_ms, served_ms = 2 * now_ms - header.base_timestamp, now_ms
        origin = _ORIGIN.pack(header.codec, base)
        end, size, last_delta = self.position, len(data), header.last_offset_delta
        while most and end < size:
            delta, at, end = _frame(data, end)
            if not at < end <= size or not 0 <= delta <= last_delta:
                raise invalid("a record's length or offset is invalid")
            if base + delta >= low:
                try:
                    due = _due_ms(data, at, now_ms, served_ms, is_stored=True)
                except ValueError:
                    due = _NO_TIME
                due = default_ms if due == _NO_TIME else due
                entries.append((due, base + delta, origin + data[at:end]))
                most -= 1
        self.position = end


def record_of(offset: int, timestamp_ms: int, body: bytes) -> Record:
    """A decoded body. Raises KafkaError(INVALID_RECORD) if it is malformed."""
    data = bytearray()
    _write_record(data, 0, body)
    return decode_record(data, 0, offset, timestamp_ms, "replace")[0]


def delivery_batch(
    bodies: Sequence[Buffer], now_ms: int, codec: Codec = Codec.NONE, level: int | None = None
) -> bytearray:
    """A batch of one or more records, without a producer."""
    data = bytearray()
    for number, body in enumerate(bodies):
        _write_record(data, number, body)
    count = len(bodies)
    header = BatchHeader(
        0, 0, -1, MAGIC, 0, int(codec), count - 1, now_ms, now_ms, -1, -1, -1, count
    )
    return encode_batch(header, data, level)


def _write_record(data: bytearray, number: int, body: Buffer) -> None:
    start = bytearray(2)  # The attributes and the timestamp's delta are zero.
    write_varint(start, number)
    write_varint(data, len(start) + len(body))
    data += start
    data += body


def _due_ms(
    data: bytes, at: int, now_ms: int, served_ms: int = _NO_TIME, is_stored: bool = False
) -> int:
    """`times.due_ms` of the body at `at`, which decodes no other header. As in `records.scan`, the
    usual lengths are read without a call; their lowest bit is the sign. A `deliver-at` up to
    `served_ms` counts as none."""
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
    due = at_ms(time, is_stored) if has_time else _NO_TIME
    if due <= served_ms:
        due = _NO_TIME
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
