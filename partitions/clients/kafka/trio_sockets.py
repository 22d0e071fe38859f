"""Implements `Network` for programs on trio. Connecting, TLS handshakes and SASL use threads."""

import socket
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Final

import trio
from trio.lowlevel import wait_readable, wait_writable

from partitions.clients.kafka import Address, ClientConnection
from partitions.clients.kafka.socket_base import Signal, SocketConnection, SocketNetwork
from raftlog.host.threads import in_thread

_THREADS: Final = trio.CapacityLimiter(256)
"""At most this many threads open connections to brokers at once. trio's default limit is too small,
because connecting to a machine that is off occupies a thread for a long time."""


async def gather[T](works: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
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

    async def gather[T](self, works: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
        """Run coroutines concurrently, and return their results in order, or raise the first
        exception."""
        return await gather(works)

    def connection(self, address: Address) -> ClientConnection:
        """Return a new connection for trio tasks, which is not open yet."""
        return _Connection(self, address)


class _Signal:
    def __init__(self) -> None:
        self._event = trio.Event()

    def set(self) -> None:
        self._event.set()

    async def wait(self) -> None:
        await self._event.wait()
        self._event = trio.Event()


class _Connection(SocketConnection):
    """Implements `ClientConnection` for trio tasks."""

    def __init__(self, network: TrioSockets, address: Address) -> None:
        super().__init__(network, address)
        self._opening = trio.Lock()

    async def open(self, timeout_s: float) -> None:
        if self._closed or not self._is_open:
            async with self._opening:
                await self._open(timeout_s)

    def _signal(self) -> Signal:
        return _Signal()

    async def _wait_for_socket(self, opened: socket.socket, writes: bool, left_s: float) -> None:
        with trio.move_on_after(left_s) as scope:
            if not writes:
                await wait_readable(opened)
                return

            async def end_when_writable() -> None:
                await wait_writable(opened)
                scope.cancel()

            async def end_when_readable() -> None:
                await wait_readable(opened)
                scope.cancel()

            await gather([end_when_writable(), end_when_readable()])

    async def _blocking[T](self, call: Callable[[], T]) -> T:
        return await in_thread(call, _THREADS)

    async def _let_others_run(self) -> None:
        await trio.lowlevel.checkpoint()

    def _is_cancellation(self, error: BaseException) -> bool:
        if isinstance(error, BaseExceptionGroup):
            return all(map(self._is_cancellation, error.exceptions))
        return isinstance(error, trio.Cancelled)
