"""Implements `Network` with blocking sockets and threads, for commands, live tests and benchmarks.

Its coroutines never suspend, so `run` needs no event loop.
"""

import select
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from queue import SimpleQueue
from typing import Any, Final

from partitions.clients.kafka import Address, ClientConnection
from partitions.clients.kafka.socket_base import Signal, SocketConnection, SocketNetwork
from partitions.protocol import wire

THREADS_MAX: Final = 32
_POLL_MAX_S: Final = 86_400
"""The longest single wait, because `poll` takes its milliseconds in 32 bits."""
_PREFIX_BYTES: Final = 4


def run[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine without an event loop, and return its result. It may only await `Sockets`."""
    try:
        work.send(None)
    except StopIteration as done:
        result: T = done.value
        return result
    work.close()
    raise RuntimeError("the coroutine awaits something other than `Sockets`")


class Sockets(SocketNetwork):
    """Implements the client's `Network` with blocking sockets, and with threads for concurrency."""

    reuses_buffers = False
    """If this is set, each new connection receives all Fetch responses into one buffer, without
    copying. The records of a response are then only valid until that connection's next fetch."""

    async def sleep(self, seconds: float) -> None:
        """Block the calling thread for this many seconds."""
        time.sleep(seconds)  # noqa: ASYNC251

    async def gather[T](self, works: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
        """Run coroutines in threads, and return their results in order, or raise the first
        exception.

        Neither Ctrl-C nor the exit of the process waits for the threads. If the machine is short
        of threads, the coroutines share fewer, or run one after the other in the calling thread.
        """
        if len(works) <= 1:
            return [await work for work in works]
        waiting, results, errors = deque(enumerate(works)), dict[int, T](), list[BaseException]()

        def serve() -> None:
            with suppress(IndexError):  # nothing is waiting
                while True:
                    number, work = waiting.popleft()
                    try:
                        results[number] = run(work)
                    except BaseException as error:  # raised in the caller
                        errors.append(error)

        threads = []
        with suppress(RuntimeError):  # No further thread can be started.
            for _ in works[:THREADS_MAX]:
                thread = threading.Thread(target=serve, daemon=True)
                thread.start()
                threads.append(thread)
        if not threads:
            return [await work for work in works]
        for thread in threads:
            thread.join()
        if errors:
            raise errors[0]
        return [results[number] for number in range(len(works))]

    def connection(self, address: Address) -> ClientConnection:
        """Return a new blocking connection, which is not open yet."""
        kind = _ReusingConnection if self.reuses_buffers else _Connection
        return kind(self, address)


class _Signal:
    def __init__(self) -> None:
        self._wakes = SimpleQueue[None]()

    def set(self) -> None:
        self._wakes.put(None)

    async def wait(self) -> None:
        self._wakes.get()


class _Connection(SocketConnection):
    """Implements `ClientConnection` for threads."""

    def __init__(self, network: Sockets, address: Address) -> None:
        super().__init__(network, address)
        self._opening = threading.Lock()

    async def open(self, timeout_s: float) -> None:
        with self._opening:
            await self._open(timeout_s)

    def _signal(self) -> Signal:
        return _Signal()

    async def _wait_for_socket(self, opened: socket.socket, writes: bool, left_s: float) -> None:
        poll = select.poll()
        poll.register(opened, select.POLLIN | select.POLLOUT if writes else select.POLLIN)
        poll.poll(min(left_s, _POLL_MAX_S) * 1000)

    async def _blocking[T](self, call: Callable[[], T]) -> T:
        return call()


class _ReusingConnection(_Connection):
    """Receives each Fetch response into the same buffer. So no request overlaps with another."""

    def __init__(self, network: Sockets, address: Address) -> None:
        super().__init__(network, address)
        self._buffer = memoryview(bytearray(_PREFIX_BYTES))
        self._filled = 0

    async def request[R: wire.Response](
        self, request: wire.Request[R], version: int, timeout_s: float, alone: bool = False
    ) -> R:
        return await super().request(request, version, timeout_s, alone=True)

    def _receive(self, opened: socket.socket) -> int:
        in_flight = self._pipeline.in_flight
        if not in_flight or in_flight[0].request.API_KEY is not wire.ApiKey.FETCH:
            return super()._receive(opened)
        count = opened.recv_into(self._buffer[self._filled :])
        self._filled += count
        if self._filled < _PREFIX_BYTES:
            return count
        size = int.from_bytes(self._buffer[:_PREFIX_BYTES], signed=True)
        end = _PREFIX_BYTES + size
        if not 0 < size <= self._network.response_bytes_max or self._filled > end:
            raise wire.MalformedFrame(
                f"a frame of {size} bytes is announced, which is not a valid size"
            )
        if end > len(self._buffer):
            larger = memoryview(bytearray(end + size // 2))
            larger[: self._filled] = self._buffer[: self._filled]
            self._buffer = larger
        elif self._filled == end:
            self._filled = 0
            frame = self._buffer[_PREFIX_BYTES:end]
            self._responded(self._pipeline.answer(frame, time.monotonic()))
        return count
