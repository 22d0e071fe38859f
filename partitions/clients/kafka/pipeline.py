"""Decides when the requests of one connection are sent and time out, without I/O.

The *host* owns the socket. It sends the frames of `start`, reads while it sends, and gives what it
has read to `receive`. Rules:

- Requests are sent in the order of `add`. A broker handles them, and responds, in that order.
- A request may be sent before the earlier ones are answered, unless one of them is `alone`.
- The number and the bytes of the requests in flight have bounds. The others wait, not yet encoded.
- A timeout begins when all earlier requests are answered. If it ends, so does the connection.
- The timeout of a Fetch begins again with each part of its response, which may be large.
- A cancelled request is not sent. If it was sent already, its response is dropped.
- A cancelled request still has its timeout. After that, the connection gets no new caller.
- When a login is due, no further request is sent. The host logs in once all are answered.
- When the connection ends, a request that was sent gets the cause, and any other gets `NotSent`.
"""

import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from partitions.protocol import wire
from raftlog.types import Buffer

IN_FLIGHT_MAX: Final = 100
IN_FLIGHT_BYTES_MAX: Final = 1024 * 1024
"""No further request is sent while those in flight have this many bytes."""
LOGIN_APIS: Final = (wire.ApiKey.SASL_HANDSHAKE, wire.ApiKey.SASL_AUTHENTICATE)


class NotSent(ConnectionAbortedError):
    """The connection has ended before any part of the request was sent."""

    def __init__(self, cause: Exception) -> None:
        super().__init__(str(cause))
        self.cause = cause


@dataclass(eq=False, slots=True)
class PipelinedCall[R: wire.Response]:
    """One request on a connection, and its outcome."""

    request: wire.Request[R]
    version: int
    timeout_s: float
    alone: bool
    """Whether no other request may be in flight together with this one."""
    wake: Callable[[], object]
    """The function that is called when there is an outcome."""
    outcome: R | Exception | None = None
    is_cancelled: bool = False
    frame_bytes: int = 0

    def result(self) -> R:
        """Return the response, or raise the error."""
        assert self.outcome is not None
        if isinstance(self.outcome, Exception):
            raise self.outcome
        return self.outcome

    def finish(self, outcome: R | Exception) -> None:
        """Keep the response or the error, and wake the caller."""
        self.outcome = outcome
        self.wake()


AnyCall = PipelinedCall[wire.Response]


class RequestPipeline:
    """The requests of one connection that wait to be sent, or for their responses."""

    def __init__(self, codec: wire.WireClient, *, sends_at_once: bool = False) -> None:
        """`sends_at_once` ignores `alone` and the bounds, as a simulated application may."""
        self.login_due_s = math.inf
        self.in_flight = deque[AnyCall]()
        self._codec = codec
        self._sends_at_once = sends_at_once
        self._unsent = deque[AnyCall]()
        self._in_flight_bytes = 0
        self._since_s = 0.0
        """The time at which the timeout of the oldest request in flight began."""
        self._awaited_since_s = 0.0
        """The time at which a caller last found that no other was waiting."""
        self._failure: Exception | None = None

    def add(self, call: AnyCall, now_s: float) -> None:
        """Queue a request. One of a login goes before those that wait for that login."""
        if self._failure is not None:
            call.finish(NotSent(self._failure))
            return
        if self.first_awaited() is None:  # nobody has been reading
            self._awaited_since_s = now_s
        if call.request.API_KEY in LOGIN_APIS:
            self._unsent.appendleft(call)
        else:
            self._unsent.append(call)

    def start(self, now_s: float, *, has_logged_in: bool = False) -> list[bytes]:
        """Return the frames that may be sent now. From here on, their requests count as sent.

        Set `has_logged_in` right after a login, so that even the shortest session makes progress.
        """
        frames = []
        needs_login = now_s >= self.login_due_s and not has_logged_in
        while self._unsent and self._may_send(self._unsent[0], needs_login):
            call = self._unsent.popleft()
            try:
                frame = self._codec.ask(call.request.API_KEY, call.version, call.request)
            except Exception as error:  # raised in the caller whose request it is
                call.finish(error)
                continue
            if not self.in_flight:
                self._since_s = now_s
            call.frame_bytes = len(frame)
            self._in_flight_bytes += len(frame)
            self.in_flight.append(call)
            frames.append(frame)
        return frames

    def _may_send(self, call: AnyCall, needs_login: bool) -> bool:
        if needs_login and call.request.API_KEY not in LOGIN_APIS:
            return False
        if not self.in_flight or self._sends_at_once:
            return True
        if call.alone or self.in_flight[-1].alone:
            return False
        return len(self.in_flight) < IN_FLIGHT_MAX and self._in_flight_bytes < IN_FLIGHT_BYTES_MAX

    def waits_for_login(self, now_s: float) -> bool:
        """Return whether the host has to log in now."""
        return now_s >= self.login_due_s and bool(self._unsent) and not self.in_flight

    def receive(self, data: Buffer, now_s: float) -> list[wire.ApiKey]:
        """Finish the requests whose responses these bytes complete, and return their APIs.

        Invalid bytes raise MalformedFrame.
        """
        keys = [self.answer(frame, now_s) for frame in self._codec.frames.cut(data)]
        if self.is_receiving_records:
            self._since_s = now_s
        return keys

    @property
    def is_receiving_records(self) -> bool:
        """Return whether a part of a Fetch response has arrived, and the rest has not."""
        is_fetch = bool(self.in_flight) and self.in_flight[0].request.API_KEY is wire.ApiKey.FETCH
        return is_fetch and self._codec.frames.is_partial

    def answer(self, frame: Buffer, now_s: float) -> wire.ApiKey:
        """Finish the oldest request with a frame that has no size prefix, and return its API."""
        _, response = self._codec.answer(frame)
        call = self.in_flight.popleft()
        self._in_flight_bytes -= call.frame_bytes
        self._since_s = now_s
        call.finish(response)
        return call.request.API_KEY

    def deadline_s(self) -> float:
        """Return the time by which the next response has to be complete."""
        if not self.in_flight:
            return math.inf
        oldest = self.in_flight[0]
        # A caller that has left must not end the connection sooner than the next one would.
        awaited = self.first_awaited() or oldest
        since_s = max(self._since_s, self._awaited_since_s)
        return since_s + max(oldest.timeout_s, awaited.timeout_s)

    def is_overdue(self, now_s: float) -> bool:
        """Return whether all callers have left, and the oldest request's timeout has ended.

        The host then closes the connection, unless input has arrived that nobody has read. Callers
        that each give up early would otherwise use a dead connection for ever, because none of them
        waits until `deadline_s`.
        """
        if not self.in_flight or self.first_awaited() is not None:
            return False
        return now_s >= self._since_s + self.in_flight[0].timeout_s

    def first_awaited(self) -> AnyCall | None:
        """Return the oldest request for which a caller still waits."""
        for call in self.in_flight:
            if not call.is_cancelled:
                return call
        return self._unsent[0] if self._unsent else None

    def cancel(self, call: AnyCall) -> None:
        """Note that nobody waits for a request any more."""
        call.is_cancelled = True
        if call.outcome is None and not call.frame_bytes:
            self._unsent.remove(call)

    def fail(self, cause: Exception) -> None:
        """Finish all present and future requests, because the connection has ended."""
        if self._failure is None:
            self._failure = cause
        while self.in_flight:
            self.in_flight.popleft().finish(cause)
        while self._unsent:
            self._unsent.popleft().finish(NotSent(cause))
