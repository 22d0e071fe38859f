"""Reads a partition for a share group, and finds out which of the offsets have a record.

A batch's header says so, unless compaction has removed some of its records: only such a batch is
decoded. Members are never given an offset without a record: not all clients acknowledge those.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from partitions.coordinators.groups.share.share_partition import Acquired, IfIsolated, ShareRead
from partitions.errors import KafkaError
from partitions.records import HEADER_BYTES, BatchHeader, decompress, with_visibility
from partitions.records.record import invalid, read_varint
from partitions.replicas.interface import Replica

RECORDS_MAX = 100_000
"""In a batch that is decoded, as in one that a compacted topic accepts. Members get all offsets of
a larger one, and have to acknowledge its gaps."""
DECODED_BYTES = 1024 * 1024
"""A read decodes no further batch after so much: it runs on the event loop."""

Batch = tuple[BatchHeader, memoryview, bool]
"""See `with_visibility`."""


class ShareDemand(NamedTuple):
    """What a member asks for."""

    max_bytes: int
    records: int
    exactly: bool = False
    """Never more than `records`, even if a batch is longer."""
    at_least_one: bool = True
    """The first batch may be larger than `max_bytes`."""
    if_isolated: IfIsolated = IfIsolated.STOP


class ShareReader:
    """Reads for one group in one partition."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._record_bytes = 1000
        """The size of a record, as of the last read."""
        self._decoded: BatchHeader | None = None
        self._offsets: Sequence[int] = ()
        """Of the records in the batch that was decoded last: it may take many deliveries."""
        self._decoded_bytes = 0

    def read(self, offset: int, end: int, wanted: ShareDemand, committed: bool) -> list[Batch]:
        """About as much as the member wants: clients that want 500 records allow 50 MiB. Raises
        WouldBlock."""
        size = min(wanted.max_bytes, 2 * wanted.records * self._record_bytes)
        with self._replica.nowait():
            data = self._replica.read(offset, size, end, at_least_one=wanted.at_least_one)
            aborted = self._replica.aborted_transactions(offset, data) if committed else ()
        starts = [(each.first_offset, each.producer_id) for each in aborted]
        batches = list(with_visibility(data, starts))
        if count := sum([head.records_count for head, _, _ in batches]):
            self._record_bytes = 1 + len(data) // count
        return batches

    def locate(
        self, offset: int, batches: Sequence[Batch], wanted: ShareDemand, locks: int
    ) -> ShareRead:
        """Where the records are from `offset` on. The result ends before the batches do if there is
        more to decode than the member can get; `locks` is the size of the window."""
        spans: list[tuple[int, int]] = []
        gaps: list[tuple[int, int]] = []
        left, self._decoded_bytes = min(wanted.records, locks), 0
        for head, data, shown in batches:
            if not shown or not head.records_count:
                continue
            first, last = max(offset, head.base_offset), head.last_offset
            if head.records_count > head.last_offset_delta:
                left -= last + 1 - first
            elif left <= 0 or self._decoded_bytes >= DECODED_BYTES:
                return ShareRead(offset, first, spans, gaps)
            else:
                offsets = self._offsets_of(head, data)
                low = bisect_left(offsets, first)
                high = min(len(offsets), low + (left if wanted.exactly else locks))
                last = last if high == len(offsets) else offsets[high] - 1
                gaps += _gaps(first, last, offsets[low:high])
                left -= high - low
            spans.append((first, last))
            if last < head.last_offset:
                return ShareRead(offset, last + 1, spans, gaps)
        return ShareRead(offset, batches[-1][0].next_offset, spans, gaps)

    def _offsets_of(self, head: BatchHeader, batch: memoryview) -> Sequence[int]:
        if head != self._decoded:
            self._decoded, self._offsets = head, range(head.base_offset, head.next_offset)
            try:
                if head.records_count <= RECORDS_MAX:
                    data = bytes(decompress(head.codec, batch[HEADER_BYTES : head.size]))
                    self._decoded_bytes += len(data)
                    self._offsets = array("q", _record_offsets(head, data))
            except (KafkaError, IndexError):  # nothing is archived on a guess
                self._decoded_bytes = DECODED_BYTES
        return self._offsets


def _record_offsets(head: BatchHeader, data: bytes) -> Iterator[int]:
    """Decodes nothing else of the records. Raises KafkaError or IndexError."""
    at, before = 0, -1
    for _ in range(head.records_count):
        size, start = read_varint(data, at)
        delta, _ = read_varint(data, read_varint(data, start + 1)[1])
        if size < 0 or not before < delta <= head.last_offset_delta:
            raise invalid("lengths or offsets are wrong")
        yield head.base_offset + delta
        at, before = start + size, delta


def _gaps(first: int, last: int, offsets: Sequence[int]) -> Iterator[tuple[int, int]]:
    """What is missing in `offsets`, from `first` to `last`."""
    for offset in (*offsets, last + 1):
        if first < offset:
            yield first, offset - 1
        first = offset + 1


def with_records(batches: Sequence[Batch], acquired: Sequence[Acquired]) -> bytes:
    """The batches from the first acquired record to the last."""
    first, last = acquired[0].first, acquired[-1].last
    return b"".join(
        [
            data
            for head, data, _ in batches
            if head.last_offset >= first and head.base_offset <= last
        ]
    )
