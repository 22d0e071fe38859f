"""The base classes of networks on real sockets: settings, clocks, connecting, TLS and
authentication.

`sockets` adds blocking I/O to them, and `trio_sockets` adds I/O on trio.
"""

from __future__ import annotations

import math
import socket
import time
from abc import abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Final, TypeVar

from partitions import wire
from partitions.client import Address, ClientConnection, ClientError, FailureStage
from partitions.client.dialing import dial, left_s, resolve
from partitions.client.errors import WHY_CLOSED_AT_ONCE, ClosedAtOnce
from partitions.client.retry import READS
from partitions.client.security import Authenticator, BlockingCaller, Security

R = TypeVar("R", bound=wire.Response)

READ_BYTES: Final = 1 << 18
LIFETIME_USED: Final = 0.85
"""After this fraction of a SASL session's lifetime, the next request is preceded by a new
authentication on the same connection (KIP-368)."""
MARGIN_S: Final = 5.0
"""A short session is renewed sooner: this long before its end, or at its half. A broker closes the
connection if a request arrives late."""
NO_SECURITY: Final = Security()
_OF_SASL: Final = (wire.ApiKey.SASL_HANDSHAKE, wire.ApiKey.SASL_AUTHENTICATE)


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

    def now_s(self) -> float:
        """Return the time in seconds on the monotonic clock."""
        return time.monotonic()

    def wall_ms(self) -> int:
        """Return the time in milliseconds since 1970."""
        return time.time_ns() // 1_000_000


