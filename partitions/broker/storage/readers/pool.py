"""Runs the threads that read partition files for the event loop, and orders their reads.

Reads are taken alternately from two queues. One has clients' new reads. The other has urgent reads,
and those of operations that already hold data from an earlier read. Read-ahead only uses the
capacity that is left. A thread opens and closes the file itself, so its descriptor is never closed
under it. Everything but `_Job` runs on the event loop.
"""

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from partitions.broker.storage.readers.budget import ReadBudget
from partitions.broker.storage.readers.buffer import ReadBlock, ReadBuffer
from partitions.broker.storage.readers.waits import Waits
from raftlog.disk.cold_reads import TRANSIENT
from raftlog.errors import CorruptLog, ReadDone, WouldBlock
from raftlog.logs import WarningLimit, get_logger
from raftlog.seams import File, FileSystem, Reactor

log = get_logger()

RUN_CHUNKS = 4
"""Once this many consecutive chunks (64 KiB each by default) of a file were read, the access counts
as sequential. The pool then reads ahead, and keeps the data out of the page cache."""
AHEAD_CHUNKS_MIN, AHEAD_CHUNKS_MAX = 8, 64
THREADS_MAX = 64
QUEUED_MAX = 20_000
HELD_BYTES_MAX = 256 * 1024 * 1024
"""While a read operation waits for more data, at most this many bytes that it has already read are
kept from eviction. That is more than the largest batch."""
IDLE_US = 10_000_000
"""Buffered data is freed if nobody uses it for this time."""


class ReadLimits(NamedTuple):
    """The settings of a `ReadPool`."""

    threads: int = 8
    buffer_bytes: int = 64 * 1024 * 1024
    timeout_us: int = 10_000_000
    chunk_bytes: int = 64 * 1024
    """Reads from the disk are multiples of this size, which never changes while the pool runs."""


@dataclass(slots=True)
class ReadCounters:
    """The read pool's totals since the broker started, for the metrics."""

    reads: int = 0
    """Disk reads that a request needed, without `reads_ahead`."""
    reads_ahead: int = 0
    read_bytes: int = 0
    failures: int = 0
    """Reads that failed with a retriable error, such as a timeout."""


class _Job:
    """Reads one range of a file from the disk, when a worker thread calls it."""

    __slots__ = ("_before", "_fs", "_once", "_place", "data", "was_cold")

    def __init__(
        self, fs: FileSystem, block: ReadBlock, before: Callable[[str], None], *, once: bool
    ) -> None:
        self._before = before
        self._fs = fs
        self._place = block.path, block.size, block.position
        self._once = once
        self.data = b""
        self.was_cold = False

    def __call__(self) -> None:
        path, length, position = self._place
        self._before(path)
        with closing(self._fs.try_open(path)) as file:
            data = file.pread_nowait(length, position)  # the newest data stays in the page cache
            if data is None:
                self.was_cold = True
                data = (file.pread_once if self._once else file.pread)(length, position)
        self.data = data


