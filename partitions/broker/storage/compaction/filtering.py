"""Decides which records of a batch survive a compaction.

| Record                                | Result                                        |
|---------------------------------------|-----------------------------------------------|
| a later record has its key            | removed                                       |
| of an aborted transaction             | removed                                       |
| the latest value of its key           | kept                                          |
| without a key, also without a value   | kept                                          |
| tombstone, compacted the first time   | kept, and gets a delete horizon               |
| tombstone, past its horizon           | removed, unless an earlier batch is unreadable|
| marker whose transaction has records  | kept                                          |
| any other marker                      | gets a delete horizon, and is removed after it|

Until the delete horizon, consumers can see that a key was deleted. As in Kafka, the horizon
replaces the batch's base timestamp, and is marked in its attributes.

In the coordinators' topics, a marker gets no such time, because a new coordinator would have to
read a day of them. The time protects a reader that has a transaction's records from before a
compaction, and looks for its marker afterwards. There is no such reader of these topics:

- A follower never continues its own log with compacted files. It gets either every entry as it was
  written, or a snapshot that replaces its whole log and the state of its transactions.
- A coordinator that is overtaken by a compaction while it loads begins again.
- A consumer is told with each fetch which of the records are aborted.

A batch that loses nothing is copied, unless it has linked LZ4 blocks, which earlier releases wrote
and Java's client cannot read: it is compressed again.
"""

from typing import NamedTuple

from partitions.broker.storage.compaction.latest_positions import LatestPositions
from partitions.broker.storage.compaction.transactions import AbortedTransactions, OpenTransactions
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import (
    BatchHeader,
    Columns,
    encode_batch,
    parse_header,
    read_columns,
    set_create_time,
)
from partitions.protocol.records.compression import decompress, has_linked_blocks
from partitions.protocol.records.header import (
    CODEC_MASK,
    DELETE_HORIZON,
    HEADER_BYTES,
    NO_TIMESTAMP,
)
from partitions.protocol.records.record import read_varint, write_varint
from partitions.protocol.records.scan import hides_time, latest_timestamp
from raftlog.types import Buffer

RETENTION_MS_MAX = 100 * 365 * 86_400_000
"""A longer `delete.retention.ms` is capped at this. Timestamps are stored as distances from the
delete horizon, and Sarama holds those in 64 bits of nanoseconds, which is 292 years."""


class Horizon(NamedTuple):
    """The present time and the next delete horizon, in milliseconds since 1970."""

    now: int
    next: int
    """Tombstones and markers that are compacted for the first time may be deleted after this
    time."""


class CompactionFilter:
    """Filters the batches of a log, which must be given in order."""

    def __init__(
        self,
        latest: LatestPositions,
        aborted: AbortedTransactions,
        horizon: Horizon,
        drops_markers_at_once: bool = False,
    ) -> None:
        self.unreadable = 0
        """The number of batches that could not be decoded, and are kept unchanged."""
        self._latest = latest
        self._aborted = aborted
        self._open = OpenTransactions()
        self._horizon = horizon
        self._drops_markers_at_once = drops_markers_at_once

    def remains(self, header: BatchHeader, batch: Buffer) -> Buffer | None:
        """Return what survives of a batch: the batch itself, a rewritten one with the same offsets,
        or None if no record does."""
        if header.control:
            return self._marker(header, batch)
        if (
            not header.records_count
            or self._aborted.contain(header)
            or self._latest.outdate(header)
        ):
            return None
        if hides_time(header):
            batch = bytearray(batch)
            set_create_time(batch, latest_timestamp(batch, header))
            header = parse_header(batch)
        remains: Buffer | None = batch
        if header.base_offset < self._latest.end:
            try:
                remains = self._records(header, batch)
            except KafkaError:
                self.unreadable += 1
        if remains is not None:
            self._open.kept(header)
        return _with_independent_blocks(header, batch) if remains is batch else remains

    def placeholder(self, header: BatchHeader, batch: Buffer) -> Buffer:
        """Return what to write for a removed batch whose last offset must stay in the log."""
        if header.control and self._drops_markers_at_once:
            # A cluster may be rolled back to a release before 0.9.0, which cannot load an empty
            # control batch.
            return batch
        return without_records(header)

    def _marker(self, header: BatchHeader, batch: Buffer) -> Buffer | None:
        if self._open.end(header):
            return batch
        if self._drops_markers_at_once or not header.records_count:
            return None
        if not header.attributes & DELETE_HORIZON:
            return _with_horizon(header, read_columns(batch, header), [0], self._horizon.next)
        return batch if self._horizon.now < header.base_timestamp else None

    def _records(self, header: BatchHeader, batch: Buffer) -> Buffer | None:
        columns = read_columns(batch, header)
        latest, base = self._latest.get, header.base_offset
        kept = [
            number for number, key in enumerate(columns.keys) if latest(key, -1) <= base + number
        ]
        if deleted := {number for number in columns.tombstones if columns.keys[number] is not None}:
            if not header.attributes & DELETE_HORIZON:
                if not deleted.isdisjoint(kept):
                    return _with_horizon(header, columns, kept, self._horizon.next)
            elif header.base_timestamp <= self._horizon.now and not self.unreadable:
                # An unreadable batch may have older values: without the tombstone they would be
                # back.
                kept = [number for number in kept if number not in deleted]
        if len(kept) == header.records_count:
            return batch
        return _with_records(header, columns, kept) if kept else None


