"""Implements `Network` with blocking sockets and threads, for commands, live tests and benchmarks.

Its coroutines never suspend, so `run` needs no event loop.
"""

from __future__ import annotations

import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final, TypeVar

from partitions import wire
from partitions.client import Address, ClientConnection
from partitions.client.dialing import left_s
from partitions.client.socket_base import READ_BYTES, SocketConnection, SocketNetwork

T = TypeVar("T")
R = TypeVar("R", bound=wire.Response)

THREADS_MAX: Final = 32


def run(work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine without an event loop, and return its result. It may only await `Sockets`."""
    try:
        work.send(None)
    except StopIteration as done:
        result: T = done.value
        return result
    work.close()
    raise RuntimeError("the coroutine awaits something other than `Sockets`")


async def _at_once(call: Callable[[], T]) -> T:
    return call()


def _filled(opened: socket.socket, buffer: memoryview, deadline: float) -> memoryview:
    rest = buffer
    while rest:
        opened.settimeout(left_s(deadline))
        if not (count := opened.recv_into(rest)):
            raise ConnectionResetError("the connection was closed without a response")
        rest = rest[count:]
    return buffer


class Sockets(SocketNetwork):
    """Implements the client's `Network` with blocking sockets, and with threads for concurrency."""

    reuses_buffers = False
    """If this is set, each new connection receives all Fetch responses into one buffer, without
    copying. The records of a response are then only valid until that connection's next fetch."""

    async def sleep(self, seconds: float) -> None:
        """Block the calling thread for this many seconds."""
        time.sleep(seconds)  # noqa: ASYNC251

    async def gather(self, works: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
        """Run coroutines in threads, and return their results in order, or raise the first
        exception.

        Neither Ctrl-C nor the exit of the process waits for the threads.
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

        threads = [threading.Thread(target=serve, daemon=True) for _ in works[:THREADS_MAX]]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        if errors:
            raise errors[0]
        return [results[number] for number in range(len(works))]

    def connection(self, address: Address) -> ClientConnection:
        """Return a new blocking connection, which is not open yet."""
        return _Connection(self, address)


class _Connection(SocketConnection):
    """Implements `ClientConnection` for threads, which take turns.

    A request's timeout starts when its thread gets the connection.
    """

    def __init__(self, network: Sockets, address: Address) -> None:
        super().__init__(network, address)
        self._turn = threading.RLock()
        self._closing = threading.RLock()
        self._buffer = memoryview(bytearray()) if network.reuses_buffers else None

    @property
    def is_closed(self) -> bool:
        if self._has_responded and not self._closed and self._turn.acquire(blocking=False):
            try:
                if self._has_input():
                    self.close()
            finally:
                self._turn.release()
        if self._closed:
            self.close()
        return self._closed

    def close(self) -> None:
        with self._closing:
            super().close()

    def _free(self, ended: socket.socket) -> None:
        """Close the socket, unless another thread is using it. That thread closes it afterwards.

        Otherwise OpenSSL could go on using a descriptor number that already belongs to another
        file.
        """
        if self._turn.acquire(blocking=False):
            try:
                ended.close()
            finally:
                self._turn.release()

    @contextmanager
    def _taking_turn(self) -> Iterator[None]:
        try:
            with self._turn:
                yield
        finally:
            if self._closed:
                self.close()

    async def open(self, timeout_s: float) -> None:
        with self._taking_turn():
            if self._closed:
                raise self._failure
            if self._socket is None:
                try:
                    await self._open(timeout_s, _at_once)
                except BaseException as error:
                    self._end(error)
                    raise

    async def request(self, request: wire.Request[R], version: int, timeout_s: float) -> R:
        with self._taking_turn():
            if not self._closed:
                await self._authenticate_if_due(timeout_s, _at_once)
            return await self._request(request, version, timeout_s)

    async def _request(self, request: wire.Request[R], version: int, timeout_s: float) -> R:
        if self._closed or self._socket is None:
            raise self._failure
        try:
            response = self._exchange(self._socket, request, version, timeout_s)
        except (OSError, wire.MalformedFrame) as error:
            self._end(self._explained(error, request.API_KEY))
            raise self._failure from None
        except BaseException:  # Ctrl-C: the response may still come
            self.close()
            raise
        self._responded(request.API_KEY)
        return response

    def _exchange(
        self, opened: socket.socket, request: wire.Request[R], version: int, timeout_s: float
    ) -> R:
        deadline = time.monotonic() + timeout_s
        opened.settimeout(left_s(deadline))
        opened.sendall(self._frames.ask(request.API_KEY, version, request))
        if self._buffer is not None and request.API_KEY is wire.ApiKey.FETCH:
            size = int.from_bytes(_filled(opened, memoryview(bytearray(4)), deadline), signed=True)
            if not 0 < size <= self._network.response_bytes_max:
                raise wire.MalformedFrame(
                    f"a frame of {size} bytes is announced, which is not a valid size"
                )
            if size > len(self._buffer):
                self._buffer = memoryview(bytearray(size + size // 2))
            _, response = self._frames.answer(_filled(opened, self._buffer[:size], deadline))
            assert isinstance(response, request.RESPONSE)
            return response
        while True:
            opened.settimeout(left_s(deadline))
            if not (data := opened.recv(READ_BYTES)):
                raise ConnectionResetError("the connection was closed without a response")
            for _, response in self._frames.receive(data):
                assert isinstance(response, request.RESPONSE)
                return response
