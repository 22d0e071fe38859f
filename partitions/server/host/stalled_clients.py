"""Closes stalled clients that hold memory for requests or responses while others wait for it.

A client that stops in the middle of a granted frame, or does not read its responses, does no harm
while there is free memory. When others wait, it must transfer `BYTES_MIN` between two checks, or it
is closed: this limits how long one connection can delay others.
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
"""While others wait for memory, a connection must transfer this much per check, or 33 KB/s. So a
frame of 100 MiB holds its memory for 53 minutes in the worst case."""
UNSENT_BYTES_MIN = BYTES_MIN
"""A connection with fewer unsent bytes than this is not blamed for delaying others, unless the
response budget is completely exhausted."""


class ConnectionProgress(NamedTuple):
    """Samples a connection's byte counts, so that two samples show whether its client has
    stalled."""

    requests: int
    """This counts the requests so far, which tells one incomplete frame from the next."""
    granted: int
    """This is the size of the incomplete frame for which memory is reserved, or 0 if there is
    none."""
    received: int
    unsent: int
    sent: int
    reads: bool
    """This is False while the broker has paused reading from the connection."""
    address: str = ""


class WatchedConnection(Protocol):
    """The stall detector needs this interface of a client connection."""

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
        """`check_us` is the interval of checks. A stalled connection is closed after one to two
        intervals."""
        self._requests = requests
        self._responses = responses
        self._check_us = check_us
        self._before: dict[WatchedConnection, ConnectionProgress | None] = {}
        """This has each connection's sample from the last check. It is None if the connection is
        newer, or if nobody was waiting for memory then."""
        self._task = PeriodicTask(reactor, "stalled connections", self._check)

    def watch(self, connection: WatchedConnection) -> Callable[[], None]:
        """Close `connection` if it stalls while others wait. Return a function that stops watching
        it."""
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
        """Return from how many unsent bytes on a connection of this address delays other responses.

        Return None if the response budget is not short.
        """
        if not self._responses.is_short(address):
            return None
        return 1 if self._responses.is_full(address) else UNSENT_BYTES_MIN


def _stall(
    before: ConnectionProgress, now: ConnectionProgress, *, requests: bool, least: int | None
) -> str | None:
    """Return the reason to close a connection that has stalled between two samples, or None.

    `requests` tells whether others wait for the memory of its request. `least` is None unless
    others wait for the memory of responses. Then connections with at least that many unsent bytes
    are checked.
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
