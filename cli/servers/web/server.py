"""Serve an ASGI application over HTTP/1.1, with h11 on trio and one task for each connection.

A request's body is read before the application is called. Unlike in other servers, `path` stays
percent-encoded, because names of groups and subjects have slashes. There are no WebSockets and no
lifespan events. An unexpected exception fails its request, closes the connection, and is reported
at `HEALTH_PATH`.
"""

import json
import socket
from collections.abc import Awaitable, Callable, MutableMapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache, partial
from http import HTTPStatus
from typing import Any, Final

import h11
import trio

from cli.servers.web.running import Port
from raftlog import log_writer
from raftlog.addresses import is_loopback, is_name
from raftlog.host.faults import keep_running
from raftlog.host.tls_context import follow_files

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
Application = Callable[[Message, Receive, Send], Awaitable[None]]
Refusal = Callable[[int, str], tuple[str, bytes]]
"""A `Refusal` turns a status and a message into the content type and body of an error response."""

HEALTH_PATH: Final = b"/healthz"
HEAD_BYTES_MAX: Final = 64 * 1024
BODY_BYTES_MAX: Final = 1024 * 1024
BODIES_BYTES_MAX: Final = 256 * 1024 * 1024
"""The bodies of all requests in progress may take this many bytes in total."""
CONNECTIONS_MAX: Final = 1000
IDLE_S: Final = 120.0
"""The timeout for a request's headers, for its body, and for each piece of a response."""
SWEEP_S: Final = 5.0
LINGER_S: Final = 2.0
"""After rejecting a request, the server drains its input for this long before it closes.

Closing with unread input would reset the connection before the client has read the error.
"""
PAUSE_S: Final = 0.1
_PART_BYTES: Final = 256 * 1024
_GONE: Final = (trio.BrokenResourceError, trio.ClosedResourceError, trio.TooSlowError)
_PHRASES: Final = {status.value: status.phrase.encode() for status in HTTPStatus}


def as_text(status: int, sentence: str) -> tuple[str, bytes]:
    """Format an error response as plain text. This is the default `Refusal`."""
    return "text/plain; charset=utf-8", f"{sentence}\n".encode()


class _Refused(Exception):
    def __init__(self, status: int, sentence: str) -> None:
        self.status, self.sentence = status, sentence


@dataclass
class _Server:
    """What all connections of one HTTP server share."""

    app: Application
    port: Port
    body_bytes_max: int
    refusal: Refusal
    hosts: frozenset[str] | None
    """The accepted names in the Host header; None accepts any."""
    connections: int = 0
    body_bytes: int = 0
    idle: dict[trio.CancelScope, float] = field(default_factory=dict)
    """When each idle connection became idle. The oldest is evicted for a new one."""
    sending: dict[trio.CancelScope, float] = field(default_factory=dict)


async def serve(
    app: Application,
    port: Port,
    *,
    body_bytes_max: int = BODY_BYTES_MAX,
    refusal: Refusal = as_text,
    any_host: bool = False,
) -> None:
    """Serve the ASGI application on the port until cancelled.

    Another site can point its own name at this address (DNS rebinding), so requests for unknown
    host names are rejected. With `any_host`, that is only done on loopback or if `--allow-host` is
    given.
    """
    names = frozenset(name.lower() for name in ("localhost", port.address.host, *port.hosts))
    is_open = any_host and not port.hosts and not is_loopback(port.address.host)
    server = _Server(app, port, body_bytes_max, refusal, None if is_open else names)
    port.socket.setblocking(False)
    async with trio.open_nursery() as nursery:
        follow = partial(follow_files, [port.tls])
        nursery.start_soon(keep_running, port.boundary, "certificates", follow)
        nursery.start_soon(_end_silent_ones, server)
        while True:
            await trio.lowlevel.wait_readable(port.socket)
            if server.connections >= CONNECTIONS_MAX and not _make_space(server):
                await trio.sleep(PAUSE_S)
                continue
            try:
                accepted, peer = port.socket.accept()
            except OSError:  # the client has gone, or there is no descriptor
                _make_space(server)
                await trio.sleep(PAUSE_S)
            else:
                server.connections += 1
                nursery.start_soon(_serve_connection, server, accepted, peer)


