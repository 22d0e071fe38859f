"""Serves the broker's HTTP port for metrics and health. This module handles the sockets and
timeouts, and `partitions.broker.ops` builds the responses.

Each connection carries one request. The number of connections, the time to receive a request and to
send a response, and the bytes read are all limited. A metrics response is built in time slices, and
the broker's other tasks run between them.
"""

import socket
import ssl
from collections.abc import Awaitable, Callable, Iterable

import trio

from metadata.cluster.settings.name_access import NameAccess
from partitions.broker.ops import http
from partitions.broker.ops.endpoints import AdminResponse, refusal
from raftlog.addresses import is_loopback, normal_host
from raftlog.boundary import Boundary
from raftlog.host import Complaints, poller
from raftlog.host.accepting import Newcomers, accept
from raftlog.host.faults import plain_boundary
from raftlog.host.tls_context import TlsContext
from raftlog.host.tls_session import explain

PLACE = "admin port"
CONNECTIONS_MAX = 16
"""Beyond this many admin connections, the oldest are closed."""
REQUEST_S = 5.0
RESPONSE_S = 20.0
LINGER_S = 1.0
LINGER_BYTES_MAX = 64 * 1024
"""After sending an HTTP response, the server reads and discards up to this many further bytes, for
up to LINGER_S. Closing a socket with unread bytes would reset the connection, and the client might
lose the response."""
SLICE_MAX_S = 0.02
"""A scrape lets the broker's other tasks run after this time at the latest."""
_READ_BYTES = 4096
Connection = trio.SocketStream | trio.SSLStream[trio.SocketStream]


class AdminPort:
    """Serves the broker's HTTP admin endpoints, such as metrics and health, on one socket."""

    def __init__(
        self,
        sock: socket.socket,
        respond: Callable[[http.HttpRequest], Awaitable[AdminResponse]],
        lines: Complaints,
        request_s: float = REQUEST_S,
        tls: TlsContext | None = None,
        boundary: Boundary | None = None,
        access: NameAccess | None = None,
    ) -> None:
        """`respond` answers a request, and `request_s` is the timeout for receiving one."""
        self._sock = sock
        self._respond = respond
        self._lines = lines
        self._boundary = boundary or plain_boundary()
        self._request_s = request_s
        self._tls = tls
        self._access = access or NameAccess()
        self._newcomers = Newcomers(CONNECTIONS_MAX)

    async def run(self) -> None:
        """Accept and serve HTTP connections until cancelled."""
        self._sock.setblocking(False)
        async with trio.open_nursery() as nursery:
            while True:
                sock, peer = await accept(self._sock, self._lines)
                plain = trio.SocketStream(trio.socket.from_stdlib_socket(sock))
                nursery.start_soon(self._serve, plain, peer)

    async def _serve(self, plain: trio.SocketStream, peer: str) -> None:
        with self._newcomers.one():
            await self._answer(plain, peer)

    async def _answer(self, plain: trio.SocketStream, peer: str) -> None:
        stream: Connection = plain
        try:
            if self._tls is not None:
                context = self._tls.current
                stream = trio.SSLStream(plain, context, server_side=True, https_compatible=True)
            request = None
            with trio.move_on_after(self._request_s):
                request = await _receive(stream)
            if isinstance(request, http.HttpRequest) and not self._is_known(plain, stream, request):
                request = request._replace(hides_names=True)
            if request is not None:
                with trio.move_on_after(RESPONSE_S):
                    await _send(stream, await self._response(request))
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            if isinstance(error.__cause__, ssl.SSLError):  # otherwise, the client has left
                reason = explain(error.__cause__)
                self._lines.warning("admin connection refused", peer=peer, reason=reason)
        except Exception as error:
            self._boundary.contain(PLACE, error)
        finally:
            plain.socket.close()

    def _is_known(
        self, plain: trio.SocketStream, stream: Connection, request: http.HttpRequest
    ) -> bool:
        # Our end decides, because a service mesh forwards from a loopback address to the pod's.
        own_host = normal_host(plain.socket.getsockname()[0])
        is_local = is_loopback(own_host) and not request.is_forwarded
        has_certificate = isinstance(stream, trio.SSLStream) and bool(stream.getpeercert())
        return self._access.allows(
            request.token, is_local=is_local, has_certificate=has_certificate
        )

    async def _response(self, request: http.HttpRequest | http.HttpRefused) -> bytes:
        """Return the complete HTTP response. An unexpected exception becomes status 500."""
        try:
            if isinstance(request, http.HttpRefused):
                answer = refusal(request)
            else:
                answer = await self._respond(request)
            body = await in_time_slices(answer.body)
        except Exception as error:
            self._boundary.contain(PLACE, error)
            answer = refusal(http.HttpRefused(500, "see the broker's log"))
            body = list(answer.body)
        more = {"Allow": "GET"} if answer.status == 405 else {}
        size = sum(map(len, body))
        head = http.response_head(answer.status, answer.content_type, size, more)
        return b"".join([head, *body])


async def in_time_slices[T](steps: Iterable[T]) -> list[T]:
    """Run the short `steps` in turns with the broker's other tasks, and return their results.

    A scrape has hundreds of steps, and on a busy broker each turn of the other tasks is long. So a
    slice lasts as long as their last turn did, up to `SLICE_MAX_S`. A scrape then gets its share of
    a busy loop, and on a quiet one a client still waits for only one step.
    """
    results = []
    slice_end_s = trio.current_time()
    for result in steps:
        results.append(result)
        # Several scrapes may each have a slice in one turn, and heartbeats cannot wait for all.
        poller.current().serve_priority_if_due()
        paused_s = trio.current_time()
        if paused_s >= slice_end_s:
            await trio.lowlevel.checkpoint()
            resumed_s = trio.current_time()
            slice_end_s = resumed_s + min(resumed_s - paused_s, SLICE_MAX_S)
    return results


async def _receive(stream: Connection) -> http.HttpRequest | http.HttpRefused | None:
    """Read one HTTP request from `stream`, and return it. Return an `HttpRefused` if it is invalid,
    or None if the client disconnects first."""
    data = bytearray()
    try:
        while not (length := http.head_length(data)):
            more = await stream.receive_some(_READ_BYTES)
            if not more:
                return None
            data += more
        return http.parse(bytes(data[:length]))
    except http.HttpRefused as error:
        return error


async def _send(stream: Connection, response: bytes) -> None:
    await stream.send_all(response)
    if isinstance(stream, trio.SSLStream):
        await stream.aclose()
        return
    await stream.send_eof()
    with trio.move_on_after(LINGER_S):
        left = LINGER_BYTES_MAX
        while left > 0 and (data := await stream.receive_some(_READ_BYTES)):
            left -= len(data)
