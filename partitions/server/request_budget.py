"""The memory budget for requests of all connections: `queued.max.request.bytes`.

It covers incomplete frames and requests being processed. A frame that is complete when it is read
needs no grant; it is only counted until it is answered.

An incomplete frame needs a grant for its full size before more of it is read, and keeps it until it
is answered. So every granted frame can be completed, and the sum never exceeds the budget, however
many clients start a frame. A connection without a grant is paused. There are three queues, by size,
each with its share of the budget: a heartbeat does not wait behind megabytes, nor an ordinary batch
behind the largest frames. The host closes connections that hold a grant without progress while
others wait (`host.stalled_clients`), so that the queues always move.

One address gets at most half of a share, or one frame, so that a slow client cannot use all of it;
and addresses get grants in turn (round-robin), so that no client waits for all requests of another
one. Within an address, the order is first come, first served.

Bytes that are read before the frame's size is known cannot be put back. So while a connection
waits, streams are read `CONTENDED_READ_BYTES` at a time: the budget may be exceeded by this much
per connection.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import NamedTuple, Protocol

KIB = 1024
SMALL_BYTES = 64 * KIB
"""Frames up to this size are small: all usual requests except Produce."""
ORDINARY_BYTES = 2 * 1024 * KIB
"""Frames up to this size are ordinary: batches within the default `message.max.bytes`."""
SMALL_PARTS, ORDINARY_PARTS, UNANSWERED_PARTS, PARTS = 1, 3, 4, 16
"""Shares of small and ordinary frames. The rest, half of the budget, is for large frames, and no
frame may be larger than that (`metadata.settings.consistency`)."""
ADDRESS_PARTS = 2
"""The part of a share for one address."""
READ_BYTES = 256 * KIB
CONTENDED_READ_BYTES = 4 * KIB


class Waiter(Protocol):
    """A session that waits for a grant."""

    address: str
    """The client's address, without its port."""

    def granted(self) -> None:
        """The grant is available; runs inside `release`, and must only schedule work."""


class RequestBudgetStatistics(NamedTuple):
    """The current state."""

    granted_bytes: int
    unanswered_bytes: int
    waiting: int
    """Connections that are paused because there is no space for their frame."""


class _Queue:
    """The queue and the grants of one size class."""

    __slots__ = ("_held", "_limit", "used", "waiting")

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._held: dict[str, int] = {}
        """Granted bytes by address."""
        self.used = 0
        self.waiting: OrderedDict[str, OrderedDict[Waiter, int]] = OrderedDict()
        """By address, the next one first."""

    def fits(self, size: int) -> bool:
        """Is there space? A frame larger than the whole share is admitted alone, so every frame is
        admitted eventually."""
        return self.used + size <= self._limit or not self.used

    def may(self, address: str, size: int) -> bool:
        """Is `address` within its half with another frame of `size` bytes?"""
        held = self._held.get(address, 0)
        return not held or held + size <= self._limit // ADDRESS_PARTS

    def next(self) -> tuple[Waiter, int] | None:
        """The next waiting session, whether or not there is space. Skips at most a few addresses:
        those that have reached their half."""
        for address, waiters in self.waiting.items():
            waiter, size = next(iter(waiters.items()))
            if self.may(address, size):
                return waiter, size
        return None

    def take(self, address: str, size: int) -> None:
        """Grant `size` bytes to `address`."""
        self.used += size
        self._held[address] = self._held.get(address, 0) + size

    def release(self, address: str, size: int) -> None:
        """Undo `take`."""
        self.used -= size
        left = self._held.pop(address, 0) - size
        assert left >= 0, "more bytes given back than were granted"
        if left:
            self._held[address] = left

    def wait(self, waiter: Waiter, size: int) -> None:
        """Queue a session behind those of its address."""
        self.waiting.setdefault(waiter.address, OrderedDict())[waiter] = size

    def leave(self, waiter: Waiter) -> None:
        """Remove a session from the queue; another address is next."""
        waiters = self.waiting[waiter.address]
        del waiters[waiter]
        if waiters:
            self.waiting.move_to_end(waiter.address)
        else:
            del self.waiting[waiter.address]


class RequestBudget:
    """The budget of one broker. Runs on the loop thread; sizes are in bytes, with size prefixes."""

    __slots__ = ("_queues", "read_bytes", "unanswered_bytes", "unanswered_max")

    def __init__(self, limit: int) -> None:
        """`limit`: queued.max.request.bytes."""
        small, ordinary = limit * SMALL_PARTS // PARTS, limit * ORDINARY_PARTS // PARTS
        self.unanswered_max = limit * UNANSWERED_PARTS // PARTS
        large = limit - small - ordinary - self.unanswered_max
        self._queues = (_Queue(small), _Queue(ordinary), _Queue(large))
        self.unanswered_bytes = 0
        """Bytes of frames that were complete when they were read."""
        self.read_bytes = READ_BYTES
        """Limit of a read from a stream before the frame's size is known."""

    @property
    def is_contended(self) -> bool:
        """Is a session waiting, or are reads limited?"""
        return self.read_bytes != READ_BYTES

    def delays_others(self, address: str, size: int) -> bool:
        """Does the grant of a frame of `size` bytes from `address` make others wait?

        A session that waits because its own address has reached its half does not count.
        """
        queue = self._queue(size)
        full = self.unanswered_bytes >= self.unanswered_max
        return full or address in queue.waiting or queue.next() is not None

    def acquire(self, waiter: Waiter, size: int) -> bool:
        """Request a grant for a frame of `size` bytes: True if granted now, else
        `waiter.granted` is called later."""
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
        """Cancel the request of a session that is still waiting."""
        queue = self._queue(size)
        queue.leave(waiter)
        self._grant(queue)

    def release(self, size: int, address: str) -> None:
        """Return the grant of a frame that is answered or whose connection is closed."""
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
        """The end of `hold`."""
        self.unanswered_bytes -= size
        if self.is_contended:
            self._relax()

    def statistics(self) -> RequestBudgetStatistics:
        """The current state."""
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
