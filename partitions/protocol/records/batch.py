"""Builds record batches from records, and decodes the records of a batch.

This serves internal topics, timestamp lookups and tests. Produce and Fetch do not use it, because
they do not decode records into objects.
"""

import struct
from collections.abc import Iterable, Iterator

from partitions.protocol.records.compression import (
    DECOMPRESSED_BYTES_MAX,
    Codec,
    compress,
    decompress,
)
from partitions.protocol.records.header import (
    CONTROL,
    HEADER_BYTES,
    LENGTH_PREFIX_BYTES,
    MAGIC,
    TRANSACTIONAL,
    BatchHeader,
    parse_header,
)
from partitions.protocol.records.record import (
    Record,
    decode_record,
    encode_record,
    invalid,
    read_varint,
)
from partitions.protocol.records.validation import write_crc
from raftlog.types import Buffer

_PUT_HEAD = struct.Struct(">qiibIhiqqqhii").pack_into


def build_batch(
    records: Iterable[Record],
    *,
    base_timestamp: int,
    codec: Codec = Codec.NONE,
    producer_id: int = -1,
    producer_epoch: int = -1,
    base_sequence: int = -1,
    transactional: bool = False,
    control: bool = False,
    base_offset: int = 0,
    leader_epoch: int = -1,
    last_offset_delta: int | None = None,
) -> bytearray:
    """Build a complete batch from records, including its CRC.

    `base_timestamp` is in milliseconds since 1970. `last_offset_delta` is for compaction, which
    keeps a batch's offsets when its last records are removed. Raises ValueError if there are
    neither records nor `last_offset_delta`.
    """
    data = bytearray()
    count, last_delta, max_timestamp = 0, -1, base_timestamp
    for count, record in enumerate(records, 1):
        last_delta = count - 1 if record.offset < 0 else record.offset - base_offset
        timestamp = base_timestamp if record.timestamp < 0 else record.timestamp
        max_timestamp = max(max_timestamp, timestamp) if count > 1 else timestamp
        encode_record(data, record, last_delta, timestamp - base_timestamp)
    if last_offset_delta is None:
        if not count:
            raise ValueError("a batch needs at least one record")
        last_offset_delta = last_delta
    attributes = codec | (TRANSACTIONAL if transactional else 0) | (CONTROL if control else 0)
    header = BatchHeader(
        base_offset, 0, leader_epoch, MAGIC, 0, attributes, last_offset_delta, base_timestamp,
        max_timestamp, producer_id, producer_epoch, base_sequence, count,
    )  # fmt: skip
    return encode_batch(header, data)


def encode_batch(header: BatchHeader, records: Buffer, level: int | None = None) -> bytearray:
    """Build a batch from a header and already encoded records. It compresses the records, and
    computes the length and the CRC."""
    batch = bytearray(HEADER_BYTES)
    batch += compress(Codec(header.codec), records, level) if header.codec else records
    _PUT_HEAD(batch, 0, header.base_offset, len(batch) - LENGTH_PREFIX_BYTES, *header[2:])
    write_crc(batch)
    return batch


def find_record(
    batch: Buffer, header: BatchHeader, timestamp_ms: int, low: int
) -> tuple[int, int] | None:
    """Return (timestamp, offset) of the first record whose offset is at least `low` and whose
    timestamp is at least `timestamp_ms`, or None.

    Keys and values are not decoded. Raises the same errors as `iter_records`.
    """
    data = decompress(header.codec, memoryview(batch)[HEADER_BYTES : header.size])
    wanted = 0 if header.append_time else timestamp_ms - header.base_timestamp
    at = 0
    try:
        for _ in range(header.records_count):
            size, at = read_varint(data, at)
            after, position = read_varint(data, at + 1)
            if header.append_time or after >= wanted:
                offset = header.base_offset + read_varint(data, position)[0]
                if offset >= low:
                    exact = header.base_timestamp + after
                    return header.max_timestamp if header.append_time else exact, offset
            if size < 0:
                raise invalid("the batch has a record with a negative length")
            at += size
    except IndexError:
        raise invalid(f"fewer records than the count {header.records_count}") from None
    return None


def iter_records(
    batch: Buffer, *, max_bytes: int = DECOMPRESSED_BYTES_MAX, errors: str = "strict"
) -> Iterator[Record]:
    """Yield the batch's records in order, decompressing at most `max_bytes`.

    `errors` says how to treat header names that are not UTF-8, as in `bytes.decode`. The batch's
    header and CRC must already be validated. Raises KafkaError: CORRUPT_MESSAGE, INVALID_RECORD,
    MESSAGE_TOO_LARGE or UNSUPPORTED_COMPRESSION_TYPE.
    """
    header = parse_header(batch)
    data = memoryview(batch)[HEADER_BYTES : header.size]
    body = decompress(header.codec, data, max_bytes)
    position, previous = 0, header.base_offset - 1
    for _ in range(header.records_count):
        try:
            record, position = decode_record(
                body, position, header.base_offset, header.base_timestamp, errors
            )
        except IndexError:
            raise invalid(f"fewer records than the count {header.records_count}") from None
        if not previous < record.offset <= header.last_offset:
            raise invalid(
                f"record offset {record.offset} follows {previous}"
                f" in a batch that ends at {header.last_offset}"
            )
        previous = record.offset
        yield record._replace(timestamp=header.max_timestamp) if header.append_time else record
    if position != len(body):
        raise invalid(f"{len(body) - position} bytes follow the {header.records_count} records")
