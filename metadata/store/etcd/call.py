"""A client's call, which a transport (`grpc`, `gateway`) passes to a service.

A service is a function that gets the call and a request. It answers at once or later, always on the
loop's thread.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from metadata.store.auth.changes import RequestUser
from metadata.store.auth.permissions import RequiredAccess
from metadata.store.etcd.pieces import Large, as_protobuf
from metadata.store.metrics.calls import CallCounters
from raftlog.types import Buffer

REQUEST_BYTES_MAX: Final = 2 * 1024 * 1024
"""No received message may be larger. Writes have a lower limit, with an error of their own."""


class GrpcStatus(NamedTuple):
    """A call ends with a gRPC status code and, on failure, an error message."""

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
    """Stand in for a callback that nobody has set."""


def _raise(error: Exception) -> bool:
    raise error


class EtcdCall(ABC):
    """One call of an etcd client. Each transport implements the abstract methods."""

    __slots__ = (
        "common_name",
        "contain",
        "ended",
        "need",
        "on_drained",
        "on_ended",
        "on_last_request",
        "refusal",
        "requires_leader",
        "state",
        "token",
        "user",
    )

    def __init__(self) -> None:
        self.ended = False
        """True once `end` was called, or the client has cancelled or disconnected. Responses are
        dropped from then on."""
        self.on_ended: Callable[[], None] = _nothing
        """Called once when the call ends, for whatever reason."""
        self.on_last_request: Callable[[], None] = _nothing
        """Called when the client of a stream has sent its last request."""
        self.on_drained: Callable[[], None] = _nothing
        """Called when `queued_bytes` has returned to 0."""
        self.requires_leader = False
        """True if the client wants an error instead of silence while no member leads."""
        self.state: Any = None
        """The service keeps its state for a stream here, from the first request on."""
        self.token = b""
        self.common_name = ""
        """From the client's TLS certificate; empty without one."""
        self.refusal = ""
        """Why the client is refused while authentication is off, or "" if it is not."""
        self.user: RequestUser | None = None
        """The user that the token or the certificate identifies, cached at first use."""
        self.need = _ROOT
        """The caller needs this level of access for the call's method."""
        self.contain: Callable[[Exception], bool] = _raise
        """Reports an unexpected exception under the name of the gRPC method (`Boundary.contain`).
        It returns True if the process survives the exception, so that only this call has to
        fail."""

    @abstractmethod
    def send(self, response: Any) -> None:
        """Send a response message."""

    @abstractmethod
    def end(self, status: GrpcStatus = OK) -> None:
        """End the call with a status, which the client gets after the responses already sent."""

    @property
    @abstractmethod
    def queued_bytes(self) -> int:
        """Return how many bytes of responses the client has not received yet.

        A stream waits for `on_drained` before it sends more.
        """

    @property
    def congested(self) -> bool:
        """Return whether the connection has a large backlog, so that smaller pieces should be
        sent."""
        return False

    def encode(self, response: Large) -> Iterator[Buffer]:
        """Encode a large response piece by piece, in the transport's format."""
        return as_protobuf(response)

    @abstractmethod
    def announce(self, size: int) -> None:
        """Begin a response of `size` bytes. No other may be sent until all its pieces are."""

    @abstractmethod
    def send_pieces(self, pieces: list[Buffer]) -> None:
        """Send the next pieces of the response that `announce` began."""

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
    """One method of etcd's API: its gRPC path, JSON routes, request type and handler."""

    path: str
    """For gRPC, such as /etcdserverpb.KV/Range."""
    routes: tuple[str, ...]
    """For the JSON gateway, such as /v3/kv/range."""
    request: Any
    """A class from `messages`."""
    serve: Serve
    """Called with each request."""
    many_requests: bool = False
    """True if the client may stream several requests in one call."""
    many_responses: bool = False
    counters: CallCounters = CallCounters(lambda: 0)
    """The transports count the method's calls here. Nothing reads the default counters."""
    require_leader: Callable[[EtcdCall], bool] = lambda call: True
    """Applies `requires_leader`, and returns whether the call goes on. `serve` does that too, but a
    stream may be open for long before its first request."""
