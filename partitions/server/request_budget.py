"""Limits the memory for the requests (frames) of all connections to `queued.max.request.bytes`.

It covers incomplete frames and requests being processed. An incomplete frame needs a *grant*, a
reservation of its full size, before more of it is read, and keeps the grant until it is answered.
So every granted frame can be completed, and the sum never exceeds the budget, however many clients
start a frame. A connection without a grant is paused. A frame that is complete when it is read
needs no grant, and is only counted until it is answered.

Grants have three queues by size, so that a heartbeat does not wait behind megabytes, nor an
ordinary batch behind the largest frames:

    frames                  share of the budget
    small, up to 64 KiB     1/16
    ordinary, up to 2 MiB   3/16
    large                   8/16
    complete when read      4/16, without a queue

The broker closes connections that hold a grant without progress while others wait
(`host.stalled_clients`), so the queues always move.

One address gets at most half of a share, or one frame, so that a slow client cannot use all of it.
Addresses get grants round-robin, so that no client waits for all requests of another one. Within an
address, the order is first come, first served.

Bytes that are read before the frame's size is known cannot be put back. So while a connection
waits, streams are read `CONTENDED_READ_BYTES` at a time: the budget may be exceeded by this much
per connection.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import NamedTuple, Protocol

KIB = 1024
SMALL_BYTES = 64 * KIB
"""The memory for requests is divided between three size classes. Requests up to this size are in
the smallest, which covers all usual requests except Produce."""
ORDINARY_BYTES = 2 * 1024 * KIB
"""The memory for requests is divided between three size classes. The middle one has requests up to
this size, which covers batches within the default `message.max.bytes`."""
SMALL_PARTS, ORDINARY_PARTS, UNANSWERED_PARTS, PARTS = 1, 3, 4, 16
"""The memory budget for requests is divided in sixteenths: 1 for partly received requests up to 64
KiB, 3 for those up to 2 MiB, and 4 for requests that arrived whole and are not answered yet.

The other half is for larger requests, and no request may be larger than that half
(`metadata.settings.consistency`).
"""
ADDRESS_PARTS = 2
"""Each size class of requests has its own share of the memory budget. One client IP address may
hold at most that share divided by this, or a single request."""
READ_BYTES = 256 * KIB
CONTENDED_READ_BYTES = 4 * KIB


class Waiter(Protocol):
    """The interface of a client connection that waits until the broker has memory for its next
    request."""

    address: str
    """The client's IP address, without its port."""

    def granted(self) -> None:
        """Tell the waiting connection that the memory it has asked for is now reserved.

        This is called while the budget is in the middle of freeing another request's memory, so it
        must only schedule work for later.
        """


class RequestBudgetStatistics(NamedTuple):
    """Reports how much of the broker's memory for requests (`queued.max.request.bytes`) is in use,
    and how many connections wait for some."""

    granted_bytes: int
    unanswered_bytes: int
    waiting: int
    """Connections that are not being read, for lack of memory for their next request."""


class _Queue:
    """Manages the share of the request memory budget that belongs to one size class of requests,
    and queues the connections that must wait for it."""

    __slots__ = ("_held", "_limit", "used", "waiting")

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._held: dict[str, int] = {}
        """Reserved bytes by client IP address."""
        self.used = 0
        self.waiting: OrderedDict[str, OrderedDict[Waiter, int]] = OrderedDict()
        """By client IP address, the connections that wait for memory, and the size that each needs.
        The address to be served next comes first."""

    def fits(self, size: int) -> bool:
        """Return whether this size class's share of the memory budget has space for a request of
        `size` bytes.

        A request larger than the whole share fits when nothing else is reserved, so that it does
        not wait forever.
        """
        return self.used + size <= self._limit or not self.used

    def may(self, address: str, size: int) -> bool:
        """Return whether the client IP `address` may reserve another `size` bytes. It may if it
        holds nothing yet, or would then hold at most half of this size class's memory."""
        held = self._held.get(address, 0)
        return not held or held + size <= self._limit // ADDRESS_PARTS

    def next(self) -> tuple[Waiter, int] | None:
        """Return the waiting connection that is next in line for memory, and the size that it
        needs, whether or not that much is free.

        Client addresses that would exceed their limit, half of this size class's memory, are
        skipped. There can only be a few of them.
        """
        for address, waiters in self.waiting.items():
            waiter, size = next(iter(waiters.items()))
            if self.may(address, size):
                return waiter, size
        return None

    def take(self, address: str, size: int) -> None:
        """Reserve `size` bytes for a frame from `address`."""
        self.used += size
        self._held[address] = self._held.get(address, 0) + size

    def release(self, address: str, size: int) -> None:
        """Free `size` bytes of request memory that `take` has reserved for the client IP
        `address`."""
        self.used -= size
        left = self._held.pop(address, 0) - size
        assert left >= 0, "more bytes given back than were granted"
        if left:
            self._held[address] = left

    def wait(self, waiter: Waiter, size: int) -> None:
        """Queue a connection that needs `size` bytes of memory for a request, behind the other
        waiting connections from its IP address."""
        self.waiting.setdefault(waiter.address, OrderedDict())[waiter] = size

    def leave(self, waiter: Waiter) -> None:
        """Remove a connection from the queue for memory. Other waiting connections from its IP
        address go to the back of the line, so that addresses are served round-robin."""
        waiters = self.waiting[waiter.address]
        del waiters[waiter]
        if waiters:
            self.waiting.move_to_end(waiter.address)
        else:
            del self.waiting[waiter.address]


