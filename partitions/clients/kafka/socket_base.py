"""The base classes of networks on real sockets: settings, clocks, connecting, TLS and
authentication.

`sockets` adds how threads wait, and `trio_sockets` how trio's tasks do.
"""

import math
import socket
import threading
import time
from abc import abstractmethod
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, Final, Protocol

from partitions.clients.kafka import Address, ClientConnection, ClientError, FailureStage
from partitions.clients.kafka.dialing import dial, left_s, resolve
from partitions.clients.kafka.errors import WHY_CLOSED_AT_ONCE, ClosedAtOnce
from partitions.clients.kafka.pipeline import LOGIN_APIS, NotSent, PipelinedCall, RequestPipeline
from partitions.clients.kafka.retry import READS
from partitions.clients.kafka.security import Authenticator, Security
from partitions.protocol import wire

READ_BYTES: Final = 1 << 18
LIFETIME_USED: Final = 0.85
"""After this fraction of a SASL session's lifetime, the next request is preceded by a new
authentication on the same connection (KIP-368)."""
MARGIN_S: Final = 5.0
"""A short session is renewed sooner: this long before its end, or at its half. A broker closes the
connection if a request arrives late."""
NO_SECURITY: Final = Security()


class SocketNetwork:
    """Holds the settings and the clocks that the blocking and the trio `Network` have in common."""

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
        """Store the settings that apply to all of a client's connections.

        A DNS lookup may take `lookup_s` seconds, or the timeout for connecting if that is longer.

        With `doubts_settings`, if a broker closes the connection on a read-only request, the error
        says that the port probably wants TLS or authentication. That guess is no longer made once a
        broker has served a request other than ApiVersions, which needs no authentication.
        """
        self.client_id = client_id
        self.security = security
        self.response_bytes_max = response_bytes_max
        self.lookup_s = lookup_s
        self.on_slow_lookup = on_slow_lookup
        self.doubts_settings = doubts_settings
        self.responding: set[Address] = set()
        """The addresses that have ever responded, and so have the client's setting of TLS."""

    def now_s(self) -> float:
        """Return the time in seconds on the monotonic clock."""
        return time.monotonic()

    def wall_ms(self) -> int:
        """Return the time in milliseconds since 1970."""
        return time.time_ns() // 1_000_000


class Signal(Protocol):
    """Wakes one thread or task."""

    def set(self) -> None:
        """End the present `wait`, or else the next one."""

    async def wait(self) -> None:
        """Wait for a `set`."""


