"""Extracts the committed batches of an offset range from a fetch response or a backup's segment."""

from collections.abc import Sequence
from typing import Final

from crc32c import crc32c

from partitions.clients.copy.model import (
    CommitMarker,
    CopyChunk,
    CopyFaultCause,
    CopyFaultKind,
    TransactionPart,
)
from partitions.clients.kafka import Client, ClientError, TopicPartition, offsets, results
from partitions.clients.kafka.records import aborted_in, fetch
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import (
    HEADER_BYTES,
    BatchHeader,
    ControlType,
    crc_matches,
    parse_end_txn_marker,
    parse_header,
    whole,
    with_visibility,
)
from partitions.protocol.records.control import transaction_number
from partitions.protocol.records.header import MAX_TIMESTAMP_AT
from partitions.protocol.records.imported import cut_batch
from raftlog.types import Buffer

_TIMESTAMPS: Final = slice(MAX_TIMESTAMP_AT - 8, MAX_TIMESTAMP_AT + 8)


def chunk_of(
    records: Buffer, start: int, end: int, aborted: Sequence[tuple[int, int]] = (), epoch: int = -1
) -> CopyChunk:
    """Return the batches that a `read_committed` consumer sees from offset `start` up to, but
    excluding, `end`.

    The chunk ends earlier if `records` do. `aborted` lists aborted transactions as (first offset,
    producer id), and `epoch` is the leader epoch before `start`. Raises KafkaError for a damaged
    batch.
    """
    kept: list[Buffer] = []
    times: list[int] = []
    parts = _Parts()
    at, is_compacted, last = start, False, None
    for header, batch, is_visible in with_visibility(records, aborted):
        after = header.next_offset
        if after <= start:
            continue
        if not crc_matches(batch, header) or (at > start and header.base_offset < at):
            text = f"the batch at offset {header.base_offset} is damaged"
            raise KafkaError(ErrorCode.CORRUPT_MESSAGE, text)
        is_compacted |= header.base_offset > at or header.records_count < header.span
        if header.base_offset >= end:
            # Compaction has removed the batch before `end`, so its epoch is unknown too.
            at, epoch, last = end, -1, None
            break
        if is_visible and header.records_count:
            is_inside = start <= header.base_offset and after <= end
            if part := batch if is_inside else cut_batch(header, batch, start, end):
                kept.append(part)
                times.append(header.max_timestamp)
                if header.transactional:
                    parts.add_records(header, max(start, header.base_offset), min(after, end))
        elif header.control and (marker := commit_marker(header, batch)):
            parts.add_marker(header.producer_id, marker)
        at, epoch, last = min(after, end), header.leader_epoch, batch
        if at == end:
            break
    extremes = (min(times), max(times)) if times else (-1, -1)
    last_batch = None if last is None else last_batch_of(last, at)
    batches = b"".join(kept)
    return CopyChunk(start, at, batches, epoch, is_compacted, extremes, last_batch, parts.all())


def commit_marker(header: BatchHeader, batch: Buffer) -> CommitMarker | None:
    """Return what a control batch says, if it commits a transaction. Raises KafkaError."""
    marker = parse_end_txn_marker(batch)
    if marker is None or marker.type is not ControlType.COMMIT or header.producer_id < 0:
        return None
    number = transaction_number(header)
    return CommitMarker(header.base_offset, header.producer_epoch, number, header.max_timestamp)


class _Parts:
    """Collects the committed transactions in consecutive batches."""

    def __init__(self) -> None:
        self._marked: list[TransactionPart] = []
        self._unmarked: dict[int, tuple[int, int, int, int]] = {}
        """The epoch, start, end and first timestamp of each producer's latest records."""

    def add_records(self, header: BatchHeader, start: int, end: int) -> None:
        first = header.producer_epoch, start, end, header.max_timestamp
        epoch, start, _, start_ms = self._unmarked.get(header.producer_id, first)
        self._unmarked[header.producer_id] = epoch, start, end, start_ms

    def add_marker(self, producer: int, marker: CommitMarker) -> None:
        records = self._unmarked.pop(producer, None) or (-1, marker.offset, marker.offset, -1)
        self._marked.append(TransactionPart(producer, *records, marker))

    def all(self) -> Sequence[TransactionPart]:
        unmarked = [TransactionPart(producer, *own) for producer, own in self._unmarked.items()]
        return (*self._marked, *unmarked)


def fetched_chunk(
    part: wire.fetch.PartitionData, start: int, end: int, epoch: int = -1
) -> CopyChunk:
    """Extract the committed batches from offset `start` up to `end` from one partition's part of a
    `read_committed` fetch response. Raises KafkaError."""
    return chunk_of(whole(part.records or b""), start, end, aborted_in(part), epoch)


async def read_chunk(
    client: Client, partition: TopicPartition, start: int, end: int
) -> CopyChunk | CopyFaultCause:
    """Fetch once, as a `Read` does. Raises ClientError and KafkaError."""
    try:
        part = await fetch(client, partition, start, committed=True)
    except ClientError as error:
        if error.code is not ErrorCode.OFFSET_OUT_OF_RANGE:
            raise
        listed = await offsets.list_offsets(client, {partition: offsets.EARLIEST})
        if (first := results(listed)[partition].offset) <= start:
            raise
        return CopyFaultCause(CopyFaultKind.OVERTAKEN, start, first, "the log begins later")
    if (chunk := fetched_chunk(part, start, end)).end == start:
        raise ClientError.of(ErrorCode.OFFSET_NOT_AVAILABLE)
    return chunk


def last_batch_of(batch: Buffer, end: int) -> tuple[int, int] | None:
    """Return a batch's base offset and a checksum of its content, by which a copier later
    recognizes that the source still has this batch.

    Returns None unless the batch has records and ends exactly at the offset `end`.
    """
    header = parse_header(batch)
    is_proof = header.records_count and header.next_offset == end
    return (header.base_offset, fingerprint(batch)) if is_proof else None


def fingerprint(batch: Buffer) -> int:
    """Return a checksum of a batch's timestamps and records. It ignores the header fields that
    differ between source and target."""
    view = memoryview(batch)
    return int(crc32c(view[HEADER_BYTES:], crc32c(view[_TIMESTAMPS])))
