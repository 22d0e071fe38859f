"""Closes stalled clients that hold memory for requests or responses while others wait for it.

A client holds memory if it stops in the middle of sending a request, or does not read its
responses. That does no harm while there is free memory. When others wait, the client must transfer
`BYTES_MIN` from one periodic check to the next. This limits how long one connection can delay
others.

The bytes are those that the kernel has received, or got acknowledged. Our own writes say little: a
socket's buffer holds megabytes, and takes more only when a third of it is free. TCP moves bytes in
bursts too, so what a client has transferred beyond the minimum is its *credit* for later checks, up
to a bound. It is closed when that is used up. Time in which the broker does not read costs nothing.
"""

from collections.abc import Callable
from typing import NamedTuple, Protocol

from partitions.broker.api import ByteBudget
from partitions.broker.server.request_budget import RequestBudget
from partitions.broker.server.session import KafkaSession
from raftlog.boundary import PeriodicTask
from raftlog.seams import Reactor

CHECK_US = 2_000_000
BYTES_MIN = 64 * 1024
"""While other clients wait for the memory that a connection holds, it is closed unless it transfers
this many bytes between two checks, which are 2 s apart.

That is 33 KB/s, so a request of 100 MiB holds its memory for 53 minutes in the worst case.
"""
FIRST_CREDIT_MIN = BYTES_MIN // 2
"""A client's first credit is what it has transferred so far, but at least this."""
REQUEST_CREDIT_MAX = 3 * BYTES_MIN // 2
"""Enough for one check without any bytes, as when a packet is retransmitted."""
RESPONSE_CREDIT_MAX = 8 * BYTES_MIN
"""A client reads from its own socket buffer unseen. Linux asks for more only when a sixteenth of
that buffer is free, which is 384 KiB of the usual maximum."""
UNSENT_BYTES_MIN = BYTES_MIN
"""While the broker's memory for responses is short, a slow client is closed only if it has at
least this many bytes of unsent responses. Once that memory is completely used up, any amount is
enough."""


class ConnectionProgress(NamedTuple):
    """A client connection's byte counts at one moment. Comparing two of them shows whether the
    client has stalled."""

    requests: int
    """Requests so far. If two measurements agree, the client has completed none in between."""
    granted: int
    """The size of the request that is still arriving if it holds memory, or 0."""
    received: int
    unsent: int
    sent: int
    reads: bool
    """False while the broker has paused reading from the connection."""
    address: str = ""
    paused_us: int = 0
    """See `KafkaSession.paused_us`."""


def progress_of(
    session: KafkaSession, traffic: Callable[[], tuple[int, int]]
) -> ConnectionProgress:
    """Measure a connection. `traffic` returns the kernel's counts of sent and received bytes, and
    is only called if the connection holds memory."""
    now = session.statistics()
    sent, received = traffic() if now.granted_bytes or now.unsent_bytes else (0, 0)
    counts = now.requests, now.granted_bytes, received, now.unsent_bytes, sent
    return ConnectionProgress(*counts, session.wants_read, session.address, session.paused_us())


class _Check(NamedTuple):
    """A connection's counts at one check, and its credits in bytes."""

    progress: ConnectionProgress
    request_credit: int
    response_credit: int


class WatchedConnection(Protocol):
    """The interface through which a client connection is monitored, and closed if it stalls while
    it holds memory that others wait for."""

    def progress(self) -> ConnectionProgress:
        """Return the connection's current counts of received, sent and unsent bytes."""

    def close(self, reason: str) -> None:
        """Close the connection, giving `reason` as the cause."""


class StallDetector:
    """Closes stalled clients that hold memory which others wait for. One timer serves all
    listeners."""

    def __init__(
        self,
        reactor: Reactor,
        requests: RequestBudget,
        responses: ByteBudget,
        check_us: int = CHECK_US,
    ) -> None:
        """`requests` and `responses` are the broker's memory budgets for each. Connections are
        examined every `check_us`."""
        self._requests = requests
        self._responses = responses
        self._check_us = check_us
        self._before: dict[WatchedConnection, _Check | None] = {}
        """Each connection's counts at the previous check. The value is None if the connection was
        opened since, or if nobody was waiting for memory then."""
        self._task = PeriodicTask(reactor, "stalled connections", self._check)

    def watch(self, connection: WatchedConnection) -> Callable[[], None]:
        """Start monitoring `connection`, and close it if it stops transferring data while it holds
        memory that other connections wait for. Return a function that ends the monitoring."""
        self._before[connection] = None
        if not self._task.is_due:
            self._task.after(self._check_us)
        return lambda: self._forget(connection)

    def _forget(self, connection: WatchedConnection) -> None:
        self._before.pop(connection, None)

    def _check(self) -> None:
        is_contended = self._requests.is_contended or self._responses.is_contended
        for connection, before in list(self._before.items()):
            now = self._measure(connection.progress(), before) if is_contended else None
            self._before[connection] = now
            if before and now and min(now.request_credit, now.response_credit) < 0:
                del self._before[connection]
                reason = _reason(before.progress, now)
                connection.close(f"{reason} in {self._check_us / 1e6:g} s while others wait")
        if self._before:
            self._task.after(self._check_us)

    def _measure(self, now: ConnectionProgress, last: _Check | None) -> _Check:
        """Compute a connection's credits. Each begins anew unless the connection has held memory
        since the last check, and others wait for that."""
        request, response = max(FIRST_CREDIT_MIN, now.received), max(FIRST_CREDIT_MIN, now.sent)
        if last is not None and (now.granted or now.unsent):
            before = last.progress
            delays = self._requests.delays_others(now.address, now.granted)
            if delays and before.granted and now.granted and before.requests == now.requests:
                read_us = max(0, self._check_us - (now.paused_us - before.paused_us))
                due = BYTES_MIN * read_us // self._check_us
                request = last.request_credit + now.received - before.received - due
            unsent, least = min(before.unsent, now.unsent), self._least(now.address)
            holds_responses = least is not None and unsent >= least
            # Reading is paused because the client reads no responses, so the connection would hold
            # the memory of its requests forever.
            holds_requests = delays and unsent and not now.reads
            if (holds_responses or holds_requests) and now.sent - before.sent < before.unsent:
                response = last.response_credit + now.sent - before.sent - BYTES_MIN
        return _Check(now, min(request, REQUEST_CREDIT_MAX), min(response, RESPONSE_CREDIT_MAX))

    def _least(self, address: str) -> int | None:
        """Return how many bytes of unsent responses a connection from `address` must hold to be
        closed for reading them too slowly.

        Return None if the broker's memory for responses is not short, so that no connection is
        closed for that.
        """
        if not self._responses.is_short(address):
            return None
        return 1 if self._responses.is_full(address) else UNSENT_BYTES_MIN


def _reason(before: ConnectionProgress, check: _Check) -> str:
    now = check.progress
    if check.request_credit < 0:
        return (
            f"a request of {now.granted} bytes holds memory (queued.max.request.bytes), "
            f"and {now.received - before.received} bytes of it were received"
        )
    return f"{now.sent - before.sent} of {before.unsent} bytes of responses were read by the client"
