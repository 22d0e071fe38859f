"""A client's HTTP connection to the JSON gateway.

Requests are answered in order: the next one is read once the previous one has its response, in a
new pass of the event loop. So a client that sends many at once does not hold up others.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Final, NamedTuple
from urllib.parse import parse_qs

from h11 import (
    DONE,
    ERROR,
    IDLE,
    MUST_CLOSE,
    NEED_DATA,
    SEND_BODY,
    SERVER,
    Connection,
    Data,
    EndOfMessage,
    RemoteProtocolError,
    Request,
)

from metadata.store.etcd.call import INVALID_ARGUMENT, REQUEST_BYTES_MAX, GrpcStatus, Method
from metadata.store.etcd.errors import REQUEST_TOO_LARGE
from metadata.store.etcd.gateway.calls import GatewayCall
from metadata.store.etcd.gateway.json_messages import Malformed, read
from metadata.store.etcd.gateway.responses import PLAIN, ResponseWriter
from raftlog.types import Buffer

HEAD_BYTES_MAX: Final = 16 * 1024
"""A request's line and headers may have at most this size together."""
BODY_BYTES_MAX: Final = REQUEST_BYTES_MAX * 4 // 3 + 64 * 1024
"""A request's body may have at most this size, which allows for base64's extra third."""
AHEAD_BYTES_MAX: Final = 512 * 1024
"""A client that pipelines more than this behind an unanswered request is disconnected."""
EVENTS_AT_ONCE_MAX: Final = 250
"""One pass of the loop handles at most this many parts of a request, such as chunks."""
_TOKENS: Final = (b"authorization", b"grpc-metadata-token")
_REQUIRE_LEADER: Final = (b"grpc-metadata-hasleader", b"true")
_ERROR_CHARACTERS_MAX: Final = 200


class HttpPage(NamedTuple):
    """The response to a GET request, such as /metrics."""

    content_type: str
    status: int
    body: bytes


Query = Mapping[str, list[str]]
Probe = Callable[[Query, Callable[[HttpPage], None]], None]
"""A probe gets the query of a GET request, and passes its page to a callback, now or later."""


def routes_of(methods: Iterable[Method]) -> dict[str, Method]:
    """Map each HTTP path to its method. As in etcd 3.5, /v3beta/ is an alias of /v3/."""
    routes = {route: method for method in methods for route in method.routes}
    return routes | {
        route.replace("/v3/", "/v3beta/", 1): method for route, method in routes.items()
    }