class RequestBudget:
    """Limits the memory that the requests of all a broker's connections occupy.

    It runs on the event loop's thread. Sizes are in bytes, and include the frames' size prefixes.
    """

    __slots__ = ("_queues", "read_bytes", "unanswered_bytes", "unanswered_max")

    def __init__(self, limit: int) -> None:
        """`limit` is the total budget, the setting queued.max.request.bytes."""
        small, ordinary = limit * SMALL_PARTS // PARTS, limit * ORDINARY_PARTS // PARTS
        self.unanswered_max = limit * UNANSWERED_PARTS // PARTS
        large = limit - small - ordinary - self.unanswered_max
        self._queues = (_Queue(small), _Queue(ordinary), _Queue(large))
        self.unanswered_bytes = 0
        """Bytes of the unanswered requests that arrived whole, and so needed no reservation."""
        self.read_bytes = READ_BYTES
        """A connection may read at most this many bytes from its socket while the size of its next
        request is unknown. The value is lowered while connections wait for memory."""

    @property
    def is_contended(self) -> bool:
        """Return whether the memory for requests is short: some connection is waiting for it, or
        the unanswered requests that arrived whole have used up their share of the budget."""
        return self.read_bytes != READ_BYTES

    def delays_others(self, address: str, size: int) -> bool:
        """Return whether other connections are waiting for the memory that a request of `size`
        bytes from the client IP `address` holds.

        A connection from another address does not count if it only waits because that address has
        reached its own limit.
        """
        queue = self._queue(size)
        full = self.unanswered_bytes >= self.unanswered_max
        return full or address in queue.waiting or queue.next() is not None

    def acquire(self, waiter: Waiter, size: int) -> bool:
        """Reserve memory for a partly received request of `size` bytes, and return whether that has
        succeeded at once.

        Otherwise the connection `waiter` is queued, and `waiter.granted` is called when it has the
        memory.
        """
        queue = self._queue(size)
        address = waiter.address
        first = address not in queue.waiting and queue.next() is None
        if first and queue.fits(size) and queue.may(address, size):
            queue.take(address, size)
            return True
        queue.wait(waiter, size)
        self.read_bytes = CONTENDED_READ_BYTES
        return False

    def cancel(self, waiter: Waiter, size: int) -> None:
        """Stop a connection's wait for `size` bytes of request memory, and let the connections
        behind it proceed if they can."""
        queue = self._queue(size)
        queue.leave(waiter)
        self._grant(queue)

    def release(self, size: int, address: str) -> None:
        """Free the `size` bytes of memory that were reserved for a request from the IP `address`,
        once it is answered or its connection is closed."""
        queue = self._queue(size)
        queue.release(address, size)
        if queue.waiting:
            self._grant(queue)

    def hold(self, size: int) -> None:
        """Count the `size` bytes of a request that arrived whole against the memory budget, until
        `answered` is called."""
        self.unanswered_bytes += size
        if self.unanswered_bytes >= self.unanswered_max:
            self.read_bytes = CONTENDED_READ_BYTES

    def answered(self, size: int) -> None:
        """Stop counting a request's `size` bytes against the memory budget, because it is answered.
        This undoes `hold`."""
        self.unanswered_bytes -= size
        if self.is_contended:
            self._relax()

    def statistics(self) -> RequestBudgetStatistics:
        """Return the bytes in use and the number of waiting connections, for metrics."""
        return RequestBudgetStatistics(
            sum(queue.used for queue in self._queues),
            self.unanswered_bytes,
            sum(len(waiters) for queue in self._queues for waiters in queue.waiting.values()),
        )

    def _queue(self, size: int) -> _Queue:
        return self._queues[(size > SMALL_BYTES) + (size > ORDINARY_BYTES)]

    def _grant(self, queue: _Queue) -> None:
        while (found := queue.next()) is not None:
            waiter, size = found
            if not queue.fits(size):
                return
            queue.leave(waiter)
            queue.take(waiter.address, size)
            waiter.granted()
        self._relax()

    def _relax(self) -> None:
        if any(queue.waiting for queue in self._queues):
            return
        if self.unanswered_bytes < self.unanswered_max:
            self.read_bytes = READ_BYTES
