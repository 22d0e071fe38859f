"""A client's call, between a transport (`grpc`, `gateway`) and the services of the API.

A service is a function that gets the call and a request. It answers at once or later, always on the
loop's thread.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from metadata.etcd.pieces import Large, as_protobuf
from metadata.store.auth.changes import RequestUser
from metadata.store.auth.permissions import RequiredAccess
from metadata.store.metrics.calls import CallCounters
from raftlog.types import Buffer

REQUEST_BYTES_MAX: Final = 2 * 1024 * 1024
"""Maximum size of a received message. Writes have a lower limit, with an error of their own."""


class GrpcStatus(NamedTuple):
    """The result of a call, in gRPC's terms."""

    code: int
    text: str = ""


OK: Final = GrpcStatus(0)
CANCELED, UNKNOWN, INVALID_ARGUMENT, NOT_FOUND = 1, 2, 3, 5
PERMISSION_DENIED, UNAUTHENTICATED = 7, 16
RESOURCE_EXHAUSTED, FAILED_PRECONDITION, OUT_OF_RANGE = 8, 9, 11
UNIMPLEMENTED, INTERNAL, UNAVAILABLE, DATA_LOSS = 12, 13, 14, 15


FAILED: Final = GrpcStatus(
    INTERNAL, "etcdserver: internal error, see the member's log; a write may have been applied"
)
_ROOT: Final = RequiredAccess.ROOT


def _nothing() -> None:
    """The default of a call's events."""


def _raise(error: Exception) -> bool:
    raise error


class EtcdCall(ABC):
    """One call of a client. Transports implement the abstract methods."""

    __slots__ = (
        "common_name",
        "contain",
        "ended",
        "need",
        "on_drained",
        "on_ended",
        "on_last_request",
        "requires_leader",
        "state",
        "token",
        "user",
    )

    def __init__(self) -> None:
        self.ended = False
        """True once `end` was called, or the client has cancelled the call or is gone. Responses
        are dropped from then on."""
        self.on_ended: Callable[[], None] = _nothing
        """Called once when the call ends for any reason, so that its resources can be freed."""
        self.on_last_request: Callable[[], None] = _nothing
        """Called when the client of a stream has sent its last request."""
        self.on_drained: Callable[[], None] = _nothing
        """Called when `queued_bytes` is 0 again."""
        self.requires_leader = False
        """Whether the client wants an error when there is no leader, instead of silence."""
        self.state: Any = None
        """The service's state of a stream, from the first request on."""
        self.token = b""
        self.common_name = ""
        """That of the client's certificate."""
        self.user: RequestUser | None = None
        """The user of one of these, once it was needed."""
        self.need = _ROOT
        """What the method needs of the user."""
        self.contain: Callable[[Exception], bool] = _raise
        """`Boundary.contain`, at the place of the call's method."""

    @abstractmethod
    def send(self, response: Any) -> None:
        """Send a response message."""

    @abstractmethod
    def end(self, status: GrpcStatus = OK) -> None:
        """End the call, after the responses sent before."""

    @property
    @abstractmethod
    def queued_bytes(self) -> int:
        """Responses that the client has not taken yet. Streams wait for `on_drained` before they
        send more."""

    @property
    def congested(self) -> bool:
        """Whether much is queued for all calls of the connection: then responses come in smaller
        pieces."""
        return False

    def encode(self, response: Large) -> Iterator[Buffer]:
        """The pieces of a response, in the transport's format."""
        return as_protobuf(response)

    @abstractmethod
    def announce(self, size: int) -> None:
        """Begin a response whose pieces have so many bytes. No other may be sent until its end."""

    @abstractmethod
    def send_pieces(self, pieces: list[Buffer]) -> None:
        """Continue that response."""

    def reply(self, response: Any) -> None:
        """Send the only response, and end the call."""
        self.send(response)
        self.end()

    def fail(self, error: Exception) -> None:
        """End the call for an unexpected exception, unless that ends the process."""
        if self.contain(error):
            try:
                self.end(FAILED)
            except Exception as further:
                self.contain(further)


Serve = Callable[[EtcdCall, Any], None]


class Method(NamedTuple):
    """One method of the API."""

    path: str
    """Its path in gRPC, such as /etcdserverpb.KV/Range."""
    routes: tuple[str, ...]
    """Its paths in the JSON gateway, such as /v3/kv/range."""
    request: Any
    """The class of its requests, from `messages`."""
    serve: Serve
    """Called with each request."""
    many_requests: bool = False
    """Whether the client may send several requests."""
    many_responses: bool = False
    counters: CallCounters = CallCounters(lambda: 0)
    """The transports count its calls here. Nothing reads the default."""
