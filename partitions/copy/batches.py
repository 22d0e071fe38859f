"""Picks the batches of a range of offsets out of a fetch's response, or out of an object."""

from __future__ import annotations

from collections.abc import Sequence

from crc32c import crc32c

from partitions.copy.model import Chunk
from partitions.errors import ErrorCode, KafkaError
from partitions.records import (
    HEADER_BYTES,
    crc_matches,
    with_visibility,
)
from partitions.records.header import LENGTH_PREFIX_BYTES
from partitions.records.imported import cut_batch
from raftlog.types import Buffer


def whole(records: Buffer) -> memoryview:
    """Without the beginning of a further batch, with which Kafka fills up a response."""
    view, at = memoryview(records), 0
    while at + LENGTH_PREFIX_BYTES <= len(view):
        size = LENGTH_PREFIX_BYTES + int.from_bytes(view[at + 8 : at + LENGTH_PREFIX_BYTES])
        if at + size > len(view):
            break
        at += size
    return view[:at]


def chunk_of(
    records: Buffer, start: int, end: int, aborted: Sequence[tuple[int, int]] = (), epoch: int = -1
) -> Chunk:
    """What consumers see of these batches, from `start` to at most before `end`. `aborted` is as in
    `with_visibility`, and `epoch` is that before `start`. Raises KafkaError."""
    kept: list[Buffer] = []
    times: list[int] = []
    at, is_compacted = start, False
    for header, batch, is_visible in with_visibility(records, aborted):
        after = header.next_offset
        if after <= start:
            continue
        if not crc_matches(batch, header) or (at > start and header.base_offset < at):
            text = f"the batch at offset {header.base_offset} is damaged"
            raise KafkaError(ErrorCode.CORRUPT_MESSAGE, text)
        is_compacted |= header.base_offset > at or header.records_count < header.span
        if header.base_offset >= end:
            at = end
            break
        if is_visible and header.records_count:
            is_inside = start <= header.base_offset and after <= end
            if part := batch if is_inside else cut_batch(header, batch, start, end):
                kept.append(part)
                times.append(header.max_timestamp)
        at, epoch = min(after, end), header.leader_epoch
        if at == end:
            break
    extremes = (min(times), max(times)) if times else (-1, -1)
    return Chunk(start, at, b"".join(kept), epoch, is_compacted, extremes)


def fingerprint(batch: Buffer) -> int:
    """A checksum of a batch's records, which is the same in the source and in a target."""
    return int(crc32c(memoryview(batch)[HEADER_BYTES:]))
