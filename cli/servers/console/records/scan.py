"""Find the next page of records in the console's search of a topic, by reading its partitions
forward or backward and merging their records by timestamp.

The partitions that are furthest behind in time are fetched next, and only one page of records is
kept. So memory does not depend on the size of the topic, or on the number of its partitions. Within
a partition, records are in the order of their offsets, whatever their timestamps are.

Kafka's Fetch only reads forward. To go backward, a window of offsets below the current position is
fetched. The window is halved if the response ends before that position, and grows while it has few
bytes, as in the gaps that compaction leaves.
"""

import heapq
from collections.abc import Awaitable, Callable, Mapping
from math import inf
from typing import Final, NamedTuple

import trio

from cli.servers.console.records import chunks
from cli.servers.console.records.chunks import (
    FoundRecord,
    ScannedBatch,
    ScannedChunk,
    SearchCriteria,
)
from metadata.input.partition_names import shortened
from partitions.clients.kafka import ClientError
from partitions.clients.kafka.trio_sockets import gather
from partitions.protocol import wire
from partitions.protocol.errors import KafkaError

FETCH_BYTES: Final = 1024 * 1024
FIRST_FETCH_BYTES: Final = 128 * 1024
"""A forward scan's first fetch of a partition is small, since a page needs only a few records."""
WINDOW: Final = 64
PARTITIONS_AT_ONCE: Final = 8
"""A step fetches at most this many partitions at a time. It begins with one, and adds another after
every four fetches, so that little is fetched in vain."""
STEP_BYTES: Final = 64 * 1024 * 1024
"""One browser request of a record search stops after fetching this many bytes, even if it has time
left. The next request continues the search."""
_RECORDS_AT_ONCE: Final = 20_000
_THREADS: Final = 2
_limiters: Final = trio.lowlevel.RunVar[dict[bool, trio.CapacityLimiter]]("threads of scans")

Fetch = Callable[[int, int, int, bool], Awaitable[wire.fetch.PartitionData]]
"""A fetch takes a partition, an offset, a limit in bytes, and whether to use read_committed."""


class ScanSpan(NamedTuple):
    """A span is the offsets of a partition that are left to read, from `low` up to before `high`.

    `window` is the number of offsets that the next fetch of a backward scan covers.
    """

    low: int
    high: int
    window: int = WINDOW

    @property
    def size(self) -> int:
        """Return the number of offsets that are left to read."""
        return max(0, self.high - self.low)


