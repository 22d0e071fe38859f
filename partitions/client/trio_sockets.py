"""Implements `Network` for programs on trio. Connecting, TLS handshakes and SASL use threads."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import Any, Final, TypeVar

import trio
from trio.lowlevel import notify_closing, wait_readable, wait_writable

from partitions import wire
from partitions.client import Address, ClientConnection
from partitions.client.socket_base import READ_BYTES, SocketConnection, SocketNetwork
from raftlog.host.threads import in_thread

T = TypeVar("T")
R = TypeVar("R", bound=wire.Response)

_THREADS: Final = trio.CapacityLimiter(256)
"""At most this many threads open connections to brokers at once. trio's default limit is too small,
because connecting to a machine that is off occupies a thread for a long time."""


async def gather(works: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
    """Run coroutines concurrently on trio, and return their results in order.

    The first exception cancels the others, and is raised without an exception group.
    """
    results, errors = dict[int, T](), list[Exception]()

    async def run(number: int) -> None:
        try:
            results[number] = await works[number]
        except Exception as error:  # raised in the caller
            errors.append(error)
            nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        for number in range(len(works)):
            nursery.start_soon(run, number)
    if errors:
        raise errors[0]
    return [results[number] for number in range(len(works))]


class TrioSockets(SocketNetwork):
    """Implements the client's `Network` with non-blocking sockets on trio."""

    async def sleep(self, seconds: float) -> None:
        """Suspend the calling task for this many seconds."""
        await trio.sleep(seconds)

    async def gather(self, works: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
        """Run coroutines concurrently, and return their results in order, or raise the first
        exception."""
        return await gather(works)

    def connection(self, address: Address) -> ClientConnection:
        """Return a new connection for trio tasks, which is not open yet."""
        return _Connection(self, address)


class _Connection(SocketConnection):
    """Implements `ClientConnection` for trio tasks, which take turns.

    A request's timeout starts when its task gets the connection. A task that is cancelled while it
    waits for its response leaves the connection usable: the next task skips that response.
    """

    def __init__(self, network: TrioSockets, address: Address) -> None:
        super().__init__(network, address)
        self._opening, self._turn = trio.Lock(), trio.Lock()
        self._is_open = self._is_waiting = False
        self._unanswered = 0

    @property
    def is_closed(self) -> bool:
        is_idle = self._is_open and not self._turn.locked() and not self._unanswered
        if self._has_responded and not self._closed and is_idle and self._has_input():
            self.close()
        return self._closed

    async def open(self, timeout_s: float) -> None:
        if self._is_open and not self._closed:
            return
        async with self._opening:
            if self._closed:
                raise self._failure
            if not self._is_open:
                try:
                    await self._open(timeout_s, _in_thread)
                except BaseException as error:
                    self._end(error)
                    raise
                self._is_open = True

    async def request(self, request: wire.Request[R], version: int, timeout_s: float) -> R:
        async with self._turn:
            if not self._closed:
                await self._authenticate_if_due(timeout_s, _in_thread)
            return await self._request(request, version, timeout_s)

    async def _request(self, request: wire.Request[R], version: int, timeout_s: float) -> R:
        if self._closed or self._socket is None:
            raise self._failure
        try:
            with trio.move_on_after(timeout_s):
                self._socket.setblocking(False)
                await self._send(self._socket, request, version)
                response = await self._receive(self._socket)
                assert isinstance(response, request.RESPONSE)
                self._responded(request.API_KEY)
                return response
            raise TimeoutError
        except (OSError, wire.MalformedFrame) as error:
            if not self.is_closed:
                self._end(self._explained(error, request.API_KEY))
            raise self._failure from None

    async def _send(self, opened: socket.socket, request: wire.Request[R], version: int) -> None:
        unsent = memoryview(self._frames.ask(request.API_KEY, version, request))
        try:
            while unsent:
                sent = await self._when_ready(opened, partial(opened.send, unsent), wait_writable)
                unsent = unsent[sent:]
        except trio.Cancelled:  # nothing can follow a part of a frame
            self.close()
            raise
        self._unanswered += 1

    async def _receive(self, opened: socket.socket) -> wire.Response:
        while True:
            data = await self._when_ready(opened, partial(opened.recv, READ_BYTES), wait_readable)
            if not data:
                raise ConnectionResetError("the connection was closed without a response")
            responses = self._frames.receive(data)
            self._unanswered -= len(responses)
            if not self._unanswered:
                return responses[-1][1]
            await trio.lowlevel.checkpoint()

    async def _when_ready(
        self,
        opened: socket.socket,
        call: Callable[[], T],
        usual_wait: Callable[[socket.socket], Awaitable[None]],
    ) -> T:
        while True:
            try:
                return call()
            except BlockingIOError:
                wait = usual_wait
            except ssl.SSLWantReadError:
                wait = wait_readable
            except ssl.SSLWantWriteError:
                wait = wait_writable
            self._is_waiting = True
            try:
                await wait(opened)
            except trio.ClosedResourceError:
                raise self._failure from None
            finally:
                self._is_waiting = False

    def close(self) -> None:
        if self._is_waiting and not self._closed and self._socket is not None:
            notify_closing(self._socket)
        super().close()


async def _in_thread(call: Callable[[], T]) -> T:
    return await in_thread(call, _THREADS)
