"""Decodes fetched batches into lists of offsets, keys, values and so on, for the commands.

The decoder is one inlined loop, because in plain Python a function call costs as much as a record.
Most varints take one or two bytes, and their lowest bit is the sign (zigzag).
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records.compression import DECOMPRESSED_BYTES_MAX, decompress
from partitions.protocol.records.header import APPEND_TIME, CODEC_MASK, HEADER_BYTES, BatchHeader
from partitions.protocol.records.record import Record, invalid, read_varint
from partitions.protocol.records.validation import crc_matches

Headers = tuple[tuple[str, bytes | None], ...]
"""In a name, bytes that are not UTF-8 are surrogate escapes."""

ALL_TIMES: Final = range(-(2**63), 2**63)
STEP_RECORDS: Final = 2048
STEP_BYTES: Final = 256 * 1024
_NULL: Final = 1
"""The zigzag encoding of -1, the length of a null key or value."""
_UNFILLED: Final = "a record's content does not fill its length"


class NeededFields(NamedTuple):
    """Says which fields to decode besides offsets and values. The others are -1, null or empty."""

    timestamps: bool = True
    keys: bool = True
    headers: bool = True

    def union(self, other: NeededFields) -> NeededFields:
        """Return the fields that either needs."""
        return NeededFields(
            self.timestamps or other.timestamps,
            self.keys or other.keys,
            self.headers or other.headers,
        )


ALL_FIELDS: Final = NeededFields()


class PartitionRecords:
    """Records of one partition in the order of their offsets, as one list for each field."""

    def __init__(self, topic: str, partition: int) -> None:
        self.topic = topic
        self.partition = partition
        self.offsets: list[int] = []
        self.timestamps: list[int] = []
        self.keys: list[bytes | None] = []
        self.values: list[bytes | None] = []
        self.headers: list[Headers] = []
        self.size = 0
        """The decompressed bytes from which `unpacked` has taken these records, or more."""

    def __len__(self) -> int:
        return len(self.offsets)

    def append(self, record: Record) -> None:
        """Add a record whose offset is above the others."""
        self.offsets.append(record.offset)
        self.timestamps.append(record.timestamp)
        self.keys.append(record.key)
        self.values.append(record.value)
        self.headers.append(record.headers)

    def record(self, row: int) -> Record:
        """Return the record with this index."""
        return Record(
            self.offsets[row],
            self.timestamps[row],
            self.keys[row],
            self.values[row],
            self.headers[row],
        )

    def select(self, rows: list[int]) -> PartitionRecords:
        """Return the records with these rising indexes."""
        if len(rows) == len(self.offsets):
            return self
        some = PartitionRecords(self.topic, self.partition)
        some.offsets = [self.offsets[row] for row in rows]
        some.timestamps = [self.timestamps[row] for row in rows]
        some.keys = [self.keys[row] for row in rows]
        some.values = [self.values[row] for row in rows]
        some.headers = [self.headers[row] for row in rows]
        some.size = self.size
        return some

    def cut(self, start: int, stop: int) -> PartitionRecords:
        """Return the records from the index `start` on, and before `stop`."""
        if start == 0 and stop >= len(self.offsets):
            return self
        some = PartitionRecords(self.topic, self.partition)
        some.offsets = self.offsets[start:stop]
        some.timestamps = self.timestamps[start:stop]
        some.keys = self.keys[start:stop]
        some.values = self.values[start:stop]
        some.headers = self.headers[start:stop]
        some.size = self.size
        return some

    def within(self, offsets: range, times: range) -> PartitionRecords:
        """Return the records that have these offsets and timestamps."""
        own = self.offsets
        some = self.cut(bisect_left(own, offsets.start), bisect_left(own, offsets.stop))
        if times == ALL_TIMES:
            return some
        return some.select([row for row, time in enumerate(some.timestamps) if time in times])

    def _decode(  # noqa: C901 - calls would double its time
        self, data: bytes, end: int, header: BatchHeader, first: int, needed: NeededFields
    ) -> int:
        """Add a step's records, from the index `first` and the position `end` of a batch's `data`
        on. Return the position after them. If this raises, it has added nothing."""
        count = min(header.records_count - first, STEP_RECORDS)
        base_offset, base_ms = header.base_offset, header.base_timestamp
        needs_times, needs_keys, needs_headers = needed
        has_gaps = header.records_count != header.last_offset_delta + 1
        same_ms = header.max_timestamp if header.attributes & APPEND_TIME else -1
        reads_times = needs_times and not header.attributes & APPEND_TIME
        null: bytes | None = None
        no_headers: Headers = ()
        offsets: list[int] = []
        timestamps = [same_ms] * count
        keys = [null] * count
        values = [null] * count
        headers = [no_headers] * count
        for row in range(count):
            size = data[end]
            if size < 0x80:
                at = end + 2
            elif data[end + 1] < 0x80:
                size += (data[end + 1] - 1) * 0x80
                at = end + 3
            else:
                size, at = _long(data, end)
                at += 1
            end = at - 1 + (size >> 1)
            if reads_times:
                delta = data[at]
                if delta > 0x7F:
                    delta = _long(data, at)[0]
                timestamps[row] = base_ms + (~(delta >> 1) if delta & 1 else delta >> 1)
            while data[at] > 0x7F:  # the timestamp
                at += 1
            at += 1
            if has_gaps:
                offsets.append(base_offset + read_varint(data, at)[0])
            while data[at] > 0x7F:  # the offset
                at += 1
            length = data[at + 1]
            at += 2
            if length != _NULL:
                if length & 0x81:
                    length, at = _length(data, at - 1)
                stop = at + (length >> 1)
                if needs_keys:
                    keys[row] = data[at:stop]
                at = stop
            length = data[at]
            at += 1
            if length != _NULL:
                if length & 0x81:
                    if length & 1 or data[at] > 0x7F:
                        length, at = _length(data, at - 1)
                    else:
                        length += (data[at] - 1) * 0x80
                        at += 1
                stop = at + (length >> 1)
                values[row] = data[at:stop]
                at = stop
            if at + 1 != end:
                if at >= end:
                    raise invalid(_UNFILLED)
                if needs_headers:
                    headers[row] = _headers(data, at, end)
        if end > len(data) or (end < len(data) and first + count == header.records_count):
            raise invalid(f"{header.records_count} records take {end} bytes of {len(data)}")
        start = base_offset + first
        self.offsets.extend(offsets if has_gaps else range(start, start + count))
        self.timestamps.extend(timestamps)
        self.keys.extend(keys)
        self.values.extend(values)
        self.headers.extend(headers)
        return end


def unpacked(
    topic: str,
    partition: int,
    batches: Sequence[tuple[BatchHeader, memoryview, bool]],
    needed: NeededFields = ALL_FIELDS,
    max_bytes: int = DECOMPRESSED_BYTES_MAX,
    checks_crcs: bool = True,
) -> Iterator[PartitionRecords]:
    """Yield the records of the visible batches in steps, which join small batches and split large
    ones. One batch at a time is decompressed, to at most `max_bytes`.

    A batch that cannot be read raises KafkaError, after the records before it.
    """
    records = PartitionRecords(topic, partition)
    for header, batch, is_visible in batches:
        try:
            if checks_crcs and not crc_matches(batch, header):
                raise KafkaError(ErrorCode.CORRUPT_MESSAGE, "its checksum is wrong")
            if not is_visible:
                continue
            codec = header.attributes & CODEC_MASK
            data = bytes(decompress(codec, batch[HEADER_BYTES:], max_bytes))
            if header.records_count <= 0 and data:
                raise invalid(f"{len(data)} bytes follow the {header.records_count} records")
            at = 0
            for first in range(0, header.records_count, STEP_RECORDS):
                try:
                    end = records._decode(data, at, header, first, needed)
                except IndexError:
                    raise invalid(f"fewer records than the count {header.records_count}") from None
                records.size += end - at
                at = end
                if records.size >= STEP_BYTES or len(records.offsets) >= STEP_RECORDS:
                    yield records
                    records = PartitionRecords(topic, partition)
        except KafkaError as error:
            text = f"the batch at offset {header.base_offset} cannot be read: {error.message}"
            failure = KafkaError(error.code, text)
            if records.offsets:
                yield records
            raise failure from None
    if records.offsets:
        yield records


def _headers(data: bytes, at: int, end: int) -> Headers:
    count = data[at]
    at += 1
    if count & 0x81:
        count, at = _length(data, at - 1)
    found: list[tuple[str, bytes | None]] = []
    for _ in range(count >> 1):
        length = data[at]
        at += 1
        if length & 0x81:
            length, at = _length(data, at - 1)
        stop = at + (length >> 1)
        name = data[at:stop].decode("utf-8", "surrogateescape")
        length = data[stop]
        at = stop + 1
        if length == _NULL:
            found.append((name, None))
            continue
        if length & 0x81:
            length, at = _length(data, stop)
        stop = at + (length >> 1)
        found.append((name, data[at:stop]))
        at = stop
    if at != end:
        raise invalid(_UNFILLED)
    return tuple(found)


def _long(data: bytes, at: int) -> tuple[int, int]:
    """Read a varint, and return it still zigzag-encoded, with the position after it."""
    value, at = read_varint(data, at)
    return value << 1 if value >= 0 else ~(value << 1), at


def _length(data: bytes, at: int) -> tuple[int, int]:
    """Do the same for a varint that must not be negative."""
    value, at = read_varint(data, at)
    if value < 0:
        raise invalid(f"a length {value} inside a record is invalid")
    return value << 1, at
