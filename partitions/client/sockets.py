"""The `Network` of commands, live tests and benchmarks: blocking sockets, and threads.

Its coroutines never suspend, so `run` needs no event loop.
"""

from __future__ import annotations

import math
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, TypeVar

from partitions import wire
from partitions.client import Address, ClientError, Connection, Failure
from partitions.client.dialing import dial, left_s, resolve
from partitions.client.retry import READS
from partitions.client.security import Security

T = TypeVar("T")
R = TypeVar("R", bound=wire.Response)

READ_BYTES: Final = 1 << 18
THREADS_MAX: Final = 32
LOGIN_USED: Final = 0.85
"""After this share of a login's lifetime, the next request gets a new connection."""
NO_SECURITY: Final = Security()


def run(work: Coroutine[Any, Any, T]) -> T:
    """The result of a coroutine that only awaits `Sockets`."""
    try:
        work.send(None)
    except StopIteration as done:
        result: T = done.value
        return result
    work.close()
    raise RuntimeError("the coroutine awaits something other than `Sockets`")


class Sockets:
    """Implements `Network`."""

    def __init__(
        self,
        client_id: str,
        security: Security = NO_SECURITY,
        *,
        response_bytes_max: int = wire.FRAME_BYTES_MAX,
        lookup_s: float = 0.0,
        on_slow_lookup: Callable[[str], None] | None = None,
        doubts_settings: bool = False,
    ) -> None:
        """`lookup_s`: the time for a name server, if that is more than a connection has.

        `doubts_settings`: until a broker has served a request, a connection that is closed at a
        read means that the port wants TLS or a login. ApiVersions is served without a login.
        """
        self.client_id = client_id
        self.security = security
        self.response_bytes_max = response_bytes_max
        self.lookup_s = lookup_s
        self.on_slow_lookup = on_slow_lookup
        self.doubts_settings = doubts_settings

    def now_s(self) -> float:
        """See `Network`."""
        return time.monotonic()

    def wall_ms(self) -> int:
        """See `Network`."""
        return time.time_ns() // 1_000_000

    async def sleep(self, seconds: float) -> None:
        """See `Network`."""
        time.sleep(seconds)  # noqa: ASYNC251

    async def gather(self, works: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
        """See `Network`. Neither Ctrl-C nor the end of the process waits for the threads."""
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

    def connection(self, address: Address) -> Connection:
        """See `Network`."""
        return _Connection(self, address)


class _Connection:
    """Implements `Connection`. Threads take turns; the time of a request begins with its turn."""

    def __init__(self, network: Sockets, address: Address) -> None:
        self._network = network
        self._address = address
        self._frames = wire.Client(network.client_id, network.response_bytes_max)
        self._turn = threading.RLock()
        self._socket: socket.socket | None = None
        self._closed = self._has_responded = False
        self._login_ends = math.inf
        self._failure: Exception = ConnectionAbortedError("the connection was closed")
        """For those who were waiting for their turn when it was closed."""

    @property
    def is_closed(self) -> bool:
        if self._has_responded and not self._closed and self._turn.acquire(blocking=False):
            try:
                if time.monotonic() >= self._login_ends or self._has_input():
                    self.close()
            finally:
                self._turn.release()
        return self._closed

    def _has_input(self) -> bool:
        """Between requests, a broker sends nothing but the end."""
        assert self._socket is not None
        try:
            self._socket.settimeout(0)
            socket.socket.recv(self._socket, 1, socket.MSG_PEEK)  # below TLS
        except OSError as error:
            return not isinstance(error, BlockingIOError)
        return True

    async def open(self, timeout_s: float) -> None:
        with self._turn:
            if self._closed:
                raise self._failure
            if self._socket is None:
                try:
                    await self._open(timeout_s)
                except BaseException as error:
                    self._failure = error if isinstance(error, Exception) else self._failure
                    self.close()
                    raise

    async def _open(self, timeout_s: float) -> None:
        network, host = self._network, self._address.host
        resolve(host, max(timeout_s, network.lookup_s), network.on_slow_lookup)
        began = time.monotonic()
        self._socket = dial(self._address, timeout_s)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        context, login = network.security
        try:
            if context is not None:
                from partitions.client.security import tls

                try:
                    self._socket = tls.encrypted(self._socket, host, context)
                except tls.Refused as error:
                    raise ClientError(str(error), Failure.SETTINGS) from error
            if login is not None:
                from partitions.client.security.logins import log_in

                if lifetime_ms := await log_in(
                    self, login, host, partial(left_s, began + timeout_s)
                ):
                    self._login_ends = began + LOGIN_USED * lifetime_ms / 1000
        except TimeoutError as error:
            raise ClientError(f"no response within {timeout_s:g} s", Failure.NO_RESPONSE) from error

    async def request(self, request: wire.Request[R], version: int, timeout_s: float) -> R:
        with self._turn:
            if self._closed or self._socket is None:
                raise self._failure
            try:
                response = self._exchange(self._socket, request, version, timeout_s)
            except (OSError, wire.MalformedFrame) as error:
                self._failure = self._explained(error, request.API_KEY)
                self.close()
                raise self._failure from None
            except BaseException:  # Ctrl-C: the response may still come
                self.close()
                raise
            self._has_responded = True
            if request.API_KEY is not wire.ApiKey.API_VERSIONS:
                self._network.doubts_settings = False
            return response

    def _exchange(
        self, opened: socket.socket, request: wire.Request[R], version: int, timeout_s: float
    ) -> R:
        deadline = time.monotonic() + timeout_s
        opened.settimeout(left_s(deadline))
        opened.sendall(self._frames.ask(request.API_KEY, version, request))
        while True:
            opened.settimeout(left_s(deadline))
            if not (data := opened.recv(READ_BYTES)):
                raise ConnectionResetError("the connection was closed without a response")
            for _, response in self._frames.receive(data):
                assert isinstance(response, request.RESPONSE)
                return response

    def _explained(self, error: Exception, key: wire.ApiKey) -> Exception:
        """A port that wants another protocol closes the connection at the first request, or
        responds with bytes of TLS. TLS 1.3 refuses a client's certificate only then."""
        if key not in READS and key is not wire.ApiKey.SASL_HANDSHAKE:
            return error  # its outcome is unknown
        security, closed = self._network.security, isinstance(error, ConnectionError)
        if security.tls is not None:
            import ssl

            from partitions.client.security import tls

            closed = isinstance(error, tls.CLOSED)
            if isinstance(error, ssl.SSLError) and not closed and not self._has_responded:
                return ClientError(tls.advice(error), Failure.SETTINGS)
        if not self._network.doubts_settings or (isinstance(error, OSError) and not closed):
            return error
        found = "the connection was closed without a response" if closed else str(error)
        return ClientError(f"{found}{security.why_closed()}", Failure.SETTINGS)

    def close(self) -> None:
        self._closed = True
        if self._socket is not None:
            with suppress(OSError):  # it wakes a thread that waits for a response
                socket.socket.shutdown(self._socket, socket.SHUT_RDWR)
            self._socket.close()