class RecordScan:
    """Searches ranges of offsets in a topic's partitions for matching records.

    `spans` has the range that is still unread in each partition, and shrinks as the search
    proceeds. If a partition cannot be fetched, its range stays as it is, and the error is put into
    `failures`.
    """

    def __init__(
        self,
        fetch: Fetch,
        wanted: SearchCriteria,
        spans: Mapping[int, ScanSpan],
        stable: Mapping[int, int],
    ) -> None:
        """Prepare to search the offset ranges `spans` for records that match `wanted`.

        `spans` and `stable`, which has the last stable offsets, are keyed by partition number.
        """
        self._fetch = fetch
        self._wanted = wanted
        self._stable = stable
        self._fetched: set[int] = set()
        self._unread = sorted(spans, reverse=True)
        self.spans = dict(spans)
        self.bytes = 0
        self.failures: dict[int, ClientError] = {}
        self.skipped: dict[int, str] = {}
        """Why each partition's latest unreadable batch, or too large records, were skipped."""

    async def step(self, limit: int, seconds: float, times: Mapping[int, int]) -> list[FoundRecord]:
        """Return the next `limit` matching records in timestamp order, or as many as were found
        within `seconds`.

        `times` is an optional hint: for each partition, the first timestamp that the search would
        meet in it. A partition is not fetched at all if `limit` records are found that come before
        that timestamp.
        """
        sign = -1 if self._wanted.backward else 1
        # A rank is a timestamp, negated in a backward search, so the lowest always comes first.
        # `waiting` is a heap of partitions by the rank that they have reached. The page is complete
        # when it is full and no waiting partition can beat its last record.
        waiting = [
            (sign * times[number] if number in times else -inf, -span.size, number)
            for number, span in self.spans.items()
            if span.size
        ]
        heapq.heapify(waiting)
        best: list[tuple[float, int, int, FoundRecord]] = []
        deadline = trio.current_time() + seconds
        reads = 0

        def may_be_on_page() -> bool:
            return bool(waiting) and (len(best) < limit or waiting[0][0] < best[-1][0])

        while may_be_on_page():
            ranks: dict[int, float] = {}
            while may_be_on_page() and len(ranks) < min(PARTITIONS_AT_ONCE, 1 + reads // 4):
                rank, _, number = heapq.heappop(waiting)
                ranks[number] = rank
            reads += len(ranks)
            read = await gather([self._advance(number, limit) for number in ranks])
            for number, chunk in zip(list(ranks), read, strict=True):
                for found in chunk.found:
                    # Ranks never fall within a partition. So sorting keeps its offsets in order,
                    # and the surplus records are the end of what was read, as `_put_back` needs.
                    ranks[number] = max(ranks[number], sign * found.timestamp_ms)
                    best.append((ranks[number], number, sign * found.offset, found))
                if chunk.timestamp_ms is not None:
                    ranks[number] = max(ranks[number], sign * chunk.timestamp_ms)
            best.sort()
            while len(best) > limit:
                self._put_back(best.pop()[-1])
            for number, rank in ranks.items():
                if self.spans[number].size and number not in self.failures:
                    heapq.heappush(waiting, (rank, -self.spans[number].size, number))
            if trio.current_time() >= deadline or self.bytes >= STEP_BYTES:
                break
        return [each[-1] for each in best]

    async def next_records(self) -> list[FoundRecord] | None:
        """Fetch once from the first partition that has unread offsets, and return the matching
        records. Return None when all partitions are read.

        Raises ClientError if the fetch fails or a batch is unreadable.
        """
        while self._unread and not self.spans[self._unread[-1]].size:
            self._unread.pop()
        if not self._unread:
            return None
        number = self._unread[-1]
        chunk = await self._advance(number, _RECORDS_AT_ONCE)
        if number in self.failures:
            raise self.failures[number]
        if chunk.problem:
            raise ClientError(f"partition {number}: {chunk.problem}")
        return chunk.found

    def _put_back(self, found: FoundRecord) -> None:
        """Mark a record that did not fit on the page as unread again, by extending its partition's
        range of unread offsets.

        Records must be put back in the reverse of the order in which they were found.
        """
        span = self.spans[found.partition]
        self.spans[found.partition] = (
            span._replace(high=found.offset + 1)
            if self._wanted.backward
            else span._replace(low=found.offset)
        )

    async def _advance(self, number: int, limit: int) -> ScannedChunk:
        """Fetch once from a partition, and record a failure instead of raising it."""
        try:
            move = self._backward if self._wanted.backward else self._forward
            chunk = await move(number, self.spans[number], limit)
        except (ClientError, KafkaError) as error:
            self.failures[number] = (
                error
                if isinstance(error, ClientError)
                else ClientError.of(error.code, error.message)
            )
            return ScannedChunk([], 0, None, None)
        if chunk.problem:
            self.skipped[number] = chunk.problem
        elif chunk.too_large:
            offsets = shortened([f"offset {each}" for each in chunk.too_large], 0, "offset")
            self.skipped[number] = f"too large for the filter, at {offsets}"
        return chunk

    async def _forward(self, number: int, span: ScanSpan, limit: int) -> ScannedChunk:
        size = FETCH_BYTES if number in self._fetched else FIRST_FETCH_BYTES
        batches = await self._batches(number, span.low, size)
        stable = self._stable[number]
        end = batches[-1].header.next_offset if batches else span.high
        # An empty read_committed response only proves that there is nothing below the last stable
        # offset. Open transactions above it are left to the next fetch.
        if not batches and span.low < stable:
            end = stable
        end = min(span.high, max(end, span.low + 1))
        chunk = await self._read(number, batches, range(span.low, end), limit)
        self.spans[number] = span._replace(low=chunk.reached)
        return chunk

    async def _backward(self, number: int, span: ScanSpan, limit: int) -> ScannedChunk:
        stable = self._stable[number]
        # A window never crosses the last stable offset, since each side needs its own isolation
        # level.
        floor = max(span.low, stable) if span.high > stable else span.low
        low = max(floor, span.high - span.window)
        batches = await self._batches(number, low, FETCH_BYTES)
        window = span.high - low
        if batches and batches[-1].header.next_offset < span.high and window > 1:
            # The response stops short of the position. Using it would skip records, so retry.
            self.spans[number] = span._replace(window=window // 2)
            return ScannedChunk([], span.high, None, None)
        if batches:
            low = max(floor, min(low, batches[0].header.base_offset))
        chunk = await self._read(number, batches, range(low, span.high), limit)
        used = sum(each.header.size for each in batches if each.header.base_offset < span.high)
        factor = 4 if used < FETCH_BYTES // 8 else 2 if used < FETCH_BYTES // 2 else 1
        self.spans[number] = ScanSpan(span.low, chunk.reached, min(window * factor, 2**62))
        return chunk

    async def _batches(self, number: int, offset: int, size: int) -> list[ScannedBatch]:
        decided = offset < self._stable[number]
        part = await self._fetch(number, offset, size, decided)
        self._fetched.add(number)
        self.bytes += len(part.records or b"")
        return await trio.to_thread.run_sync(lambda: chunks.batches_of(part, decided=decided))

    async def _read(
        self, number: int, batches: list[ScannedBatch], offsets: range, limit: int
    ) -> ScannedChunk:
        return await trio.to_thread.run_sync(
            chunks.read,
            *(number, batches, offsets, self._wanted, limit, trio.from_thread.check_cancelled),
            abandon_on_cancel=True,
            limiter=_limiter(not self._wanted.is_filtered),
        )


def _limiter(is_unfiltered: bool) -> trio.CapacityLimiter:
    """Return the limiter for the threads that decompress batches in record searches, which bounds
    how many batches are decompressed at once.

    Searches with a filter and searches without one have separate limiters, so that a slow filter
    does not delay plain browsing.
    """
    limiters = _limiters.get({})
    _limiters.set(limiters)
    return limiters.setdefault(is_unfiltered, trio.CapacityLimiter(_THREADS))
