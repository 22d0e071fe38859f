"""Closes stalled clients that hold memory for requests or responses while others wait for it.

A client holds memory if it stops in the middle of sending a request, or does not read its
responses. That does no harm while there is free memory. When others wait, the client must transfer
`BYTES_MIN` between two periodic checks, or it is closed. This limits how long one connection can
delay others.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple, Protocol

from partitions.api import ByteBudget
from partitions.server.request_budget import RequestBudget
from raftlog.boundary import PeriodicTask
from raftlog.seams import Reactor

CHECK_US = 2_000_000
BYTES_MIN = 64 * 1024
"""While other clients wait for the memory that a connection holds, it is closed unless it transfers
this many bytes between two checks, which are 2 s apart.

That is 33 KB/s, so a request of 100 MiB holds its memory for 53 minutes in the worst case.
"""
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
    """Bytes of memory reserved for the request that is still arriving, or 0."""
    received: int
    unsent: int
    sent: int
    reads: bool
    """False while the broker has paused reading from the connection."""
    address: str = ""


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
        examined every `check_us`, so a stalled one is closed after one to two such intervals."""
        self._requests = requests
        self._responses = responses
        self._check_us = check_us
        self._before: dict[WatchedConnection, ConnectionProgress | None] = {}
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
        requests_contended, responses_contended = (
            self._requests.is_contended,
            self._responses.is_contended,
        )
        for connection, before in list(self._before.items()):
            now = connection.progress() if requests_contended or responses_contended else None
            reason = None
            if before is not None and now is not None:
                requests = requests_contended and self._requests.delays_others(
                    now.address, now.granted
                )
                reason = _stall(before, now, requests=requests, least=self._least(now.address))
            if reason is None:
                self._before[connection] = now
            else:
                del self._before[connection]
                connection.close(f"{reason} in {self._check_us / 1e6:g} s while others wait")
        if self._before:
            self._task.after(self._check_us)

    def _least(self, address: str) -> int | None:
        """Return how many bytes of unsent responses a connection from `address` must hold to be
        closed for reading them too slowly.

        Return None if the broker's memory for responses is not short, so that no connection is
        closed for that.
        """
        if not self._responses.is_short(address):
            return None
        return 1 if self._responses.is_full(address) else UNSENT_BYTES_MIN


def _stall(
    before: ConnectionProgress, now: ConnectionProgress, *, requests: bool, least: int | None
) -> str | None:
    """Compare two samples of a connection's byte counts, and return the reason to close it as
    stalled, or None.

    `requests` is True if other connections wait for the memory that its request holds. If they wait
    for memory for responses, `least` is the number of unsent bytes from which this connection is
    blamed for that; otherwise it is None.
    """
    received, sent = now.received - before.received, now.sent - before.sent
    same_frame = before.granted and now.granted and before.requests == now.requests
    if requests and same_frame and now.reads and received < BYTES_MIN:
        return (
            f"a request of {now.granted} bytes holds memory (queued.max.request.bytes), "
            f"and {received} bytes of it were received"
        )
    unsent = min(before.unsent, now.unsent)
    holds_responses = least is not None and unsent >= least
    # Reading is paused because the client reads no responses, so the connection would hold the
    # memory of its requests forever.
    holds_requests = requests and unsent and not now.reads
    if (holds_responses or holds_requests) and sent < min(BYTES_MIN, before.unsent):
        return f"{sent} of {before.unsent} bytes of responses were read by the client"
    return None