class SocketConnection(ClientConnection):
    """Opens, authenticates and closes a socket to one broker. Subclasses send the requests."""

    def __init__(self, network: SocketNetwork, address: Address) -> None:
        self._network = network
        self._address = address
        self._frames = wire.WireClient(network.client_id, network.response_bytes_max)
        self._socket: socket.socket | None = None
        self._closed = self._has_responded = False
        self._authenticator: Authenticator | None = None
        self._authentication_due_s = math.inf
        self._failure: Exception = ConnectionAbortedError("the connection was closed")
        """Raised to the callers that were waiting for the connection when it was closed."""

    @property
    @abstractmethod
    def is_closed(self) -> bool:
        """Return whether the connection can no longer be used."""

    @abstractmethod
    async def _request(self, request: wire.Request[R], version: int, timeout_s: float) -> R:
        """Send a request and return its response, while nobody else uses the connection."""

    def _has_input(self) -> bool:
        """Return whether the idle socket is readable, which means that the broker has closed it."""
        assert self._socket is not None
        try:
            self._socket.settimeout(0)
            socket.socket.recv(self._socket, 1, socket.MSG_PEEK)  # below TLS
        except OSError as error:
            return not isinstance(error, BlockingIOError)
        return True

    async def _open(self, timeout_s: float, blocking: BlockingCaller) -> None:
        began = await blocking(partial(self._connect, timeout_s))
        if self._network.security.authenticator is not None:
            await self._authenticate(timeout_s, time.monotonic() - began, blocking)

    async def _authenticate_if_due(self, timeout_s: float, blocking: BlockingCaller) -> None:
        """Renew the SASL session before a request, also if it has expired meanwhile.

        A new connection would not do, because a share session and its locks end with theirs. A
        failure closes the connection, and raises an error which shows that the request was not
        sent.
        """
        if time.monotonic() < self._authentication_due_s:
            return
        try:
            await self._authenticate(timeout_s, 0, blocking)
        except (OSError, wire.MalformedFrame, ClientError) as cause:
            error = ClientError.broken(cause, FailureStage.UNREACHABLE, self._address, timeout_s)
            if not error.is_credential_rejected:  # if it lasts, a new connection finds the cause
                error = ClientError(error.reason, FailureStage.UNREACHABLE)
            self._end(error)
            raise error from cause
        except BaseException:  # nothing can follow a part of the exchange
            self.close()
            raise

    async def _authenticate(
        self, timeout_s: float, spent_s: float, blocking: BlockingCaller
    ) -> None:
        from partitions.client.security.authentication import authenticate, user_of

        security, former = self._network.security, self._authenticator
        is_fixed = security.renew is None and security.refusals is None
        chosen = security.authenticator if is_fixed else await blocking(self._take_turn)
        assert chosen is not None
        began = time.monotonic()
        left = partial(left_s, began + timeout_s - spent_s)
        with self._recording(timeout_s):
            if former is not None and user_of(former) != user_of(chosen):
                # A broker would refuse that like a wrong password.
                raise ConnectionAbortedError("the client's user has changed")
            self._authenticator = chosen
            host = self._address.host
            lifetime_s = await authenticate(self._request, chosen, host, left, blocking) / 1000
        used_s = max(lifetime_s / 2, min(LIFETIME_USED * lifetime_s, lifetime_s - MARGIN_S))
        self._authentication_due_s = began + used_s if lifetime_s > 0 else math.inf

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

    def _connect(self, timeout_s: float) -> float:
        """Connect and do the TLS handshake, blocking. Return the monotonic time after the DNS
        lookup."""
        network, host = self._network, self._address.host
        security = network.security.current()
        if (refusals := network.security.refusals) is not None:
            refusals.choose(self._address, security.authenticator)  # for its error
        resolve(host, max(timeout_s, network.lookup_s), network.on_slow_lookup)
        began = time.monotonic()
        self._socket = dial(self._address, timeout_s)
        try:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if (context := security.tls) is not None:
                from partitions.client.security import tls

                try:
                    self._socket = tls.encrypted(self._socket, host, context)
                except tls.TlsRefused as error:
                    at_once = isinstance(error.__cause__, tls.CLOSED)
                    wrong = _wrong_settings(str(error), is_closed_at_once=at_once)
                    raise self._refused(wrong) from error
        except TimeoutError as error:
            raise _no_response(timeout_s) from error
        finally:
            if self._closed:  # meanwhile, by another thread
                self._socket.close()
        return began

    def _responded(self, key: wire.ApiKey) -> None:
        security = self._network.security
        if security.refusals is not None:
            if security.authenticator is None and not self._has_responded:
                security.refusals.accepted(self._address, None)  # the certificate
            if key is not wire.ApiKey.API_VERSIONS and key not in _OF_SASL:
                security.refusals.has_worked = True
        self._has_responded = True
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
        """Close the connection, and keep `error` to raise to later callers."""
        self._failure = error if isinstance(error, Exception) else self._failure
        self.close()

    def _explained(self, error: Exception, key: wire.ApiKey) -> Exception:
        """Return an error with advice if wrong security settings probably caused `error`, else
        `error`.

        A port that wants another protocol closes the connection at the first request, or responds
        with TLS bytes. TLS 1.3 also rejects a client's certificate only at that point.
        """
        if key not in READS and key is not wire.ApiKey.SASL_HANDSHAKE:
            return error  # its outcome is unknown
        security, closed = self._network.security, isinstance(error, ConnectionError)
        if security.tls is not None:
            import ssl

            from partitions.client.security import tls

            closed = isinstance(error, tls.CLOSED)
            if isinstance(error, ssl.SSLError) and not closed and not self._has_responded:
                return self._refused(ClientError(tls.advice(error), FailureStage.SETTINGS))
        found = "the connection was closed without a response" if closed else str(error)
        at_once = closed and not self._has_responded
        if not self._network.doubts_settings or (isinstance(error, OSError) and not closed):
            return ClosedAtOnce(f"{found}; {WHY_CLOSED_AT_ONCE}") if at_once else error
        reason = f"{found}{security.why_closed()}"
        return self._refused(_wrong_settings(reason, is_closed_at_once=at_once))

    def close(self) -> None:
        """Close the connection at once. The broker may still execute requests that were sent."""
        self._closed = True
        if self._socket is not None:
            with suppress(OSError):  # it wakes a thread that waits for a response
                socket.socket.shutdown(self._socket, socket.SHUT_RDWR)
            self._free(self._socket)

    def _free(self, ended: socket.socket) -> None:
        ended.close()


def _wrong_settings(reason: str, *, is_closed_at_once: bool) -> ClientError:
    if is_closed_at_once:
        reason += f"; otherwise, {WHY_CLOSED_AT_ONCE}"
    return ClientError(reason, FailureStage.SETTINGS, is_closed_at_once=is_closed_at_once)


def _no_response(timeout_s: float) -> ClientError:
    return ClientError(f"no response within {timeout_s:g} s", FailureStage.NO_RESPONSE)
