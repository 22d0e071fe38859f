"""Fetches chunks and indexes of remote segments for consumers, and reads ahead of them.

As with reads from the disk (`partitions.broker.storage.readers`), what is not in memory raises
WouldBlock, and the caller retries its whole operation. But no queue, thread or memory is shared
with disk reads, so a store that hangs holds up only its own readers. Every failure, also a missing
or damaged object, ends the wait with ReadFailed: clients retry, and the replica stays in service.
"""

from collections import OrderedDict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import NamedTuple

from partitions.broker.storage.readers.budget import ReadBudget
from partitions.broker.storage.readers.waits import ReadWait, Waits
from partitions.broker.storage.remote.cache import INDEX, CachedPiece, PieceCache
from partitions.broker.storage.remote.downloads import Downloads
from partitions.broker.storage.remote.index import CHUNK_BYTES, RemoteIndex, chunks_of
from partitions.broker.storage.remote.segments import RemoteSegment
from partitions.broker.storage.remote.streams import IDLE_US, UNUSED_US, RemoteStreams
from partitions.object_stores.seam import ObjectMissing, ObjectStore, ObjectStoreError
from raftlog.errors import ReadDone, WouldBlock
from raftlog.logs import WarningLimit, get_logger
from raftlog.seams import Reactor

log = get_logger()

AHEAD_PIECES_MAX = 24
QUEUED_MAX = 4096
WAITS_MAX = 20_000
TIMEOUT_US = 5_000_000
"""A client's read fails after waiting this long for the object store, unless it has a later
deadline. The download goes on, so that the client's next attempt may find the data cached."""
RETRY_US = 1_000_000
"""A chunk or index whose download has failed is not requested again for this time, which doubles
with each failure."""
DOUBLINGS_MAX = 3
ERROR_US = 300_000_000
"""`last_error` reports a failure of the object store for this time, unless a request succeeds."""


class RemoteLimits(NamedTuple):
    """Limits on reads from the object store. Read-ahead uses at most three quarters of each."""

    cache_bytes: int = 128 * 1024 * 1024
    requests: int = 16


@dataclass(slots=True)
class RemoteCounters:
    """The totals of reads from the object store since the broker started, for the metrics."""

    requests: int = 0
    read_bytes: int = 0
    failures: int = 0
    """Clients' reads that waited for the object store, and failed."""
    damaged: int = 0
    """Requests whose object was missing, or differed from the upload."""


class Damage(NamedTuple):
    """A chunk or index that was missing, or differed from the upload."""

    segment: RemoteSegment
    number: int
    text: str


class RemoteRead(NamedTuple):
    """A consumer's finished read of one remote segment, from which read-ahead is planned."""

    size: int
    position: int
    """The read has used the segment's bytes up to this position."""
    next_position: int
    """The consumer's next read needs the bytes from this position on."""
    is_last: bool
    """Whether the consumer has reached the end of the records that are only remote."""
    used: list[CachedPiece]


class RemoteWouldBlock(WouldBlock):
    """A read needs data from the object store, which may take seconds."""

    def __init__(
        self,
        reader: RemoteReader,
        wanted: Sequence[tuple[RemoteSegment, int]],
        held: list[CachedPiece],
    ) -> None:
        super().__init__(lambda callback, urgent: None)  # A bound method would make a cycle.
        self.is_overdue = False
        """Whether to hold the Fetch until the data arrives. Its consumer polls so seldom that the
        data would be evicted before its next Fetch, and it might never get records."""
        self.awaits_turn = False
        self.deadline_us = 0
        """Set this to wait beyond `TIMEOUT_US`, unless the store delivers nothing at all."""
        self.held = held
        self.wanted = wanted
        self._callback: ReadDone | None = None
        self._reader = reader
        self._wait: ReadWait | None = None

    def wait(self, callback: ReadDone, *, urgent: bool = False) -> None:
        """Call `callback` when the read that raised this exception should be retried.

        Callers keep the exception so that they can cancel the callback. Its traceback is therefore
        dropped, because those frames hold a view of the client connection's buffer.
        """
        self.__traceback__ = None
        if self.awaits_turn:
            self._callback = callback
            self._reader.streams.wait(self.wanted[0][0].prefix, callback)
        else:
            self._wait = self._reader.wait(self.wanted, self.held, callback, self.deadline_us)

    def cancel(self) -> None:
        """Cancel the callback of `wait`. The requests to the object store continue."""
        if self._wait is not None:
            self._reader.cancel(self._wait)
        elif self._callback is not None:
            self._reader.streams.cancel(self.wanted[0][0].prefix, self._callback)


