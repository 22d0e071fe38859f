"""Stamps the batches of a delay topic, reads their due times, and builds the target's batches.

The leader writes two times into a batch's header, so that due times follow from the stored bytes
alone, whatever the topic's settings are later. The maximum timestamp is the leader's clock
(LogAppendTime), from which `deliver-after` counts. Clients ignore the base timestamp of such a
batch, so it is free to store the topic's default delay:

    base timestamp   meaning
    clock + default  the usual case
    clock - default  a broker has delivered the batch here from another delay topic (feature
                     level 9); a `deliver-at` in the past was served there, and is ignored
    0                the batch is the copy of a kept record (see `moving`)

A record's *body* is its key, value and headers as they are encoded in a batch. Delivery copies the
body unchanged.
"""

from collections.abc import Sequence
from struct import Struct
from typing import Final

from metadata.input.dates import iso
from partitions.broker.delays.times import DELIVER_AFTER, DELIVER_AT, after_ms, at_ms
from partitions.protocol.records.batch import encode_batch
from partitions.protocol.records.compression import Codec
from partitions.protocol.records.header import MAGIC, BatchHeader
from partitions.protocol.records.record import (
    Record,
    decode_record,
    invalid,
    read_varint,
    write_varint,
)
from partitions.protocol.records.validation import set_append_time, write_crc
from raftlog.types import Buffer

Entry = tuple[int, int, bytes]
"""An entry of a delay topic's index is a record's due time in ms, its offset, and its bytes. The
bytes are the codec and base offset of its original batch, followed by its encoded key, value and
headers."""
ORIGIN_BYTES: Final = 9
"""In a delay topic's index, each record is preceded by this many bytes, which describe the batch in
which it was produced: its compression codec (1 byte) and its base offset (8 bytes)."""

_BASE_TIMESTAMP_AT: Final = 27
_TIME: Final = Struct(">q")
_ORIGIN: Final = Struct(">Bq")
_TIMES_AND_PRODUCER: Final = Struct(">qqqhi")
_AT: Final = DELIVER_AT.encode()
_AFTER: Final = DELIVER_AFTER.encode()
_NO_TIME: Final = -1
_NULL: Final = 1
"""The zigzag varint of -1, the length of a null key."""


def stamp_times(
    batch: bytearray | memoryview, now_ms: int, default_ms: int, past_is_served: bool = False
) -> None:
    """Write the leader's clock, the default delay and a new CRC into a batch's header, in place.

    With `past_is_served`, the batch comes from another delay topic, and a `deliver-at` header that
    is not in the future is ignored.
    """
    base = now_ms - default_ms if past_is_served and default_ms < now_ms else now_ms + default_ms
    _TIME.pack_into(batch, _BASE_TIMESTAMP_AT, base)
    set_append_time(batch, now_ms)


def stamp_kept(batch: bytearray, now_ms: int) -> None:
    """Mark a batch, in place, as holding a delayed record that its target topic has refused, and
    that is appended again to the delay topic to outlive retention. A batch with this mark is not
    scheduled for delivery."""
    _TIME.pack_into(batch, _BASE_TIMESTAMP_AT, 0)
    set_append_time(batch, now_ms)


def is_kept_copy(header: BatchHeader) -> bool:
    """Return whether a batch of a delay topic only preserves a record that the target topic has
    refused. Such a record is appended again to outlive retention, and is not scheduled for
    delivery."""
    return header.base_timestamp == 0 and header.append_time


def stamp_delivery(batch: bytearray, now_ms: int, producer: int, epoch: int, sequence: int) -> None:
    """Write the timestamps, the producer fields and a new CRC into a `delivery_batch`, in place."""
    _TIMES_AND_PRODUCER.pack_into(
        batch, _BASE_TIMESTAMP_AT, now_ms, now_ms, producer, epoch, sequence
    )
    write_crc(batch)


def check_times(
    data: bytes, count: int, now_ms: int, max_ms: int, name: str = "record {} of the batch"
) -> None:
    """Validate the due times of `count` well-formed, decompressed records.

    Raise KafkaError(INVALID_RECORD) for the first record whose time cannot be parsed, or is more
    than `max_ms` ahead. The message refers to the record as `name`, with its number in the braces.
    """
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
    """Reads index entries (due time, offset, body) from one stored batch, a few at a time."""

    def __init__(self, header: BatchHeader, data: bytes) -> None:
        """Prepare to read the due times and records of one batch of a delay topic. `data` holds the
        batch's records, already decompressed."""
        self.header = header
        self.data = data
        self.position = 0

    def read(self, low: int, most: int, entries: list[Entry]) -> None:
        """Append to `entries` at most `most` further records whose offsets are at least `low`.

        A record whose due time cannot be parsed gets the default delay; Produce refuses such
        records. Malformed records raise KafkaError or IndexError.
        """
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
    """Decode an encoded key, value and headers into a Record.

    Raise KafkaError(INVALID_RECORD) if the body is malformed.
    """
    data = bytearray()
    _write_record(data, 0, body)
    return decode_record(data, 0, offset, timestamp_ms, "replace")[0]


def delivery_batch(
    bodies: Sequence[Buffer], now_ms: int, codec: Codec = Codec.NONE, level: int | None = None
) -> bytearray:
    """Build a batch from one or more encoded record bodies, with no producer id or sequence."""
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
    """Return when a delayed record is to be delivered according to its headers, or -1 if they do
    not say. The record's key starts at position `at` of `data`.

    This is a fast version of `times.due_ms` that parses only the headers `deliver-at` and
    `deliver-after`. A `deliver-at` time up to `served_ms` is ignored.
    """
    # Skip the key and the value. As in `records.scan`, short lengths are read without a call: in a
    # zigzag varint, bit 0x80 means that more bytes follow, and bit 0x01 is the sign.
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
    """Return the offset delta of the record at `start`, and where its body starts and ends."""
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
