"""Limits the number, size and duration of clients' requests that wait for a majority."""

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Final

from raftlog.seams import Reactor
from raftlog.timeouts import Timeout, Timeouts

WAITING_MAX: Final = 10_000
"""All clients of a member together may have this many pending requests."""
WAITING_BYTES_MAX: Final = 32 * 1024 * 1024
"""Clients' pending writes may have this size together. With the member's own writes, they then fit
in the buffer to the leader."""


@dataclass(slots=True)
class _PendingRequest:
    """A request that waits for a majority, with the callbacks that abandon it."""

    client: Hashable
    give_up: Callable[[], object]
    on_late: Callable[[], object]
    size: int
    timeout: Timeout


class PendingRequests:
    """The requests of one member's clients that wait for a majority."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._timeouts = Timeouts(reactor)
        self._requests: dict[int, _PendingRequest] = {}
        self._bytes = 0
        self._next = 0

    def __len__(self) -> int:
        return len(self._requests)

    @property
    def full(self) -> bool:
        """Return whether so many requests or bytes are pending that new requests must be
        refused."""
        return len(self._requests) >= WAITING_MAX or self._bytes >= WAITING_BYTES_MAX

    def exceeds(self, count: int, size: int) -> bool:
        """Return whether at least `count` requests, or `size` bytes of requests, are pending.

        Callers use this instead of `full`, with limits of their own, when their writes queue in the
        member's own client session and so need not fit into the buffer of the connection to the
        leader.
        """
        return len(self._requests) >= count or self._bytes >= size

    def add(
        self,
        client: Hashable,
        limit_us: int,
        give_up: Callable[[], object],
        on_late: Callable[[], object],
        size: int = 0,
    ) -> int:
        """Add a request, and return the number to pass to `end`.

        `give_up` is called to stop the operation after `limit_us`, or when the client disconnects.
        After a timeout, `on_late` is then called to answer the client.
        """
        self._next += 1
        number, due_us = self._next, self._reactor.now_us() + limit_us
        timeout = self._timeouts.add(due_us, lambda: self._late(number))
        self._requests[number] = _PendingRequest(client, give_up, on_late, size, timeout)
        self._bytes += size
        return number

    def end(self, number: int) -> bool:
        """Remove a request that is being answered. Return False if it was removed before, for
        example by its timeout."""
        request = self._requests.pop(number, None)
        if request is None:
            return False
        request.timeout.cancel()
        self._bytes -= request.size
        return True

    def _late(self, number: int) -> None:
        request = self._requests[number]
        self.end(number)
        request.give_up()
        request.on_late()

    def disconnected(self, client: Hashable) -> None:
        """Give up the pending requests of a client whose connection was closed."""
        for number, request in list(self._requests.items()):
            if request.client == client:
                self.end(number)
                request.give_up()
