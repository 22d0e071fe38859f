"""Defines the context of a request, and the answers that a handler may return.

A handler is a function `(services, context, request) ->
Answer[R]`. The answer is a response `R`, an `EncodedBody`, a `Pending` of one of these, or None if
the client expects no response (Produce with acks=0). A handler raises KafkaError to refuse the
whole request, and CloseConnection to close the connection. Any callback that continues the request
later must be wrapped in `guarded`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple, ParamSpec, TypeAlias, TypeVar

from partitions.api.framework.client_traffic import UNCOUNTED, ClientUsage
from partitions.pending import Pending
from partitions.security import Principal
from raftlog.types import Buffer

R = TypeVar("R")
"""This is the type of a handler's response."""
P = ParamSpec("P")


class RequestContext(NamedTuple):
    """This tells a handler who sent a request, over which connection, in which version and when."""

    principal: Principal
    listener: str
    peer: str
    client_id: str | None
    api_key: int
    api_version: int
    connection_id: int
    sequence: int
    """This numbers the requests of one connection, starting at 0."""
    received_us: int
    """This is the monotonic time at which the request was decoded."""
    on_fault: Callable[[int, Exception], None]
    """A handler calls this with the API key and an unexpected exception. It closes the client's
    connection, and reports the exception to the process's handler of unexpected exceptions
    (`Boundary`)."""
    usage: ClientUsage = UNCOUNTED
    """The client's counters, to which a handler adds the bytes of each topic."""


def guarded(context: RequestContext, callback: Callable[P, None]) -> Callable[P, None]:
    """Wrap a callback that continues a client's request, before giving it to the Raft layer, a
    coordinator or a timer. An exception in it then closes the request's connection, and does not
    reach the code that invoked the callback."""
    return partial(_run_guarded, context, callback)


def _run_guarded(context: RequestContext, callback: Callable[..., None], *args: object) -> None:
    try:
        callback(*args)
    except Exception as error:
        context.on_fault(context.api_key, error)


class EncodedBody(NamedTuple):
    """This is a response that is already encoded, except for its size and correlation id."""

    tail: Buffer
    """These are the bytes of the encoded response that follow the correlation id: the tagged fields
    of the response header, and the body."""
    errors: Sequence[int] = ()
    """These are the error codes that occur in the encoded response. `wire.error_finder` collects
    them from the response before it is encoded."""
    throttle_at: int | None = None
    """This is the byte position of the int32 `throttle_time_ms` in the encoded response, counted
    from the end of the correlation id. It is None if this version of the response lacks the
    field."""

    def throttled(self, throttle_ms: int) -> EncodedBody:
        """Return a copy of the encoded response with another `throttle_time_ms`."""
        at = self.throttle_at
        if at is None:
            return self
        told = throttle_ms.to_bytes(4, "big")
        return self._replace(tail=b"".join((self.tail[:at], told, self.tail[at + 4 :])))


class FailedResponse:
    """A `Pending` resolves to this if building its response raised an exception, because of a bug
    or a broken disk."""

    __slots__ = ("error",)

    def __init__(self, error: Exception) -> None:
        self.error = error


class CancellablePending(Pending[R | FailedResponse]):
    """This is a pending response with resources, such as timers and watches, that are released if
    the client disconnects."""

    __slots__ = ()

    def resolve_with(self, make: Callable[[], R]) -> None:
        """Complete this pending response with the result of `make()`. If `make` raises an
        exception, complete it with a `FailedResponse` instead; the exception does not reach the
        caller."""
        body: R | FailedResponse
        try:
            body = make()
        except Exception as error:
            body = FailedResponse(error)
        self.resolve(body)

    def cancel(self) -> None:
        """Abandon this pending response, because nobody needs it any more, for example after the
        client has disconnected. A subclass that overrides this must not complete the response, and
        must tolerate a call after it was completed."""
        self.done = True


class CloseConnection(Exception):
    """A handler raises this to close the connection instead of responding. The text is one sentence
    for the log."""


Answer: TypeAlias = R | EncodedBody | Pending[R] | CancellablePending[R] | None