def without_records(header: BatchHeader) -> Buffer:
    """Return an empty batch at the last offset of `header`'s batch, so that consumers continue
    after it. It spans one offset only: Sarama 1.38 continues after an empty batch's first offset,
    and would fetch a longer one for ever."""
    return encode_batch(
        header._replace(
            base_offset=header.last_offset,
            last_offset_delta=0,
            base_sequence=header.last_sequence,
            attributes=header.attributes & ~(CODEC_MASK | DELETE_HORIZON),
            base_timestamp=NO_TIMESTAMP,
            max_timestamp=NO_TIMESTAMP,
            records_count=0,
        ),
        b"",
    )


def _with_independent_blocks(header: BatchHeader, batch: Buffer) -> Buffer:
    data = memoryview(batch)[HEADER_BYTES:]
    if not has_linked_blocks(header.codec, data):
        return batch
    try:
        return encode_batch(header, decompress(header.codec, data))
    except KafkaError:
        return batch


def _with_records(header: BatchHeader, columns: Columns, kept: list[int]) -> Buffer:
    """Encode the batch with only the records whose numbers are in `kept`."""
    data, ends = columns.data, columns.ends
    starts = [0, *ends]
    records = b"".join([data[starts[number] : ends[number]] for number in kept])
    return encode_batch(_with_count(header, columns, kept), records)


def _with_horizon(header: BatchHeader, columns: Columns, kept: list[int], horizon: int) -> Buffer:
    """Encode the batch with the records `kept` and a delete horizon. The horizon replaces the base
    timestamp, so the records' relative timestamps are encoded anew."""
    data, starts = columns.data, [0, *columns.ends]
    records = bytearray()
    for number in kept:
        at = read_varint(data, starts[number])[1]
        record = bytearray(data[at : at + 1])
        write_varint(record, columns.timestamp(number) + header.base_timestamp - horizon)
        record += data[read_varint(data, at + 1)[1] : columns.ends[number]]
        write_varint(records, len(record))
        records += record
    changed = _with_count(header, columns, kept)._replace(
        base_timestamp=horizon, attributes=header.attributes | DELETE_HORIZON
    )
    return encode_batch(changed, records)


def _with_count(header: BatchHeader, columns: Columns, kept: list[int]) -> BatchHeader:
    latest = header.max_timestamp
    if not header.append_time:
        latest = header.base_timestamp + max([columns.timestamp(number) for number in kept])
        # Only the header's own was checked: those of the records may not even fit into it.
        latest = max(NO_TIMESTAMP, min(latest, header.max_timestamp))
    return header._replace(records_count=len(kept), max_timestamp=latest)
