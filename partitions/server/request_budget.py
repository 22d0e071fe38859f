"""The memory budget for the requests of all connections: `queued.max.request.bytes`.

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

The host closes connections that hold a grant without progress while others wait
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
"""Frames up to this size count as small, which covers all usual requests except Produce."""
ORDINARY_BYTES = 2 * 1024 * KIB
"""Frames up to this size count as ordinary, which covers batches within the default
`message.max.bytes`."""
SMALL_PARTS, ORDINARY_PARTS, UNANSWERED_PARTS, PARTS = 1, 3, 4, 16
"""Small, ordinary and already complete frames get these sixteenths of the budget. The other half is
for large frames, and no frame may be larger than that (`metadata.settings.consistency`)."""
ADDRESS_PARTS = 2
"""One client address may hold at most a queue's share of the budget divided by this."""
READ_BYTES = 256 * KIB
CONTENDED_READ_BYTES = 4 * KIB


class Waiter(Protocol):
    """The request budget needs this interface of a session that waits for memory."""

    address: str
    """This is the client's IP address, without its port."""

    def granted(self) -> None:
        """Learn that the requested memory is reserved. This runs inside `release`, so only schedule
        work."""


class RequestBudgetStatistics(NamedTuple):
    """Reports how much of the request budget is in use, and how many connections wait for it."""

    granted_bytes: int
    unanswered_bytes: int
    waiting: int
    """This counts the connections that are paused because there is no memory for their frame."""


class _Queue:
    """Reserves memory for the frames of one size class, and queues the sessions that must wait."""

    __slots__ = ("_held", "_limit", "used", "waiting")

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._held: dict[str, int] = {}
        """This has the reserved bytes, by client address."""
        self.used = 0
        self.waiting: OrderedDict[str, OrderedDict[Waiter, int]] = OrderedDict()
        """This has the waiting sessions and their frame sizes by address, the next address
        first."""

    def fits(self, size: int) -> bool:
        """Return whether the share has space for a frame of this size.

        A frame larger than the whole share is admitted alone, so that every frame gets its turn.
        """
        return self.used + size <= self._limit or not self.used

    def may(self, address: str, size: int) -> bool:
        """Return whether `address` stays within its half of the share with another frame of `size`
        bytes."""
        held = self._held.get(address, 0)
        return not held or held + size <= self._limit // ADDRESS_PARTS

    def next(self) -> tuple[Waiter, int] | None:
        """Return the session that is next in line and its frame size, whether or not there is
        space.

        Addresses that have reached their half of the share are skipped. There can only be a few.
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
        """Free `size` bytes that `take` has reserved for `address`."""
        self.used -= size
        left = self._held.pop(address, 0) - size
        assert left >= 0, "more bytes given back than were granted"
        if left:
            self._held[address] = left

    def wait(self, waiter: Waiter, size: int) -> None:
        """Queue a session behind the other waiting sessions of its address."""
        self.waiting.setdefault(waiter.address, OrderedDict())[waiter] = size

    def leave(self, waiter: Waiter) -> None:
        """Remove a session from the queue, and move its address to the back of the line."""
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
        """This counts the bytes of unanswered frames that were complete when read, and so had no
        grant."""
        self.read_bytes = READ_BYTES
        """A socket read may take at most this many bytes while the next frame's size is unknown."""

    @property
    def is_contended(self) -> bool:
        """Return whether memory is short: a session waits for it, or unanswered requests fill their
        share."""
        return self.read_bytes != READ_BYTES

    def delays_others(self, address: str, size: int) -> bool:
        """Return whether the memory reserved for a frame of `size` bytes from `address` makes
        others wait.

        A session of another address that only waits because that address has reached its half does
        not count.
        """
        queue = self._queue(size)
        full = self.unanswered_bytes >= self.unanswered_max
        return full or address in queue.waiting or queue.next() is not None

    def acquire(self, waiter: Waiter, size: int) -> bool:
        """Reserve memory for a frame of `size` bytes, and return whether that has succeeded at
        once.

        Otherwise the session is queued, and `waiter.granted` is called later.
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
        """Remove a session that is still waiting for memory from its queue."""
        queue = self._queue(size)
        queue.leave(waiter)
        self._grant(queue)

    def release(self, size: int, address: str) -> None:
        """Free the memory reserved for a frame, once it is answered or its connection is closed."""
        queue = self._queue(size)
        queue.release(address, size)
        if queue.waiting:
            self._grant(queue)

    def hold(self, size: int) -> None:
        """Count a frame that was complete when read, until it is answered."""
        self.unanswered_bytes += size
        if self.unanswered_bytes >= self.unanswered_max:
            self.read_bytes = CONTENDED_READ_BYTES

    def answered(self, size: int) -> None:
        """Stop counting the bytes that `hold` has counted, because their request is answered."""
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
