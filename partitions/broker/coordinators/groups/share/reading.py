"""Reads a partition's log for a share group, and finds out which offsets still hold a record.

Members must not acquire offsets whose record compaction has removed, because not all clients
acknowledge those. A batch's header shows whether it has lost any records, and only a batch that has
is decoded.
"""

from array import array
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from partitions.broker.coordinators.groups.share.partial_batches import (
    CUT_BYTES_MIN,
    DecodedBatch,
    DecodedBatches,
)
from partitions.broker.coordinators.groups.share.share_partition import (
    Acquired,
    IfIsolated,
    ShareRead,
)
from partitions.broker.replicas.interface import Replica
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import HEADER_BYTES, BatchHeader, decompress, with_visibility
from partitions.protocol.records.record import invalid, read_varint
from raftlog.types import Buffer

RECORDS_MAX = 100_000
"""A compacted batch with more records than this is not decoded to find the offsets whose records
were removed. Members then acquire all its offsets, and must acknowledge the empty ones as gaps.
Compacted topics have the same limit on records per batch."""
DECODED_BYTES = 1024 * 1024
"""One fetch decompresses about this many bytes at most, to find the offsets that compaction has
emptied or to cut batches, because that work blocks the event loop."""

Batch = tuple[BatchHeader, memoryview, bool]
"""A batch's header, its bytes, and whether members may get its records (not those of a marker, for
example)."""


class ShareDemand(NamedTuple):
    """How much a ShareFetch may take from one partition."""

    max_bytes: int
    records: int
    exactly: bool = False
    """If true, the member gets no more than `records`, even if that splits a batch."""
    at_least_one: bool = True
    """If true, the first batch is returned even if it is larger than `max_bytes`."""
    if_isolated: IfIsolated = IfIsolated.STOP


class ShareReader:
    """Reads the log of one partition for one share group."""

    def __init__(self, replica: Replica, cache: DecodedBatches) -> None:
        self._replica = replica
        self._cache = cache
        self._key = object()
        """This reader's key in `cache`, which must not keep the replica in memory."""
        self._read_with = (False, 0)
        """The isolation and the compacted end of the last read. The cached batch needs the same."""
        self._record_bytes = 1000
        """The average size of a record in the last read, to estimate the size of the next read."""
        self._decoded: BatchHeader | None = None
        self._offsets: Sequence[int] = ()
        """The record offsets of the last decoded batch, which may serve many fetches."""
        self._decoded_bytes = 0

    def read(self, offset: int, end: int, wanted: ShareDemand, committed: bool) -> list[Batch]:
        """Read batches between `offset` and `end`, about enough for the number of records in
        `wanted`. Raise WouldBlock if they must be read from the disk first.

        The size of the read is estimated from the average record size, because the request's byte
        limit is usually far too high: clients that want 500 records allow 50 MiB.
        """
        read_with = committed, self._replica.compacted_end_offset
        if (cached := self._cache.get(self._key)) is not None:
            head = cached.header
            if read_with != self._read_with or not head.base_offset <= offset <= head.last_offset:
                self._cache.drop(self._key)
            elif wanted.at_least_one or head.size <= wanted.max_bytes:
                return [(head, memoryview(cached.batch), True)]
        self._read_with = read_with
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
        """Return which offsets in `batches`, from `offset` on, hold a record that members may get,
        as opposed to transaction markers, aborted records and offsets emptied by compaction.

        Compacted batches must be decoded for this, so the result may end early, once it covers as
        many records as the member can acquire. `locks` is the group's limit of records in flight.
        """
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

    def records_of(self, batches: Sequence[Batch], acquired: Sequence[Acquired]) -> bytes:
        """Return the batches for a ShareFetch response: those with acquired records. Of a large one
        that mostly has other records, only the acquired ones are sent."""
        parts: list[Buffer] = []
        for head, data, _ in batches:
            if ranges := _ranges_in(head, acquired):
                count = sum([last + 1 - first for first, last in ranges])
                is_wasteful = head.size >= CUT_BYTES_MIN and 2 * count <= head.records_count
                decoded = self._decode(head, data) if is_wasteful else None
                parts.append(data if decoded is None else decoded.cut(ranges))
        return b"".join(parts)

    def _decode(self, head: BatchHeader, batch: memoryview) -> DecodedBatch | None:
        """Return the decoded batch, or None if that would block the event loop for too long."""
        decoded = self._cache.get(self._key)
        if decoded is None or decoded.header != head:
            if head.records_count > RECORDS_MAX or self._decoded_bytes >= DECODED_BYTES:
                return None
            decoded = DecodedBatch(head, batch)
            self._decoded_bytes += decoded.decoded_bytes
            self._cache.put(self._key, decoded)
        return decoded

    def _offsets_of(self, head: BatchHeader, batch: memoryview) -> Sequence[int]:
        if head != self._decoded:
            self._decoded, self._offsets = head, range(head.base_offset, head.next_offset)
            try:
                if head.records_count <= RECORDS_MAX:
                    data = bytes(decompress(head.codec, batch[HEADER_BYTES : head.size]))
                    self._decoded_bytes += len(data)
                    self._offsets = array("q", _record_offsets(head, data))
            except KafkaError, IndexError:  # nothing is archived on a guess
                self._decoded_bytes = DECODED_BYTES
        return self._offsets


def _record_offsets(head: BatchHeader, data: bytes) -> Iterator[int]:
    """Yield the offset of each record in a decompressed batch, without decoding the rest. Raise
    KafkaError or IndexError if it is malformed."""
    at, before = 0, -1
    for _ in range(head.records_count):
        size, start = read_varint(data, at)
        delta, _ = read_varint(data, read_varint(data, start + 1)[1])
        if size < 0 or not before < delta <= head.last_offset_delta:
            raise invalid("the batch has a record whose length or offset is invalid")
        yield head.base_offset + delta
        at, before = start + size, delta


def _gaps(first: int, last: int, offsets: Sequence[int]) -> Iterator[tuple[int, int]]:
    """Yield the ranges between `first` and `last`, inclusive, that are missing from the sorted
    `offsets`."""
    for offset in (*offsets, last + 1):
        if first < offset:
            yield first, offset - 1
        first = offset + 1


def _ranges_in(head: BatchHeader, acquired: Sequence[Acquired]) -> list[tuple[int, int]]:
    """Return the parts of the ascending ranges `acquired` that lie in a batch."""
    low = bisect_left(acquired, head.base_offset, key=lambda each: each.last)
    high = bisect_left(acquired, head.next_offset, key=lambda each: each.first)
    return [
        (max(each.first, head.base_offset), min(each.last, head.last_offset))
        for each in acquired[low:high]
    ]
