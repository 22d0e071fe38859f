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
"""Per check, so 33 KB/s: a frame of 100 MiB holds its memory for 53 minutes in the worst case."""
UNSENT_BYTES_MIN = BYTES_MIN
"""Connections with fewer unsent bytes do not delay others, unless the budget is exhausted for
all."""


class ConnectionProgress(NamedTuple):
    """The progress of a connection; sizes in bytes."""

    requests: int
    """Number of requests so far: distinguishes one frame from the next."""
    granted: int
    """Size of the incomplete frame that has been granted memory; 0 if there is none."""
    received: int
    unsent: int
    sent: int
    reads: bool
    """False if the broker has paused reading."""
    address: str = ""


class WatchedConnection(Protocol):
    """A connection that is checked for stalls."""

    def progress(self) -> ConnectionProgress:
        """The current progress."""

    def close(self, reason: str) -> None:
        """Close the connection."""


class StallDetector:
    """Checks the connections of all listeners with one timer."""

    def __init__(
        self,
        reactor: Reactor,
        requests: RequestBudget,
        responses: ByteBudget,
        check_us: int = CHECK_US,
    ) -> None:
        """`check_us`: the interval of checks; a stalled connection is closed after one to two of
        them."""
        self._requests = requests
        self._responses = responses
        self._check_us = check_us
        self._before: dict[WatchedConnection, ConnectionProgress | None] = {}
        """The progress at the last check; None if the connection is newer, or no other one
        waited."""
        self._task = PeriodicTask(reactor, "stalled connections", self._check)

    def watch(self, connection: WatchedConnection) -> Callable[[], None]:
        """Close `connection` if it stalls while others wait; returns a function that stops watching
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
        """The `least` argument of `_stall` for this address."""
        if not self._responses.is_short(address):
            return None
        return 1 if self._responses.is_full(address) else UNSENT_BYTES_MIN


def _stall(
    before: ConnectionProgress, now: ConnectionProgress, *, requests: bool, least: int | None
) -> str | None:
    """The reason to close the connection, if it stalled between two checks while others waited.

    `requests`: others wait for the memory of its request; `least`: others wait for the memory of
    responses, and connections with at least this many unsent bytes are checked.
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
    # It is paused because it reads no responses, and would hold the memory of its requests for
    # ever.
    holds_requests = requests and unsent and not now.reads
    if (holds_responses or holds_requests) and sent < min(BYTES_MIN, before.unsent):
        return f"{sent} of {before.unsent} bytes of responses were read by the client"
    return None
