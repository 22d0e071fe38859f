"""Defines the context of a request, and the answers that a handler may return.

A handler is a function `(services, context, request) ->
Answer[R]`. The answer is a response `R`, an `EncodedBody`, a `Pending` of one of these, or None if
the client expects no response (Produce with acks=0), also as a `Pending`. A handler raises
KafkaError to refuse the whole request, and CloseConnection to close the connection. Any callback
that continues the request later must be wrapped in `guarded`.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from partitions.broker.api.framework.client_traffic import UNCOUNTED, ClientUsage
from partitions.broker.pending import Pending
from partitions.broker.security import Principal
from raftlog.types import Buffer


class RequestContext(NamedTuple):
    """Who sent a request, over which connection, in which version and when."""

    principal: Principal
    listener: str
    peer: str
    client_id: str | None
    api_key: int
    api_version: int
    connection_id: int
    sequence: int
    """The request's number within its connection, from 0."""
    received_us: int
    """The monotonic time at which the request was decoded."""
    on_fault: Callable[[int, Exception], None]
    """Takes the API key and an unexpected exception, closes the connection, and reports the
    exception to the process's `Boundary`. A `CloseConnection` only closes it."""
    usage: ClientUsage = UNCOUNTED
    """The client's counters, to which a handler adds the bytes of each topic."""
    connected_us: int = 0
    """The monotonic time at which the connection was accepted."""
    is_in_use: bool = False
    """Whether the connection has brought a Produce, Metadata or FindCoordinator request."""
    is_not_kafkajs: bool = False
    """Whether the connection has brought an ApiVersions request that KafkaJS would not send."""


def guarded[**P](context: RequestContext, callback: Callable[P, None]) -> Callable[P, None]:
    """Wrap a request's callback, before giving it to the Raft layer, a coordinator or a timer.

    An exception in it then closes the request's connection, and does not reach its caller.
    """
    return partial(_run_guarded, context, callback)


def _run_guarded(context: RequestContext, callback: Callable[..., None], *args: object) -> None:
    try:
        callback(*args)
    except Exception as error:
        context.on_fault(context.api_key, error)


class EncodedBody(NamedTuple):
    """A response that is already encoded, except for its size and correlation id."""

    tail: Buffer
    """The bytes after the correlation id: the header's tagged fields, and the body."""
    errors: Sequence[int] = ()
    """The response's error codes, which `wire.error_finder` collects before it is encoded."""
    throttle_at: int | None = None
    """The byte position of the int32 `throttle_time_ms` in `tail`; None if the version lacks it."""

    def throttled(self, throttle_ms: int) -> EncodedBody:
        """Return a copy of the encoded response with another `throttle_time_ms`."""
        at = self.throttle_at
        if at is None:
            return self
        told = throttle_ms.to_bytes(4, "big")
        return self._replace(tail=b"".join((self.tail[:at], told, self.tail[at + 4 :])))


class FailedResponse:
    """The result of a `Pending` whose response could not be built: a bug or a broken disk."""

    __slots__ = ("error",)

    def __init__(self, error: Exception) -> None:
        self.error = error


class CancellablePending[R](Pending[R | FailedResponse]):
    """A pending response whose timers and watches are released if the client disconnects."""

    __slots__ = ()

    def resolve_with(self, make: Callable[[], R]) -> None:
        """Complete the response with `make()`, or with a `FailedResponse` if that raises."""
        body: R | FailedResponse
        try:
            body = make()
        except Exception as error:
            body = FailedResponse(error)
        self.resolve(body)

    def cancel(self) -> None:
        """Abandon the response, for example because the client has disconnected.

        An override must not complete the response, and must tolerate a call after its completion.
        """
        self.done = True


class CloseConnection(Exception):
    """Raised by a handler to close the connection. The text is one sentence for the log."""


type Answer[R] = R | EncodedBody | Pending[R] | CancellablePending[R] | None