async def _end_silent_ones(server: _Server) -> None:
    """Close the connections that have timed out, in a periodic sweep.

    A separate timeout for each read and write would cost a sixth of a small request's time.
    """
    while True:
        await trio.sleep(SWEEP_S)
        oldest_s = trio.current_time() - IDLE_S
        for scope, since_s in [*server.idle.items(), *server.sending.items()]:
            if since_s < oldest_s:
                scope.cancel()


def _make_space(server: _Server) -> bool:
    oldest = next(iter(server.idle), None)
    if oldest is not None:
        del server.idle[oldest]
        oldest.cancel()
    return oldest is not None


async def _serve_connection(server: _Server, accepted: socket.socket, peer: Any) -> None:
    try:
        with trio.socket.from_stdlib_socket(accepted) as opened, suppress(*_GONE, OSError):
            stream: trio.abc.Stream = trio.SocketStream(opened)
            if (tls := server.port.tls) is not None:
                stream = trio.SSLStream(
                    stream, tls.current, server_side=True, https_compatible=True
                )
            with trio.CancelScope() as scope:
                await _Connection(server, stream, peer[:2] if peer else None, scope).serve()
    except Exception as error:
        server.port.boundary.contain("connection", error)
    finally:
        server.connections -= 1


@lru_cache(maxsize=64)
def _is_known(header: bytes, names: frozenset[str]) -> bool:
    text = header.decode("latin-1").lower()
    host = text[1:].partition("]")[0] if text.startswith("[") else text.partition(":")[0]
    return host in names or not is_name(host)