class ReadPool:
    """Reads blocks of partition files on threads, for all logs of a broker."""

    def __init__(self, fs: FileSystem, reactor: Reactor, limits: ReadLimits | None = None) -> None:
        self.limits = limits or ReadLimits()
        self.counters = ReadCounters()
        self.buffer = ReadBuffer()
        self.budget = ReadBudget(reactor)
        self.running = 0
        self.used: list[ReadBlock] = []
        """The blocks that the current operation has used, which are not evicted if it has to wait
        for more. Leaving `FileCache.nowait` clears the list."""
        self.on_opened: Callable[[str], None] = lambda path: None
        """Called with the path of each file that a thread has read."""
        self.before_read: Callable[[str], None] = lambda path: None
        """Called on the reading thread, with the path that it is about to read."""
        self._fs = fs
        self._reactor = reactor
        self._chunk_bytes = self.limits.chunk_bytes
        self._queues: tuple[dict[ReadBlock, None], dict[ReadBlock, None]] = {}, {}
        """Clients' new reads; and urgent reads, with those of operations that already hold data."""
        self._urgent_is_next = True
        self._waits = Waits(
            reactor,
            self.budget,
            from_disk=True,
            timeout_us=lambda: self.limits.timeout_us,
            on_failure=self._failed,
            on_release=self._start,
            on_sweep=self._sweep,
        )
        self._warnings = WarningLimit(reactor)

    @property
    def queued(self) -> int:
        """The number of reads that wait for a thread, or for memory."""
        return len(self._queues[False]) + len(self._queues[True])

    @property
    def is_crowded(self) -> bool:
        """Whether a further read would wait long. A client then gets only one read at a time."""
        return self.queued >= self.limits.threads

    # --- reading

    def read(
        self, path: str, length: int, position: int, opened: Callable[[str], File | None]
    ) -> bytes:
        """Read from the pool's buffer or from the page cache, without waiting for the disk.

        Raises WouldBlock if the bytes are in neither, and CorruptLog if a thread has failed to read
        them. The callback `opened(path)` must return the open file, or None if opening it might
        block.
        """
        chunks, end = self.buffer.files.get(path), position + length
        if chunks is None:
            return self._cached(path, position, end, opened)
        pieces: list[bytes | memoryview] = []
        at, last = position, None
        while at < end:
            block = chunks.get(at // self._chunk_bytes)
            if block is not None and block.error is not None:
                raise CorruptLog(str(block.error))
            if block is not None and block.data and at < block.position + block.size:
                pieces.append(self._piece(block, block.data, at, end))
                at, last = at + len(pieces[-1]), block
                continue
            stop = self._next_finished(chunks, at, end)
            if block is not None and block.data is not None:  # it has met the end of the file
                self.used.append(block)
                self.on_opened(path)
            pieces.append(self._cached(path, at, stop, opened))
            at, last = at + len(pieces[-1]), None
            if at < stop:
                break
        data = b"".join(pieces)
        if last is not None and last.run >= RUN_CHUNKS:
            self._read_ahead(last, chunks, end, length)
        return data

    def _piece(self, block: ReadBlock, data: bytes, at: int, end: int) -> memoryview:
        self.used.append(block)
        to_end = end > block.position + block.size - self._chunk_bytes
        self.buffer.use(block, self._reactor.now_us(), to_end=to_end)
        piece = memoryview(data)[at - block.position : end - block.position]
        self.budget.spend(len(piece))
        return piece

    def _next_finished(self, chunks: dict[int, ReadBlock], at: int, end: int) -> int:
        """Return the position of the next buffered chunk after the one at byte `at`, or `end`."""
        unit = self._chunk_bytes
        for number in range(at // unit + 1, -(-end // unit)):
            if number in chunks and chunks[number].data:
                return number * unit
        return end

    def _cached(self, path: str, at: int, end: int, opened: Callable[[str], File | None]) -> bytes:
        file = opened(path)
        data = None if file is None else file.pread_nowait(end - at, at)
        if data is None:
            raise self.missing(path, at, end)
        self.budget.spend(len(data))
        return data

    def missing(self, path: str, at: int, end: int) -> WouldBlock:
        """Return the WouldBlock for bytes `at` to `end`; waiting on it has a thread read them."""
        has_begun = any(block.waking for block in self.used)
        held = list(dict.fromkeys(self.used)) if has_begun else []
        if sum(block.size for block in held) > HELD_BYTES_MAX:
            return self.refusal(f"{path}: one operation reads more than {HELD_BYTES_MAX} bytes")
        unit = self._chunk_bytes
        return WouldBlock(partial(self._wait, path, at // unit, -(-end // unit), held))

    def refusal(self, text: str) -> WouldBlock:
        """Return a WouldBlock whose wait fails with the retriable error `text`, after a pause."""
        return WouldBlock(lambda callback, urgent: self._waits.fail_later(callback, text))

    def drop(self, path: str) -> None:
        """Evict a file that was truncated, replaced or removed, and retry the reads that wait."""
        for block in dict.fromkeys(self.buffer.files.get(path, {}).values()):
            self._remove(block)
            self._waits.wake(block)

    def _remove(self, block: ReadBlock) -> None:
        self.buffer.remove(block)
        for queue in self._queues:
            queue.pop(block, None)

    # --- waiting

    def _wait(
        self,
        path: str,
        first: int,
        stop: int,
        held: list[ReadBlock],
        callback: ReadDone,
        urgent: bool,
    ) -> None:
        block = self.buffer.files.get(path, {}).get(first)
        clients, others = self._queues
        if block is None or block.data is not None:
            if self.queued >= QUEUED_MAX:
                self._waits.fail_later(callback, f"{QUEUED_MAX} reads wait for the disk")
                return
            block = self.buffer.add(path, first, stop, self._chunk_bytes)
            clients[block] = None
        if (urgent or held) and block in clients:
            others[block] = clients.pop(block)
        block.asked_us = self._reactor.now_us()
        self._waits.add(block, [*held, block], callback)
        if block.error is not None:
            self._waits.wake(block)
        self._waits.sweep_later()
        self._start()

    def _failed(self, text: str) -> None:
        self.counters.failures += 1
        if self._warnings.may():
            log.warning("reads are slow or fail, and are repeated", reason=text, queued=self.queued)

    def _sweep(self, now_us: int) -> bool:
        for block in self.buffer.finished():
            if not block.holders and block.asked_us < now_us - IDLE_US:
                self.buffer.remove(block)
        self._start()
        return bool(self.buffer.files or self.buffer.size)

    # --- the threads

    def _start(self) -> None:
        while self.queued and self.running < self.limits.threads:
            clients, others = self._queues
            queue = others if others and self._urgent_is_next else clients or others
            block = next(iter(queue))
            forsaken_us = self._reactor.now_us() - 2 * self.limits.timeout_us
            if not block.waits and block.asked_us < forsaken_us:
                self._remove(block)
                continue
            keep_bytes = self.limits.buffer_bytes - block.size
            if not self.buffer.shrink(keep_bytes, unread_too=True):
                if self.running or self._waits.woken:
                    return
                if others and self.buffer.size:  # operations that hold memory have to end
                    is_over = self.buffer.size > self.limits.buffer_bytes  # due to the last one
                    queue, block = others, next(reversed(others) if is_over else iter(others))
            del queue[block]
            self._urgent_is_next = queue is clients
            self.counters.reads += 1
            self._run(block)

    def _read_ahead(
        self, last: ReadBlock, chunks: dict[int, ReadBlock], end: int, length: int
    ) -> None:
        """Prefetch what follows a sequential read of `length` bytes, which ended in `last`."""
        unit = self._chunk_bytes
        if self.queued or 2 * self.running >= self.limits.threads:
            return
        count = min(max(-(-length // unit), AHEAD_CHUNKS_MIN), AHEAD_CHUNKS_MAX)
        wanted, first = -(-end // unit) + count, last.first
        while first < wanted and (block := chunks.get(first)) is not None:
            if block.data is not None and block.size < (block.stop - block.first) * unit:
                return  # the end of the file
            first = block.stop
        stop = max(wanted, first + count // 2)
        keep_bytes = self.limits.buffer_bytes * 3 // 4 - (stop - first) * unit
        last.holders += 1
        if first < wanted and self.buffer.shrink(keep_bytes, unread_too=False):
            self.counters.reads_ahead += 1
            self._run(self.buffer.add(last.path, first, stop, unit))
        last.holders -= 1

    def _run(self, block: ReadBlock) -> None:
        self.running += 1
        self.buffer.size += block.size
        is_much = block.run + block.stop - block.first >= RUN_CHUNKS
        job = _Job(
            self._fs,
            block,
            self.before_read,
            once=is_much and not self.buffer.was_read_before(block),
        )
        self._reactor.offload_read(job, partial(self._finished, block, job))

    def _finished(self, block: ReadBlock, job: _Job, error: BaseException | None) -> None:
        if error is not None and not isinstance(error, OSError | MemoryError):
            raise error
        self.running -= 1
        self.counters.read_bytes += len(job.data)
        block.asked_us = self._reactor.now_us()
        text = "" if error is None else f"{block.path} cannot be read at {block.position}: {error}"
        is_damage = isinstance(error, OSError) and error.errno not in TRANSIENT
        if block.is_dropped or (error is not None and not (is_damage and block.waits)):
            self.buffer.size -= block.size
            self._remove(block)
            self._waits.wake(block, text)
        else:
            if is_damage:
                block.error = CorruptLog(f"{text}. This replica must not vote")
            else:
                block.data = job.data
                self.on_opened(block.path)
            self.buffer.finish(block, len(job.data), was_cold=job.was_cold)
            self._waits.wake(block)
        self._start()