class GatewayConnection:
    """The state of one HTTP connection; `metadata.store.host.etcd` owns the socket.

    It implements `metadata.store.host.etcd.TransportConnection`.
    """

    refusal = ""
    """See `EtcdCall.refusal`."""
    common_name = ""
    """From the client's TLS certificate; empty without one."""

    def __init__(
        self,
        methods: Mapping[str, Method],
        pages: Mapping[str, Callable[[], HttpPage]],
        write: Callable[[list[Buffer]], object],
        call_soon: Callable[[Callable[[], None]], None],
        close: Callable[[], None],
        probes: Mapping[str, Probe] | None = None,
    ) -> None:
        """Set up one client's HTTP connection to etcd's JSON gateway. `methods` maps HTTP paths to
        the API's methods (see `routes_of`). `pages` and `probes` answer GET requests, by path.

        `close` closes the socket, and may drop unsent output: it is only called when everything was
        sent, or when the client exceeds a limit.
        """
        self._methods = methods
        self._pages = pages
        self._probes = probes or {}
        self._close = close
        self._http = Connection(SERVER, max_incomplete_event_size=HEAD_BYTES_MAX)
        self._responses = ResponseWriter(self._http, write, call_soon, self._proceed)
        self._body: list[bytes] = []
        self._body_bytes = 0
        self._call: GatewayCall | None = None
        self._closed = False
        self._has_begun = False

    def receive(self, view: memoryview) -> tuple[int, int]:
        """Handle received bytes; has the signature of `raftlog.host.stream.Consume`."""
        if not self._closed:
            self._http.receive_data(bytes(view))
            self._read()
            if len(self._http.trailing_data[0]) > AHEAD_BYTES_MAX:
                self._end()
        return len(view), 0

    @property
    def has_begun(self) -> bool:
        """Return whether the client has sent at least one whole request."""
        return self._has_begun

    @property
    def queued_bytes(self) -> int:
        """Return how many bytes of output the kernel has not accepted yet."""
        return self._responses.queued_bytes

    def sent(self, size: int) -> None:
        """Record that the kernel has accepted `size` bytes of the output."""
        self._responses.sent(size)

    def lost(self) -> None:
        """Record that the connection has closed, and end the call in progress."""
        self._closed = True
        if self._call is not None:
            self._call.lost()

    def _end(self) -> None:
        if not self._closed:
            self.lost()
            self._close()

    # --- requests

    def _read(self) -> None:
        """Parse the received bytes, at most up to the end of the current request."""
        try:
            for _ in range(EVENTS_AT_ONCE_MAX):
                if self._http.their_state not in (IDLE, SEND_BODY) or not self._read_part():
                    return
        except RemoteProtocolError as error:
            self._responses.plain(error.error_status_hint, ("Connection", "close"))
        else:
            # The limit for one pass is reached; the flush continues reading.
            self._responses.schedule()  # which reads on

    def _read_part(self) -> bool:
        """Handle the next part of a request, and return False if it has not arrived yet."""
        event = self._http.next_event()
        if isinstance(event, Request):
            self._responses.expect(event)
        elif isinstance(event, Data):
            self._body_bytes += len(event.data)
            if self._body_bytes <= BODY_BYTES_MAX:
                self._body.append(event.data)
            else:
                self._body.clear()
        elif isinstance(event, EndOfMessage):
            self._answer()
        return event is not NEED_DATA

    def _answer(self) -> None:
        self._has_begun = True
        request = self._responses.request
        assert request is not None
        verb, (path, _, query) = request.method, request.target.decode().partition("?")
        page, probe, method = self._pages.get(path), self._probes.get(path), self._methods.get(path)
        if any(name == b"origin" for name, _ in request.headers):
            self._responses.plain(403)  # a web page that was opened on this machine
        elif verb == b"OPTIONS":
            # etcd adds headers that let the scripts of all web pages read the keys.
            self._responses.whole(200, PLAIN, b"")
        elif page is not None and verb == b"GET":
            self._show(page())
        elif probe is not None and verb == b"GET":
            probe(parse_qs(query, keep_blank_values=True), self._show)
        elif method is not None and verb == b"POST":
            self._start(method, request)
        else:
            self._responses.plain(405 if page or probe or method else 404)

    def _show(self, page: HttpPage) -> None:
        if not self._closed:
            self._responses.whole(page.status, page.content_type, page.body)

    def _start(self, method: Method, head: Request) -> None:
        self._call = call = GatewayCall(self._responses, method, self._end)
        token = next((value for name, value in head.headers if name in _TOKENS), b"")
        call.token, call.common_name = token.removeprefix(b"Bearer "), self.common_name
        call.refusal = self.refusal
        call.requires_leader = _REQUIRE_LEADER in head.headers
        body = b"".join(self._body)
        self._body.clear()
        if self._body_bytes > BODY_BYTES_MAX:
            call.end(REQUEST_TOO_LARGE)
            return
        try:
            requests = read(method.request, body)
        except Malformed as error:
            call.end(GrpcStatus(INVALID_ARGUMENT, str(error)[:_ERROR_CHARACTERS_MAX]))
            return
        if not method.many_requests:
            requests = requests[:1] or [method.request()]
        for request in requests:
            if not call.ended:
                method.serve(call, request)
        if not requests:
            call.end()
        elif not call.ended:
            call.on_last_request()

    # --- responses

    def _proceed(self) -> None:
        """Continue after a flush: close, wake a waiting stream, or read the next request."""
        if self._closed:
            return
        state = self._http.our_state
        if not self._responses.queued_bytes:
            if state in (MUST_CLOSE, ERROR):
                self._end()
                return
            if self._call is not None and not self._call.ended:
                self._call.on_drained()
        if state is DONE:
            self._responses.next()
            self._call = None
            self._body.clear()
            self._body_bytes = 0
        self._read()