class _Connection:
    """Serves one HTTP connection, and holds the state of its current request."""

    def __init__(
        self, server: _Server, stream: trio.abc.Stream, peer: Any, scope: trio.CancelScope
    ) -> None:
        self._server, self._stream, self._peer, self._scope = server, stream, peer, scope
        self._http = h11.Connection(h11.SERVER, max_incomplete_event_size=HEAD_BYTES_MAX)
        self._body: bytes | None = None
        self._held_bytes = 0
        self._unsent = b""
        self._is_head = self._is_gone = False

    async def serve(self) -> None:
        try:
            while (request := await self._next_request()) is not None:
                try:
                    await self._handle(request)
                finally:
                    self._server.body_bytes -= self._held_bytes
                    self._held_bytes, self._body = 0, None
                if self._is_gone or self._http.our_state is not h11.DONE:
                    return
                self._http.start_next_cycle()
                self._is_head = False
        except h11.RemoteProtocolError as error:
            status = error.error_status_hint
            sentence = "This is not a valid request in HTTP/1.1."
            if status == HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE:
                sentence = f"The URL and the headers have more than {HEAD_BYTES_MAX} bytes."
            await self._refuse(status, sentence)
        except _Refused as refused:
            await self._refuse(refused.status, refused.sentence)

    # --- requests

    async def _next_event(self) -> object:
        while (event := self._http.next_event()) is h11.NEED_DATA:
            self._http.receive_data(bytes(await self._stream.receive_some()))
        return event

    async def _next_request(self) -> h11.Request | None:
        self._server.idle[self._scope] = trio.current_time()
        try:
            event = await self._next_event()
        finally:
            self._server.idle.pop(self._scope, None)
        return event if isinstance(event, h11.Request) and not self._scope.cancel_called else None

    async def _handle(self, request: h11.Request) -> None:
        self._is_head = request.method == b"HEAD"
        headers = list(request.headers)
        self._check(dict(headers))
        self._body = await self._read_body()
        path, _, query = request.target.partition(b"?")
        scope = {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.3"},
            "http_version": request.http_version.decode(),
            "method": request.method.decode(),
            "scheme": "https" if self._server.port.tls else "http",
            "path": path.decode(),
            "raw_path": path,
            "query_string": query,
            "headers": headers,
            "client": self._peer,
            "server": self._server.port.address,
        }
        try:
            if path == HEALTH_PATH:
                await self._tell_health()
            else:
                await self._server.app(scope, self._receive, self._send)
        except Exception as error:
            self._server.port.boundary.contain("request", error)
            text = "An internal error; the server's log has it. A change may still take effect."
            raise _Refused(500, text) from error

    async def _tell_health(self) -> None:
        """Report the server's health, with status 200 even if degraded, so that no probe restarts
        it."""
        faults = self._server.port.boundary.faults()
        reasons = [fault.sentence() for fault in faults if fault.is_recent]
        health = {
            "verdict": "degraded" if reasons else "ok",
            "reasons": reasons,
            "contained_exceptions": {fault.place: fault.total for fault in faults},
            "log_lines_dropped": log_writer.dropped(),
        }
        body = json.dumps(health).encode()
        headers = [("content-type", "application/json"), ("content-length", str(len(body)))]
        await self._send({"type": "http.response.start", "status": 200, "headers": headers})
        await self._send({"type": "http.response.body", "body": body})

    def _check(self, headers: dict[bytes, bytes]) -> None:
        names = self._server.hosts
        if names is not None and not _is_known(headers.get(b"host", b""), names):
            raise _Refused(421, "Unknown host name. To accept it, start with --allow-host.")
        self._check_size(int(headers.get(b"content-length", 0)))

    def _check_size(self, size: int) -> None:
        if size > self._server.body_bytes_max:
            raise _Refused(413, f"The request has more than {self._server.body_bytes_max} bytes.")

    async def _read_body(self) -> bytes:
        if self._http.they_are_waiting_for_100_continue:
            await self._write(h11.InformationalResponse(status_code=100, headers=[]))
        if isinstance(event := self._http.next_event(), h11.EndOfMessage):
            return b""
        body = bytearray()
        with trio.fail_after(IDLE_S):
            part = await self._next_event() if event is h11.NEED_DATA else event
            while isinstance(part, h11.Data):
                body += part.data
                self._held_bytes += len(part.data)
                self._server.body_bytes += len(part.data)
                self._check_size(len(body))
                if self._server.body_bytes > BODIES_BYTES_MAX:
                    raise _Refused(503, "Too many large requests at once; try again.")
                part = await self._next_event()
        return bytes(body)

    async def _receive(self) -> Message:
        if self._body is not None:
            body, self._body = self._body, None
            return {"type": "http.request", "body": body}
        # The body was delivered, so a further call only waits for the client to disconnect.
        with suppress(*_GONE):
            while data := await self._stream.receive_some():
                self._http.receive_data(bytes(data))  # the next request
                if len(self._http.trailing_data[0]) > HEAD_BYTES_MAX:
                    await trio.sleep_forever()
        self._is_gone = True
        return {"type": "http.disconnect"}

    # --- responses

    async def _send(self, message: Message) -> None:
        if self._is_gone:
            await trio.lowlevel.checkpoint()
        elif message["type"] == "http.response.start":
            status, headers = message["status"], list(message.get("headers", ()))
            head = h11.Response(
                status_code=status, headers=headers, reason=_PHRASES.get(status, b"")
            )
            self._unsent = self._http.send(head)
        else:
            body = b"" if self._is_head else bytes(message.get("body", b""))
            events: list[h11.Event] = [h11.Data(body)] if body else []
            await self._write(*events, *([] if message.get("more_body") else [h11.EndOfMessage()]))

    async def _write(self, *events: h11.Event) -> None:
        data = memoryview(b"".join([self._unsent, *filter(None, map(self._http.send, events))]))
        self._unsent = b""
        try:
            for start in range(0, len(data), _PART_BYTES):
                self._server.sending[self._scope] = trio.current_time()
                await self._stream.send_all(data[start : start + _PART_BYTES])
        except _GONE:
            self._is_gone = True
        finally:
            self._server.sending.pop(self._scope, None)

    async def _refuse(self, status: int, sentence: str) -> None:
        if self._http.our_state not in (h11.IDLE, h11.SEND_RESPONSE):
            return  # a response has begun
        kind, body = self._server.refusal(status, sentence)
        headers = [("content-type", kind), ("content-length", str(len(body)))]
        headers += [("x-content-type-options", "nosniff"), ("connection", "close")]
        await self._send({"type": "http.response.start", "status": status, "headers": headers})
        await self._send({"type": "http.response.body", "body": body})
        with trio.move_on_after(LINGER_S):
            if isinstance(self._stream, trio.SocketStream):
                await self._stream.send_eof()
            while await self._stream.receive_some():
                pass
