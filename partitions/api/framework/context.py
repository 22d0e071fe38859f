"""The context of a request, and the possible answers of a handler.

A handler is a function `(services, context, request) -> Answer[R]`. The answer is a response `R`,
an `EncodedBody`, a Pending of one of these, or None when the client expects no response
(Produce with acks=0). To refuse the whole request it raises KafkaError; to end the
connection, CloseConnection. A callback that goes on with the request later is `guarded`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple, ParamSpec, TypeAlias, TypeVar

from partitions.pending import Pending
from partitions.security import Principal
from raftlog.types import Buffer

R = TypeVar("R")
"""The type of a response."""
P = ParamSpec("P")


class RequestContext(NamedTuple):
    """A request's connection, client and time."""

    principal: Principal
    listener: str
    peer: str
    client_id: str | None
    api_key: int
    api_version: int
    connection_id: int
    sequence: int
    """Number of the request on its connection, from 0."""
    received_us: int
    """Monotonic time at which the request was decoded."""
    on_fault: Callable[[int, Exception], None]
    """Takes the API key and an unexpected exception to the boundary, and closes the connection."""


def guarded(context: RequestContext, callback: Callable[P, None]) -> Callable[P, None]:
    """`callback`, for the engine, a coordinator or a timer to call. Its exception ends the
    request's connection, and does not reach them."""
    return partial(_run_guarded, context, callback)


def _run_guarded(context: RequestContext, callback: Callable[..., None], *args: object) -> None:
    try:
        callback(*args)
    except Exception as error:
        context.on_fault(context.api_key, error)


class EncodedBody(NamedTuple):
    """An encoded response, without its size and correlation id."""

    tail: Buffer
    """Everything after the correlation id (response header tags included)."""
    errors: Sequence[int] = ()
    """The error codes in the body (`wire.error_finder`)."""
    throttle_at: int | None = None
    """The position of `throttle_time_ms`, an int32; None if the version has none."""

    def throttled(self, throttle_ms: int) -> EncodedBody:
        """The same response with another `throttle_time_ms`."""
        at = self.throttle_at
        if at is None:
            return self
        told = throttle_ms.to_bytes(4, "big")
        return self._replace(tail=b"".join((self.tail[:at], told, self.tail[at + 4 :])))


class FailedResponse:
    """The result of a Pending whose answer failed: a bug or a broken disk."""

    __slots__ = ("error",)

    def __init__(self, error: Exception) -> None:
        self.error = error


class CancellablePending(Pending[R | FailedResponse]):
    """A Pending with resources (timers, watches) to release when the client has left."""

    __slots__ = ()

    def resolve_with(self, make: Callable[[], R]) -> None:
        """Resolve with `make()`, or with FailedResponse if it raises: the caller gets no
        exception."""
        body: R | FailedResponse
        try:
            body = make()
        except Exception as error:
            body = FailedResponse(error)
        self.resolve(body)

    def cancel(self) -> None:
        """The answer is no longer needed; must not resolve. May be called after it was resolved."""
        self.done = True


class CloseConnection(Exception):
    """Close the connection instead of answering; the text is one sentence for the log."""


Answer: TypeAlias = R | EncodedBody | Pending[R] | CancellablePending[R] | None
