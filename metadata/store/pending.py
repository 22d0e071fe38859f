"""Clients' requests that wait for a majority of the members, limited in number, size and time."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Final

from raftlog.seams import Reactor
from raftlog.timeouts import Timeout, Timeouts

WAITING_MAX: Final = 10_000
"""Maximum pending requests of all clients."""
WAITING_BYTES_MAX: Final = 32 * 1024 * 1024
"""Maximum size of pending writes: with the member's own they fit in the buffer to the leader."""


@dataclass(slots=True)
class _PendingRequest:
    client: Hashable
    give_up: Callable[[], object]
    on_late: Callable[[], object]
    size: int
    timeout: Timeout


class PendingRequests:
    """The pending requests of one member's clients."""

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
        """Whether new requests have to be refused."""
        return len(self._requests) >= WAITING_MAX or self._bytes >= WAITING_BYTES_MAX

    def exceeds(self, count: int, size: int) -> bool:
        """Like `full`, with other limits: for writes that wait in a session, not in a buffer."""
        return len(self._requests) >= count or self._bytes >= size

    def add(
        self,
        client: Hashable,
        limit_us: int,
        give_up: Callable[[], object],
        on_late: Callable[[], object],
        size: int = 0,
    ) -> int:
        """Add a request; returns its number, for `end`.

        `give_up` stops the operation, after `limit_us` or when the client is gone. `on_late` then
        answers the client, if it is still there.
        """
        self._next += 1
        number, due_us = self._next, self._reactor.now_us() + limit_us
        timeout = self._timeouts.add(due_us, lambda: self._late(number))
        self._requests[number] = _PendingRequest(client, give_up, on_late, size, timeout)
        self._bytes += size
        return number

    def end(self, number: int) -> bool:
        """Remove an answered request; False if it has ended already."""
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
        """Give up the requests of a client."""
        for number, request in list(self._requests.items()):
            if request.client == client:
                self.end(number)
                request.give_up()
