"""Parses the header of a version 2 record batch, and splits a request's record data into batches.

The layout (KIP-98) is big-endian:

    byte  field
     0    base offset
     8    length of all that follows this field
    12    leader epoch
    16    magic
    17    CRC32C of everything from byte 21 on
    21    attributes
    23    last offset delta
    27    base timestamp
    35    maximum timestamp
    43    producer id
    51    producer epoch
    53    base sequence
    57    number of records
    61    the records
"""

import struct
from typing import NamedTuple

from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.types import Buffer

HEADER_BYTES = 61
LENGTH_PREFIX_BYTES = 12
"""The base offset and the length field take this many bytes, which a batch's length does not
include."""
LEADER_EPOCH_AT = 12
MAGIC_AT = 16
CRC_AT = 17
ATTRIBUTES_AT = 21
"""The CRC covers everything from this byte on, so the fields before it can be changed without
recomputing it."""
MAX_TIMESTAMP_AT = 35
MAGIC = 2
NO_TIMESTAMP = -1

CODEC_MASK = 0x07
APPEND_TIME = 0x08
TRANSACTIONAL = 0x10
CONTROL = 0x20
DELETE_HORIZON = 0x40
KNOWN_ATTRIBUTES = 0x7F

_HEAD = struct.Struct(">qiibIhiqqqhii").unpack_from
_LENGTH = struct.Struct(">8xI").unpack_from


class BatchHeader(NamedTuple):
    """The fields of a record batch's header, as they are on the wire."""

    base_offset: int
    length: int
    """The number of bytes after the length field. The whole batch has 12 more."""
    leader_epoch: int
    magic: int
    crc: int
    attributes: int
    last_offset_delta: int
    base_timestamp: int
    max_timestamp: int
    producer_id: int
    producer_epoch: int
    base_sequence: int
    records_count: int

    @property
    def size(self) -> int:
        """Return the size of the whole batch in bytes, including its header."""
        return self.length + LENGTH_PREFIX_BYTES

    @property
    def span(self) -> int:
        """Return the number of offsets that the batch covers. After compaction, that can exceed its
        number of records."""
        return self.last_offset_delta + 1

    @property
    def last_offset(self) -> int:
        """Return the last offset that the batch covers."""
        return self.base_offset + self.last_offset_delta

    @property
    def next_offset(self) -> int:
        """Return the first offset after the batch."""
        return self.base_offset + self.last_offset_delta + 1

    @property
    def last_sequence(self) -> int:
        """Return the producer's sequence number of the last record, which wraps to 0 after 2**31 -
        1. It is negative if the batch has none."""
        if self.base_sequence < 0:
            return self.base_sequence
        return (self.base_sequence + self.last_offset_delta) & 0x7FFF_FFFF

    @property
    def codec(self) -> int:
        """Return the number of the batch's compression codec (`compression.Codec`)."""
        return self.attributes & CODEC_MASK

    @property
    def append_time(self) -> bool:
        """Return whether the batch has LogAppendTime, so that `max_timestamp` is the broker's time
        and applies to all records."""
        return bool(self.attributes & APPEND_TIME)

    @property
    def transactional(self) -> bool:
        """Return whether the batch is part of a transaction."""
        return bool(self.attributes & TRANSACTIONAL)

    @property
    def control(self) -> bool:
        """Return whether the batch holds a control record, such as a transaction marker, rather
        than data."""
        return bool(self.attributes & CONTROL)


def parse_header(buffer: Buffer, position: int = 0) -> BatchHeader:
    """Parse the 61 bytes of a batch header at `position`. Raises KafkaError(CORRUPT_MESSAGE) if
    there are fewer."""
    try:
        return tuple.__new__(BatchHeader, _HEAD(buffer, position))
    except struct.error:
        raise _too_short(len(buffer) - position) from None


def split_batches(records: Buffer) -> list[tuple[BatchHeader, memoryview]]:
    """Split record data into batches, without copying; they must fill it exactly.

    Raises KafkaError: UNSUPPORTED_FOR_MESSAGE_FORMAT for message sets of magic 0 and 1,
    CORRUPT_MESSAGE when a length is wrong or bytes are left over.
    """
    view = memoryview(records)
    end = len(view)
    position = 0
    batches = []
    while position < end:
        if end - position <= MAGIC_AT:
            raise _too_short(end - position)
        check_magic(view[position + MAGIC_AT])
        header = parse_header(view, position)
        stop = position + header.length + LENGTH_PREFIX_BYTES
        if stop > end or header.length < HEADER_BYTES - LENGTH_PREFIX_BYTES:
            raise KafkaError(
                ErrorCode.CORRUPT_MESSAGE,
                f"batch length {header.length} at byte {position} of {end} is invalid",
            )
        batches.append((header, view[position:stop]))
        position = stop
    return batches


def whole(records: Buffer) -> memoryview:
    """Return the complete batches, without the partial one that may end a Kafka fetch response."""
    view, at = memoryview(records), 0
    end = len(view)
    while at + LENGTH_PREFIX_BYTES <= end:
        stop: int = at + LENGTH_PREFIX_BYTES + _LENGTH(view, at)[0]
        if stop > end:
            break
        at = stop
    return view[:at]


def end_of(batches: Buffer) -> int:
    """Return the offset after the last batch in a buffer of one or more valid batches."""
    position, end = 0, len(batches)
    while True:
        header = parse_header(batches, position)
        position += header.size
        if position >= end:
            return header.next_offset


def check_magic(magic: int) -> None:
    """Raise KafkaError unless the format is version 2."""
    if magic in (0, 1):
        raise KafkaError(
            ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT,
            f"magic {magic}: message sets from before Kafka 0.11 are not accepted; use format v2",
        )
    if magic != MAGIC:
        raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"magic {magic} is unknown")


def _too_short(size: int) -> KafkaError:
    return KafkaError(
        ErrorCode.CORRUPT_MESSAGE, f"{max(size, 0)} bytes are too few for a batch header"
    )


def plausible(header: BatchHeader) -> bool:
    """Return whether a header could belong to a real batch, judging only by its magic, length and
    offsets."""
    return (
        header.magic == MAGIC
        and header.length >= HEADER_BYTES - LENGTH_PREFIX_BYTES
        and header.last_offset_delta >= 0
        and header.base_offset >= 0
    )
