"""Builds and parses control batches, the markers that commit or abort a transaction in a partition
(KIP-98).

    key    version int16 (0), type int16
    value  version int16 (0), coordinator epoch int32

Without KIP-890, the transactions of a producer share an epoch. So that a backup can tell which
markers belong together, quorate's have the transaction's *number* within that epoch. A marker has
no sequence, which any negative value means, so its base sequence is -1 minus the number.
"""

import struct
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import NamedTuple

from partitions.protocol.records.batch import build_batch, iter_records
from partitions.protocol.records.header import (
    HEADER_BYTES,
    BatchHeader,
    parse_header,
    split_batches,
)
from partitions.protocol.records.record import Record, invalid
from raftlog.types import Buffer

_KEY = struct.Struct(">hh")
_VALUE = struct.Struct(">hi")
_CONTROL_BYTES_MAX = 4096
TRANSACTION_NUMBER_MAX = 2**31 - 1


class ControlType(IntEnum):
    """The type in a control record's key, which says whether a transaction was aborted or
    committed."""

    ABORT = 0
    COMMIT = 1


_USUAL_STARTS = {bytes([32, 0, 0, 0, 8, 0, 0, 0, kind, 12, 0, 0]): kind for kind in ControlType}
"""A marker's record up to its coordinator epoch, unless compaction has changed its timestamp.

Every replica parses every marker, and comparing bytes is cheaper than decoding the record. They
are its length, attributes and two deltas, the key with its length, and the value's length and
version.
"""
_EPOCH = struct.Struct(">i")
_EPOCH_AT = HEADER_BYTES + 12


class EndTxnMarker(NamedTuple):
    """The end of a producer's transaction in this partition: commit or abort."""

    type: ControlType
    coordinator_epoch: int


def build_end_txn_marker(
    marker: EndTxnMarker,
    *,
    producer_id: int,
    producer_epoch: int,
    timestamp: int,
    number: int = 0,
) -> bytearray:
    """Build the control batch for a transaction marker, which takes one offset. `timestamp` is in
    milliseconds since 1970, and `number` is the transaction's, or 0."""
    record = Record(key=_KEY.pack(0, marker.type), value=_VALUE.pack(0, marker.coordinator_epoch))
    return build_batch(
        [record],
        base_timestamp=timestamp,
        producer_id=producer_id,
        producer_epoch=producer_epoch,
        base_sequence=-1 - number,
        transactional=True,
        control=True,
    )


def transaction_number(marker: BatchHeader) -> int:
    """Return the number of a marker's transaction, or 0 if it has none, as in Apache Kafka."""
    return max(0, -1 - marker.base_sequence)


def parse_end_txn_marker(batch: Buffer) -> EndTxnMarker | None:
    """Parse the transaction marker in a control batch, or return None for a control record of
    another type, and for a batch that compaction has emptied.

    Raises KafkaError(INVALID_RECORD) if the record does not match its type.
    """
    if _is_as_built(batch):
        usual_type = _USUAL_STARTS.get(bytes(batch[HEADER_BYTES:_EPOCH_AT]))
        if usual_type is not None:
            return EndTxnMarker(usual_type, _EPOCH.unpack_from(batch, _EPOCH_AT)[0])
    record = next(iter_records(batch, max_bytes=_CONTROL_BYTES_MAX), None)
    if record is None:
        return None
    if record.key is None or len(record.key) < _KEY.size:
        raise invalid("a control batch has no record with a key of four bytes")
    _, kind = _KEY.unpack_from(record.key)
    if kind not in (ControlType.ABORT, ControlType.COMMIT):
        return None
    if record.value is None or len(record.value) < _VALUE.size:
        raise invalid("an end-of-transaction marker has no value of six bytes")
    _, coordinator_epoch = _VALUE.unpack_from(record.value)
    return EndTxnMarker(ControlType(kind), coordinator_epoch)


def _is_as_built(batch: Buffer) -> bool:
    """Return whether the batch has one uncompressed record of a marker's size, without headers."""
    if len(batch) != _EPOCH_AT + _EPOCH.size + 1 or batch[-1]:
        return False
    header = parse_header(batch)
    return (
        header.size == len(batch) and header.records_count == header.span == 1 and not header.codec
    )


def with_visibility(
    records: Buffer, aborted: Sequence[tuple[int, int]]
) -> Iterator[tuple[BatchHeader, memoryview, bool]]:
    """Yield (header, batch, is_visible) for each batch, where `is_visible` says whether a
    `read_committed` consumer sees its records.

    Markers and the batches of aborted transactions are invisible. `aborted` lists those as (first
    offset, producer id). Each lasts from its first offset to the producer's next abort marker.
    """
    waiting, skipped = sorted(aborted, reverse=True), set[int]()
    for header, batch in split_batches(records):
        while waiting and waiting[-1][0] < header.next_offset:
            skipped.add(waiting.pop()[1])
        hidden = header.control or (header.transactional and header.producer_id in skipped)
        yield header, batch, not hidden
        if header.control and skipped:
            marker = parse_end_txn_marker(batch)
            if marker is not None and marker.type is ControlType.ABORT:
                skipped.discard(header.producer_id)
