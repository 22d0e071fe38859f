"""Adapts batches from another cluster's log, so that a restore or a mirror can store them at their
original offsets.

A log's offsets must stay contiguous, so a gap is written as batches without records. A batch loses
its producer id, which could collide with one of this cluster's, and with it its transactional flag.
Its records are neither changed nor decompressed, unless the batch has to be cut.
"""

import struct
from collections.abc import Iterator
from typing import Final

from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records.batch import build_batch, encode_batch
from partitions.protocol.records.compression import LAST_CODEC, decompress
from partitions.protocol.records.header import (
    ATTRIBUTES_AT,
    HEADER_BYTES,
    KNOWN_ATTRIBUTES,
    NO_TIMESTAMP,
    TRANSACTIONAL,
    BatchHeader,
    parse_header,
    plausible,
)
from partitions.protocol.records.record import invalid, read_varint, write_varint
from partitions.protocol.records.validation import crc_matches, write_crc
from raftlog.types import Buffer

SPAN_MAX: Final = 2**29 - 1
"""A batch that a mirror or restore imports may cover at most this many offsets.

That is a quarter of the 2**31 offsets that one log segment can span. Compaction fills up to half of
a segment's span, and needs the rest for the gap before the next segment.
"""
OFFSET_MAX: Final = 2**44
"""A mirror or restore cannot import offsets above this. A gap in the offsets is filled with empty
batches, which takes one segment file for every 2**31 offsets, until the log start offset moves past
it."""
BATCHES_MAX: Final = 1024
"""A restore or a mirror imports at most this many batches in one call (of `continuation`), which
bounds the work of that call."""
FULL_SPANS_MAX: Final = 64
"""A restore or a mirror fills gaps in the imported offsets with empty batches. One call (of
`continuation`) writes at most this many of the largest kind, which span SPAN_MAX offsets. The limit
bounds the work, because every fourth such batch begins a new segment file."""
BATCH_BYTES_MAX: Final = 64 * 1024 * 1024
"""An imported batch may be as large as the highest allowed `max.message.bytes`."""

_PRODUCER_AT: Final = 43
_NO_PRODUCER: Final = struct.pack(">qhi", -1, -1, -1)


def continuation(log_end: int, offset: int, end: int, batches: Buffer) -> list[bytearray]:
    """Return the batches to append to a log that ends at `log_end`, given that the offsets from
    `offset` to `end` - 1 hold exactly `batches`.

    Gaps are filled with empty batches, and batches that the log already has are skipped, so
    repeating an import changes nothing. For example, with `log_end` 10, `end` 20 and batches at 5-9
    and 14-17, the result is an empty batch for 10-13, the batch at 14-17, and an empty batch for
    18-19.

    The result stops before `end` when a limit on the work is reached, or at a batch that straddles
    `log_end`. Raises KafkaError.
    """
    if not 0 <= offset <= end <= OFFSET_MAX:
        text = f"offset {offset} and end {end} must be in this order, from 0 to {OFFSET_MAX}"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    if offset > log_end:
        text = f"the log ends at {log_end}, so the offsets up to {offset} would be missing"
        raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE, text)
    found: list[bytearray] = []
    full_spans = 0
    for base, after, batch in _parts(offset, end, memoryview(batches)):
        while log_end < base:
            span = min(base - log_end, SPAN_MAX)
            found.append(build_batch([], base_timestamp=NO_TIMESTAMP, last_offset_delta=span - 1))
            log_end += span
            full_spans += span == SPAN_MAX
            if full_spans == FULL_SPANS_MAX:
                return found
        if batch is not None and after > log_end:
            if base < log_end:
                break
            found.append(_without_producer(batch))
            log_end = after
    return found


def _parts(offset: int, end: int, data: memoryview) -> Iterator[tuple[int, int, memoryview | None]]:
    """Validate the imported batches in `data`, up to BATCHES_MAX of them, and yield (base offset,
    next offset, bytes) for each that has records.

    The last item is always (offset, offset, None), with the offset up to which the input was
    processed.
    """
    position = 0
    for _ in range(BATCHES_MAX):
        if position == len(data):
            break
        header = parse_header(data, position)
        batch = data[position : position + max(0, header.size)]
        _check(header, batch, offset, end)
        offset, position = header.next_offset, position + header.size
        if header.records_count:
            yield header.base_offset, offset, batch
    reached = end if position == len(data) else offset
    yield reached, reached, None


def _check(header: BatchHeader, batch: memoryview, low: int, end: int) -> None:
    code, fault = ErrorCode.INVALID_RECORD, ""
    if not plausible(header) or len(batch) != header.size or not crc_matches(batch, header):
        code, fault = ErrorCode.CORRUPT_MESSAGE, "is damaged, or not in format version 2"
    elif header.size > BATCH_BYTES_MAX:
        code, fault = ErrorCode.MESSAGE_TOO_LARGE, f"has more than {BATCH_BYTES_MAX} bytes"
    elif header.base_offset < low or header.next_offset > end:
        fault = f"is not within the offsets {low} to {end - 1}"
    elif header.control:
        fault = "is a transaction's marker: leave out markers, and the batches that they abort"
    elif header.attributes & ~KNOWN_ATTRIBUTES or header.codec > LAST_CODEC:
        fault = f"has the unknown attributes {header.attributes:#x}"
    elif not 0 <= header.records_count <= header.span <= SPAN_MAX:
        fault = f"has {header.records_count} records in {header.span} offsets"
    if fault:
        raise KafkaError(code, f"the batch at offset {header.base_offset} {fault}")


def _without_producer(batch: memoryview) -> bytearray:
    own = bytearray(batch)
    own[ATTRIBUTES_AT + 1] &= ~TRANSACTIONAL
    own[_PRODUCER_AT : _PRODUCER_AT + len(_NO_PRODUCER)] = _NO_PRODUCER
    write_crc(own)
    return own


def rest_of_batch(batch: Buffer, offset: int) -> bytearray:
    """Validate a batch, and return its part from `offset` on, for a log that ends inside the batch.
    Raises KafkaError."""
    header = parse_header(batch)
    _check(header, memoryview(batch), 0, OFFSET_MAX)
    return cut_batch(header, batch, offset, header.next_offset)


def cut_batch(header: BatchHeader, batch: Buffer, start: int, end: int) -> bytearray:
    """Return a batch with only the records from offset `start` up to `end`, or empty bytes if there
    are none. Raises KafkaError.

    This is the only step of an import that recompresses. It is needed because a trimmed log may
    begin inside a batch, and a restore to a point in time may end inside one.
    """
    data = decompress(header.codec, memoryview(batch)[HEADER_BYTES:])
    base, last = max(start, header.base_offset), min(end - 1, header.last_offset)
    kept, times, at = bytearray(), [], 0
    try:
        for _ in range(header.records_count):
            size, begin = read_varint(data, at)
            time, middle = read_varint(data, begin + 1)
            delta, rest = read_varint(data, middle)
            if (at := begin + size) < rest or at > len(data):
                raise IndexError
            if base <= header.base_offset + delta <= last:
                record = bytearray(data[begin:middle])
                write_varint(record, header.base_offset + delta - base)
                record += data[rest:at]
                write_varint(kept, len(record))
                kept += record
                times.append(header.base_timestamp + time)
    except IndexError:
        raise invalid(f"the batch at offset {header.base_offset} is malformed") from None
    if not times:
        return bytearray()
    cut = header._replace(
        base_offset=base,
        last_offset_delta=last - base,
        records_count=len(times),
        max_timestamp=header.max_timestamp if header.append_time else min(max(times), 2**63 - 1),
    )
    return encode_batch(cut, kept)