class RemoteReader:
    """Fetches and caches chunks and indexes of remote segments, for all partitions of a broker."""

    def __init__(
        self,
        reactor: Reactor,
        budget: ReadBudget,
        store: ObjectStore,
        limits: RemoteLimits | None = None,
    ) -> None:
        self.store = store
        self.limits = limits or RemoteLimits()
        self.counters = RemoteCounters()
        self.damage: dict[str, Damage] = {}
        """The earliest missing or damaged piece, by partition folder. An entry is removed when that
        piece is read intact, or by `Tiering` when the log no longer has the segment."""
        self._downloads = Downloads(reactor, store, self._count_request)
        self._reactor = reactor
        self._budget = budget
        self._cache = PieceCache()
        self.streams = RemoteStreams(reactor, lambda: self.limits.cache_bytes, self._cache.give_up)
        self._queue: OrderedDict[CachedPiece, None] = OrderedDict()
        self._failed: dict[CachedPiece, int] = {}
        """When each piece whose download has failed may be requested again."""
        self._failures: OrderedDict[tuple[RemoteSegment, int], int] = OrderedDict()
        """Consecutive failures by (segment, chunk number), for the pieces that failed most
        recently."""
        self._waits = Waits(
            reactor,
            budget,
            from_disk=False,
            timeout_us=lambda: TIMEOUT_US,
            on_failure=self._wait_failed,
            on_release=self._start,
            on_sweep=self._sweep,
        )
        self._error, self._error_us = "", 0
        self._warnings = WarningLimit(reactor)

    @property
    def size_bytes(self) -> int:
        """The bytes of remote segments in the cache, including those that are being fetched."""
        return self._cache.size

    @property
    def last_error(self) -> str:
        """The last request's error; empty if it succeeded, or was long ago."""
        return self._error if self._reactor.now_us() < self._error_us + ERROR_US else ""

    # --- reading

    def index(self, segment: RemoteSegment, used: list[CachedPiece]) -> RemoteIndex:
        """Return a segment's index, and add its piece to `used`, those of the current operation.

        Raises RemoteWouldBlock if it is not cached.
        """
        piece = self._cache.pieces.get((segment, INDEX))
        if piece is None or piece.index is None:
            raise RemoteWouldBlock(self, [(segment, INDEX)], used)
        self._use(piece, used)
        return piece.index

    def read(
        self, segment: RemoteSegment, length: int, position: int, used: list[CachedPiece]
    ) -> bytes:
        """Return verified bytes of a segment's batches, fewer than `length` only at their end.

        Raises RemoteWouldBlock if a chunk is not cached.
        """
        index, end = self.index(segment, used), min(position + length, segment.size)
        views: list[memoryview] = []
        missing: list[tuple[RemoteSegment, int]] = []
        for number in range(position // CHUNK_BYTES, chunks_of(end)):
            piece = self._cache.pieces.get((segment, number))
            data = None if piece is None else self._checked(piece, index)
            if piece is None or data is None:
                missing.append((segment, number))
                continue
            self._use(piece, used)
            views.append(memoryview(data)[max(0, position - piece.position) : end - piece.position])
        if missing:
            raise RemoteWouldBlock(self, missing, used)
        self._budget.spend(end - position)
        return b"".join(views)

    def _checked(self, piece: CachedPiece, index: RemoteIndex) -> bytes | None:
        if piece.data is not None and not piece.is_checked:
            piece.is_checked = index.has_chunk(piece.number, piece.data)
            if piece.is_checked:
                self._is_sound(piece)
            else:
                self._cache.empty(piece)
                self._damaged(piece, f"the checksum of the bytes from {piece.position} on is wrong")
        return piece.data

    def _use(self, piece: CachedPiece, used: list[CachedPiece]) -> None:
        self._cache.use(piece, self._reactor.now_us())
        if piece not in used:
            used.append(piece)

    def take_turns(self, segment: RemoteSegment, blocked: RemoteWouldBlock) -> None:
        """Decide what a consumer's read waits for, after it has missed the cache.

        Only a limited number of partitions may fetch from the object store at a time (see
        `streams`). If the segment's partition is not among them, `blocked` is made to wait until it
        is admitted, instead of requesting the data.
        """
        is_overdue = self.streams.missed(segment)
        self._waits.sweep_later()
        if self.streams.is_inside(segment.prefix):
            blocked.is_overdue = is_overdue and blocked.wanted[0] not in self._cache.pieces
        else:
            blocked.awaits_turn = True
            self._spend(blocked.held)

    def _spend(self, pieces: Iterable[CachedPiece]) -> None:
        for piece in pieces:
            if piece.is_there:
                self._cache.use(piece, self._reactor.now_us(), to_end=True)

    def reads_on(self, segments: Iterable[RemoteSegment], read: RemoteRead) -> None:
        """Prefetch what a consumer needs after `read`: the more, the longer it has read in order.

        `segments` are the one that it has just read from, and the following ones.
        """
        now_us, limits, used = self._reactor.now_us(), self.limits, read.used
        first = used[0].segment
        share = self.streams.served(first, read.size, is_last=read.is_last)
        if read.next_position >= first.size or not self.streams.is_inside(first.prefix):
            self._spend(used)
        else:
            chunks = [piece for piece in used if piece.number != INDEX]
            self._spend([x for x in chunks if x.position + x.length <= read.next_position])
        run = max([piece.run for piece in used])
        ahead = islice(_pieces_after(segments, read.position), min(2 * run + 2, AHEAD_PIECES_MAX))
        for distance, (segment, number) in enumerate(ahead, 1):
            known = self._cache.pieces.get((segment, number))
            piece = known or CachedPiece(segment, number, now_us)
            piece.run = max(piece.run, run + distance)
            share -= piece.length
            if share < 0:
                return
            if known is None:
                keep_bytes = limits.cache_bytes * 3 // 4 - piece.memory_bytes
                if self._queue or 4 * len(self._downloads) >= 3 * limits.requests:
                    return
                if not self._cache.shrink(keep_bytes, unread_too=False):
                    return
                self._request(self._cache.add(piece))

    def refusal(self, text: str) -> WouldBlock:
        """Return a WouldBlock whose wait fails with the retriable error `text`, after a pause."""
        return WouldBlock(lambda callback, urgent: self._waits.fail_later(callback, text))

    # --- waiting

    def wait(
        self,
        wanted: Sequence[tuple[RemoteSegment, int]],
        held: list[CachedPiece],
        callback: ReadDone,
        deadline_us: int,
    ) -> ReadWait | None:
        """Request the pieces `wanted`, and call `callback` when the first has arrived or failed.

        Each is given as (segment, chunk number). The pieces `held` are not evicted meanwhile. For
        `deadline_us`, see `RemoteWouldBlock`.
        """
        now_us, known = self._reactor.now_us(), self._cache.pieces
        found = [known.get(each) for each in wanted]
        failure = next((piece.failure for piece in found if piece and piece.failure), "")
        is_full = len(self._queue) >= QUEUED_MAX and None in found
        if is_full or len(self._waits) >= WAITS_MAX:
            failure = "too many reads wait for the object store"
        if failure:
            self._waits.fail_later(callback, failure)
            return None
        pieces = [piece or self._enqueue(*each) for piece, each in zip(found, wanted, strict=True)]
        has_begun = any(piece.waking for piece in held)
        for piece in reversed(pieces):
            piece.asked_us = now_us
            if has_begun and piece in self._queue:  # it holds memory, so it has to end first
                self._queue.move_to_end(piece, last=False)
        wait = self._waits.add(pieces[0], [*held, *pieces], callback)
        wait.deadline_us = deadline_us
        if pieces[0].is_there:
            self._waits.wake(pieces[0])
        self._waits.sweep_later()
        self._start()
        return wait

    def _enqueue(self, segment: RemoteSegment, number: int) -> CachedPiece:
        piece = self._cache.add(CachedPiece(segment, number, self._reactor.now_us()))
        self._queue[piece] = None
        return piece

    def cancel(self, wait: ReadWait) -> None:
        """End a wait without calling its callback, unless it has ended already."""
        self._waits.cancel(wait)

    def _wait_failed(self, text: str) -> None:
        self.counters.failures += 1
        self._warn(text)

    def _warn(self, text: str) -> None:
        if self._warnings.may():
            log.warning("reads from object storage fail, and are repeated", reason=text)

    def _sweep(self, now_us: int) -> bool:
        for piece in [each for each, due_us in self._failed.items() if due_us <= now_us]:
            del self._failed[piece]
            self._cache.remove(piece)
        for piece in [each for each in self._queue if each.asked_us <= now_us - 2 * TIMEOUT_US]:
            if not piece.holders:
                del self._queue[piece]
                self._cache.remove(piece)
        self._downloads.repeat_stalled()
        self._waits.arrived_us = self._downloads.arrived_us
        self.streams.sweep()
        self._cache.give_up_unused(now_us - UNUSED_US, self.streams.is_inside)
        self._cache.expire(now_us - IDLE_US)
        self._start()
        return bool(self._cache.pieces or self.streams)

    # --- the requests

    def _start(self) -> None:
        """Send queued requests, as far as the limits on requests and memory allow.

        A request for which nobody waits any more may not evict cached data that is still to be
        read.
        """
        while self._queue and len(self._downloads) < self.limits.requests:
            piece = next(iter(self._queue))
            keep_bytes = self.limits.cache_bytes - piece.memory_bytes
            if not self._cache.shrink(keep_bytes, unread_too=piece.holders > 0):
                awaited = next((each for each in self._queue if each.holders), None)
                if awaited is None:
                    return
                piece, keep_bytes = awaited, self.limits.cache_bytes - awaited.memory_bytes
                will_free = len(self._downloads) or self._waits.woken
                if not self._cache.shrink(keep_bytes, unread_too=True) and will_free:
                    return
            del self._queue[piece]
            self._request(piece)

    def _request(self, piece: CachedPiece) -> None:
        self._cache.size += piece.memory_bytes
        self._waits.sweep_later()
        finished = partial(self._finished, piece)
        self._downloads.start(piece.name, piece.position, piece.length, finished)

    def _count_request(self) -> None:
        self.counters.requests += 1

    def _finished(self, piece: CachedPiece, result: bytes | ObjectStoreError) -> None:
        self._error = ""
        if isinstance(result, ObjectMissing):
            self._lost(piece, str(result))
        elif isinstance(result, ObjectStoreError):
            self._error, self._error_us = str(result), self._reactor.now_us()
            self._fail(piece, str(result))
        else:
            self.counters.read_bytes += len(result)
            self._arrived(piece, result)
        if piece.failure:
            self._cache.size -= piece.memory_bytes
        self._waits.wake(piece, piece.failure)
        self._start()

    def _arrived(self, piece: CachedPiece, data: bytes) -> None:
        try:
            if piece.number == INDEX:
                piece.index = RemoteIndex(piece.segment, data)
                self._is_sound(piece)
            elif len(data) == piece.length:
                piece.data = data
            else:
                raise ValueError(
                    f"the segment has fewer than {piece.segment.size} bytes, its recorded size"
                )
        except ValueError as error:
            self._damaged(piece, str(error))
            return
        self._cache.use(piece, self._reactor.now_us())

    def _damaged(self, piece: CachedPiece, text: str) -> None:
        self._lost(piece, f"the object {piece.name} is damaged: {text}")

    def _lost(self, piece: CachedPiece, text: str) -> None:
        self.counters.damaged += 1
        found = Damage(piece.segment, piece.number, text)
        folder = piece.segment.prefix
        self.damage[folder] = min(found, self.damage.get(folder, found))
        self._fail(piece, text)

    def _is_sound(self, piece: CachedPiece) -> None:
        self._failures.pop((piece.segment, piece.number), None)
        known = self.damage.get(piece.segment.prefix)
        if known is not None and (known.segment, known.number) == (piece.segment, piece.number):
            del self.damage[piece.segment.prefix]

    def _fail(self, piece: CachedPiece, text: str) -> None:
        piece.failure = text
        count = self._failures.pop((piece.segment, piece.number), 0)
        self._failures[piece.segment, piece.number] = min(count + 1, DOUBLINGS_MAX)
        if len(self._failures) > QUEUED_MAX:
            self._failures.popitem(last=False)
        self._failed[piece] = self._reactor.now_us() + (RETRY_US << count)
        self._warn(text)


def _pieces_after(
    segments: Iterable[RemoteSegment], position: int
) -> Iterator[tuple[RemoteSegment, int]]:
    for at, segment in enumerate(segments):
        first = INDEX if at else chunks_of(position)
        for number in range(first, chunks_of(segment.size)):
            yield segment, number