class SocketConnection(ClientConnection):
    """Opens a socket to one broker, authenticates, and moves the bytes of a `RequestPipeline`.

    Nothing runs in the background. One of the callers is the *reader*: it waits for the socket, and
    reads and writes for all. When it leaves, it wakes the next. Subclasses only say how to wait.
    """

    def __init__(self, network: SocketNetwork, address: Address) -> None:
        self._network = network
        self._address = address
        codec = wire.WireClient(network.client_id, network.response_bytes_max)
        self._pipeline = RequestPipeline(codec)
        self._output = deque[memoryview]()
        """The frames that the socket has not taken yet."""
        self._lock = threading.RLock()
        """The lock for the pipeline and the socket's calls. Nobody waits while holding it."""
        self._socket: socket.socket | None = None
        self._users = 0
        """The number of callers that use the socket without the lock."""
        self._closed = self._is_open = self._has_responded = self._has_reader = False
        self._authenticator: Authenticator | None = None
        self._failure: Exception = ConnectionAbortedError("the connection was closed")
        """Raised to the callers that were waiting for the connection when it was closed."""

    @abstractmethod
    def _signal(self) -> Signal:
        """Return a new signal for a caller."""

    @abstractmethod
    async def _wait_for_socket(self, opened: socket.socket, writes: bool, left_s: float) -> None:
        """Wait at most `left_s` until the socket is readable, or with `writes` also writable."""

    @abstractmethod
    async def _blocking[T](self, call: Callable[[], T]) -> T:
        """Call a function that may block."""

    async def _let_others_run(self) -> None:
        """Give other callers a turn, and raise if this one is cancelled."""

    def _is_cancellation(self, error: BaseException) -> bool:
        """Return whether this exception can only have come from a wait, unlike that of Ctrl-C."""
        return False

    @property
    def is_closed(self) -> bool:
        """Return whether the connection can no longer be used."""
        with self._lock:
            if not (self._closed or self._users) and self._is_dead():
                self.close()
            return self._closed

    @property
    def is_receiving_records(self) -> bool:
        """Return whether a part of a Fetch response has arrived, and the rest has not."""
        with self._lock:
            return self._pipeline.is_receiving_records

    def _is_dead(self) -> bool:
        """Return whether the connection has failed while no caller was there to notice it."""
        if self._pipeline.in_flight:
            return self._pipeline.is_overdue(time.monotonic()) and not self._has_input()
        # No response is expected, so input means that the broker has closed the connection.
        return self._has_responded and self._has_input()

    def _has_input(self) -> bool:
        """Return whether the socket is readable."""
        assert self._socket is not None
        try:
            socket.socket.recv(self._socket, 1, socket.MSG_PEEK)  # below TLS
        except OSError as error:
            return not isinstance(error, BlockingIOError)
        return True

    # --- requests

    async def request[R: wire.Response](
        self, request: wire.Request[R], version: int, timeout_s: float, alone: bool = False
    ) -> R:
        """Send a request when the pipeline allows it, and return the response."""
        await self._let_others_run()
        signal, is_reader = self._signal(), False
        call: PipelinedCall[Any] = PipelinedCall(request, version, timeout_s, alone, signal.set)
        try:
            self._add(call)
            while call.outcome is None:
                with self._lock:
                    if not self._has_reader:
                        self._has_reader = is_reader = True
                await (self._read_until(call) if is_reader else signal.wait())
        except BaseException as error:
            self._abandon(call, error)
            raise
        finally:
            with self._lock:
                if is_reader:
                    self._has_reader = False
                if not self._has_reader and (following := self._pipeline.first_awaited()):
                    following.wake()
        response: R = call.result()
        return response

    def _add(self, call: PipelinedCall[Any]) -> None:
        with self._lock:
            self._pipeline.add(call, time.monotonic())
            self._write()

    def _abandon(self, call: PipelinedCall[Any], error: BaseException) -> None:
        with self._lock:
            if not self._is_cancellation(error):
                self.close()
                return
            self._pipeline.cancel(call)
            self._write()
            if self._output and self._pipeline.first_awaited() is None:
                self.close()  # otherwise the rest would be sent with some much later request

    async def _read_until(self, call: PipelinedCall[Any]) -> None:
        """Read and write for all callers, until this one's request has an outcome."""
        with self._using_socket():
            while call.outcome is None:
                if wait := self._step():
                    await wait
                elif call.outcome is None:
                    await self._let_others_run()

    def _step(self) -> Awaitable[None] | None:
        """Read and write what the socket allows at once. Return what to wait for, if anything."""
        with self._lock:
            pipeline, opened = self._pipeline, self._socket
            if self._closed or opened is None:
                self.close()
                return None
            if pipeline.waits_for_login(time.monotonic()):
                return self._authenticate_again()
            try:
                has_read = self._read(opened)
                self._write()
                if not pipeline.in_flight:
                    return None
                left = left_s(pipeline.deadline_s())
            except (OSError, wire.MalformedFrame) as error:
                self._end(self._explained(error))
                return None
            return None if has_read else self._wait_for_socket(opened, bool(self._output), left)

    def _write(self) -> None:
        """Give the socket as much as it takes of the requests that may be sent."""
        output = self._output
        output.extend(map(memoryview, self._pipeline.start(time.monotonic())))
        while output and self._socket is not None:
            try:
                sent = self._socket.send(output[0])
            except OSError as error:
                if not self._would_block(error):
                    self._end(self._explained(error))
                return
            if sent < len(output[0]):
                output[0] = output[0][sent:]
            else:
                output.popleft()

    def _read(self, opened: socket.socket) -> bool:
        """Read once, and return whether anything had arrived."""
        try:
            count = self._receive(opened)
        except OSError as error:
            if self._would_block(error):
                return False
            raise
        if not count:
            raise ConnectionResetError("the connection was closed without a response")
        return True

    def _receive(self, opened: socket.socket) -> int:
        """Give the socket's next bytes to the pipeline, and return their number."""
        data = opened.recv(READ_BYTES)
        for key in self._pipeline.receive(data, time.monotonic()):
            self._responded(key)
        return len(data)

    def _would_block(self, error: OSError) -> bool:
        if self._network.security.tls is None:
            return isinstance(error, BlockingIOError)
        import ssl

        return isinstance(error, BlockingIOError | ssl.SSLWantReadError | ssl.SSLWantWriteError)

    @contextmanager
    def _using_socket(self) -> Iterator[None]:
        """Keep the socket's descriptor, also if the connection is closed meanwhile.

        Otherwise a wait, or OpenSSL, could use a number that already belongs to another file.
        """
        with self._lock:
            self._users += 1
        try:
            yield
        finally:
            with self._lock:
                self._users -= 1
                if self._closed:
                    self.close()

    # --- connecting and authenticating

    async def _open(self, timeout_s: float) -> None:
        """Connect and authenticate, unless that is done. Only one caller at a time may do so."""
        if self._closed:
            raise self._failure
        if self._is_open:
            return
        with self._using_socket():
            try:
                await self._blocking(partial(self._connect, timeout_s))
                if self._closed:
                    raise self._failure
                if self._network.security.authenticator is not None:
                    await self._authenticate(timeout_s)
            except BaseException as error:
                self._end(error)
                raise
        self._is_open = True

    async def _authenticate_again(self) -> None:
        """Renew the SASL session before a request, also if it has expired meanwhile.

        A new connection would not do, because a share session and its locks end with theirs. A
        failure closes the connection, on which no request is in flight.
        """
        with self._lock:
            first = self._pipeline.first_awaited()
        if first is None:  # the connection was closed meanwhile
            return
        timeout_s = first.timeout_s
        try:
            await self._authenticate(timeout_s)
        except (OSError, wire.MalformedFrame, ClientError) as cause:
            self._end(self._renewal_error(cause, timeout_s))
        except BaseException:  # nothing can follow a part of the exchange
            self.close()
            raise
        with self._lock:
            frames = self._pipeline.start(time.monotonic(), has_logged_in=True)
            self._output.extend(map(memoryview, frames))

    def _renewal_error(self, cause: Exception, timeout_s: float) -> ClientError:
        error = ClientError.broken(cause, FailureStage.UNREACHABLE, self._address, timeout_s)
        if error.is_credential_rejected:
            return error
        # If the cause lasts, a new connection finds it.
        return ClientError(error.reason, FailureStage.UNREACHABLE)

    async def _request_of_login[R: wire.Response](
        self, request: wire.Request[R], version: int, timeout_s: float
    ) -> R:
        call: PipelinedCall[Any] = PipelinedCall(request, version, timeout_s, True, lambda: None)
        self._add(call)
        await self._read_until(call)
        if isinstance(call.outcome, NotSent):
            raise call.outcome.cause
        response: R = call.result()
        return response

    async def _authenticate(self, timeout_s: float) -> None:
        from partitions.clients.kafka.security.authentication import authenticate, user_of

        security, former = self._network.security, self._authenticator
        is_fixed = security.renew is None and security.refusals is None
        chosen = security.authenticator if is_fixed else await self._blocking(self._take_turn)
        assert chosen is not None
        began = time.monotonic()
        with self._recording(timeout_s):
            if former is not None and user_of(former) != user_of(chosen):
                # A broker would refuse that like a wrong password.
                raise ConnectionAbortedError("the client's user has changed")
            self._authenticator = chosen
            send, host = self._request_of_login, self._address.host
            lifetime_s = await authenticate(send, chosen, host, timeout_s, self._blocking) / 1000
        used_s = max(lifetime_s / 2, min(LIFETIME_USED * lifetime_s, lifetime_s - MARGIN_S))
        self._pipeline.login_due_s = began + used_s if lifetime_s > 0 else math.inf

    def _take_turn(self) -> Authenticator | None:
        """Return the credentials for a login, blocking."""
        security = self._network.security
        newest = security.current().authenticator
        if security.refusals is None:
            return newest
        return security.refusals.take_turn(self._address, newest)

    @contextmanager
    def _recording(self, timeout_s: float) -> Iterator[None]:
        """Enclose a login, and tell the program's other connections its outcome."""
        refusals = self._network.security.refusals
        try:
            yield
        except TimeoutError as error:
            raise _no_response(timeout_s) from error
        except ClientError as error:
            raise self._refused(error) from error.__cause__
        else:
            if refusals is not None:
                refusals.accepted(self._address, self._authenticator)
        finally:
            if refusals is not None:
                refusals.end_turn()

    def _connect(self, timeout_s: float) -> None:
        """Connect and do the TLS handshake, blocking."""
        network, host = self._network, self._address.host
        security = network.security.current()
        if (refusals := network.security.refusals) is not None:
            refusals.choose(self._address, security.authenticator)  # for its error
        resolve(host, max(timeout_s, network.lookup_s), network.on_slow_lookup)
        self._socket = dial(self._address, timeout_s)
        try:
            self._socket.settimeout(timeout_s)
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if (context := security.tls) is not None:
                from partitions.clients.kafka.security import tls

                try:
                    self._socket = tls.encrypted(self._socket, host, context)
                except tls.TlsRefused as error:
                    at_once = isinstance(error.__cause__, tls.CLOSED)
                    if at_once and self._address in network.responding:
                        reason = "the connection was closed without a response"
                        raise ClosedAtOnce(reason) from error
                    wrong = _wrong_settings(str(error), is_closed_at_once=at_once)
                    raise self._refused(wrong) from error
            self._socket.setblocking(False)
        except TimeoutError as error:
            raise _no_response(timeout_s) from error
        finally:
            if self._closed:  # meanwhile, by another thread
                self._socket.close()

    def _responded(self, key: wire.ApiKey) -> None:
        security = self._network.security
        if security.refusals is not None:
            if security.authenticator is None and not self._has_responded:
                security.refusals.accepted(self._address, None)  # the certificate
            if key is not wire.ApiKey.API_VERSIONS and key not in LOGIN_APIS:
                security.refusals.has_worked = True
        self._has_responded = True
        self._network.responding.add(self._address)
        if key is not wire.ApiKey.API_VERSIONS:
            self._network.doubts_settings = False

    def _refused(self, error: ClientError) -> ClientError:
        """Return the error to raise for a failure of TLS or SASL, which a long-running program
        retries."""
        refusals = self._network.security.refusals
        if refusals is None:
            return error
        return refusals.refused(self._address, self._authenticator, error)

    def _end(self, error: BaseException) -> None:
        """Close the connection, and keep `error` to raise to its present and later callers."""
        with self._lock:
            if isinstance(error, Exception) and not self._closed:
                self._failure = error
            self.close()

    def _explained(self, error: Exception) -> Exception:
        """Return an error with advice if wrong security settings probably caused `error`, else
        `error`.

        A port that wants another protocol closes the connection at the first request, or responds
        with TLS bytes. TLS 1.3 also rejects a client's certificate only at that point.
        """
        keys = {call.request.API_KEY for call in self._pipeline.in_flight}
        if not keys <= READS | {wire.ApiKey.SASL_HANDSHAKE}:
            return error  # an outcome is unknown
        security, closed = self._network.security, isinstance(error, ConnectionError)
        if security.tls is not None:
            import ssl

            from partitions.clients.kafka.security import tls

            closed = isinstance(error, tls.CLOSED)
            if isinstance(error, ssl.SSLError) and not closed and not self._has_responded:
                return self._refused(ClientError(tls.advice(error), FailureStage.SETTINGS))
        found = "the connection was closed without a response" if closed else str(error)
        at_once = closed and not self._has_responded
        if not self._network.doubts_settings or (isinstance(error, OSError) and not closed):
            return ClosedAtOnce(f"{found}; {WHY_CLOSED_AT_ONCE}") if at_once else error
        if at_once:
            found += "; check that this is a Kafka port, and not that of a key-value store"
        reason = f"{found}{security.why_closed()}"
        return self._refused(_wrong_settings(reason, is_closed_at_once=at_once))

    def close(self) -> None:
        """Close the connection at once. The broker may still execute requests that were sent."""
        with self._lock:
            self._closed = True
            self._output.clear()
            self._pipeline.fail(self._failure)
            if self._socket is not None:
                with suppress(OSError):  # it wakes the reader
                    socket.socket.shutdown(self._socket, socket.SHUT_RDWR)
                if not self._users:
                    self._socket.close()


def _wrong_settings(reason: str, *, is_closed_at_once: bool) -> ClientError:
    if is_closed_at_once:
        reason += f"; otherwise, {WHY_CLOSED_AT_ONCE}"
    return ClientError(reason, FailureStage.SETTINGS, is_closed_at_once=is_closed_at_once)


def _no_response(timeout_s: float) -> ClientError:
    return ClientError(f"no response within {timeout_s:g} s", FailureStage.NO_RESPONSE)
