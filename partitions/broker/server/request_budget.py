"""Limits the memory for the requests (frames) of all connections to `queued.max.request.bytes`.

A request that is complete when it is read is only counted until it is answered. Of any other, no
more is read than it has reserved. It can reserve in two ways:

- It queues for a *grant* of its whole size, which it may fill slowly. There are three queues by
  size, so that a heartbeat does not wait behind megabytes. Addresses take turns, and within an
  address the order is first come, first served. No address gets all of a share.
- While it queues, a request of up to 2 MiB goes on in *steps* from the fast share. A step at most
  doubles what has arrived, or adds 16 KiB. The better the connection's rating (`upload_speed`), the
  fuller the share may be. So a fast client finishes without a grant, and a slow one stops after a
  few kilobytes. A crowd that begins fast and then stalls cannot take what is kept for better
  ratings. A request that holds more than 64 KiB of steps gets its grant early, to give them back.

    share                       of the budget
    grants up to 64 KiB         1/16
    grants up to 2 MiB          1/16, and up to 7/16 that larger requests neither use nor wait for
    larger grants               8/16
    fast share                  4/16
    complete when read          2/16; beyond it, one request for each connection

A loan to a slow upload takes long to come back. So for an hour after a larger request, at most 2/16
are lent, and never what that request has needed.

**The bound.** Each reservation is checked against its share, a loan against both shares, and the
shares add up to the budget. There are two exceptions. A request that is larger than its whole share
is admitted alone. And bytes that are read before their request's size is known cannot be put back,
so while anybody waits, sockets are read `CONTENDED_READ_BYTES` at a time: each connection may hold
that much in addition.

**No deadlock.** A request with a grant needs no more memory. So it is answered, or its connection
is closed for lack of progress (`host.stalled_clients`), and every grant comes back. Loans stop when
the lender waits, so every queue moves. Steps take nothing from the queues' shares, and a request
keeps its place in its queue until it has arrived. So every request gets its memory, whatever
happens in the fast share.

Fast clients do not block each other with half-read requests either. A step is given only if all the
rest of the request would fit, so the request that got the last step can finish, and then frees at
least what it took (the banker's algorithm).
"""

from bisect import bisect_left, insort
from collections import OrderedDict
from typing import NamedTuple, Protocol

from partitions.broker.server.upload_speed import BEST

KIB = 1024
SMALL_BYTES = 64 * KIB
"""The memory for requests is divided between three size classes. Requests up to this size are in
the smallest, which covers all usual requests except Produce."""
ORDINARY_BYTES = 2 * 1024 * KIB
"""The memory for requests is divided between three size classes. The middle one has requests up to
this size, which covers batches within the default `message.max.bytes`."""
LARGE_PARTS, LOAN_PARTS, FAST_PARTS, UNANSWERED_PARTS, PARTS = 8, 7, 4, 2, 16
"""The shares in the table above. The two smaller size classes have one part each."""
REDUCED_LOAN_PARTS = 2
REDUCED_LOAN_US = 3_600_000_000
EARLY_GRANTS_MAX = 3
"""After so many early grants in a row, the queue has its turn."""
READ_BYTES = 256 * KIB
CONTENDED_READ_BYTES = 4 * KIB


class Waiter(Protocol):
    """The interface of a client connection that waits until the broker has memory for its next
    request."""

    address: str
    """The client's IP address, without its port."""

    def granted(self) -> None:
        """Tell the waiting connection that its `Reservation` has grown.

        This is called while the budget is in the middle of freeing another request's memory, so it
        must only schedule work for later.
        """


class RequestBudgetStatistics(NamedTuple):
    """Reports how much of the broker's memory for requests (`queued.max.request.bytes`) is in use,
    and how many connections wait for some."""

    granted_bytes: int
    unanswered_bytes: int
    waiting: int
    """Connections that queue for the memory for their next request."""


class Reservation:
    """The memory of one request that arrives in several reads, until it is answered."""

    __slots__ = (
        "is_granted",
        "is_queued",
        "rank",
        "reserved",
        "since_us",
        "size",
        "step",
        "waiter",
    )

    def __init__(self, waiter: Waiter, size: int, since_us: int) -> None:
        self.waiter = waiter
        self.size = size
        self.since_us = since_us
        self.reserved = 0
        """How much of the request may be read."""
        self.is_granted = False
        """Whether `reserved` is a grant. Otherwise it is part of the fast share."""
        self.is_queued = False
        self.step = 0
        """What `reserved` will be after the step that the request waits for, or 0."""
        self.rank = (0, 0)
        """Its position among those that wait for a step: how many bytes of the fast share may be in
        use for it to go on, and a number that is higher for earlier requests."""


class _Queue:
    """The grants of one size class, and the requests that wait for one."""

    __slots__ = ("_early_grants", "_held", "early", "loan", "share", "used", "waiting")

    def __init__(self, share: int) -> None:
        self.share = share
        self.loan = 0
        """What it may borrow beyond its share now; negative for what it has lent."""
        self._held: dict[str, int] = {}
        """Granted bytes by client IP address."""
        self.used = 0
        self.waiting: OrderedDict[str, OrderedDict[Reservation, None]] = OrderedDict()
        """By client IP address. The address to be served next comes first."""
        self.early: OrderedDict[Reservation, None] = OrderedDict()
        """Those of the waiting requests that hold much of the fast share. A slow client leaves one
        whenever it has emptied the buffers that it filled while it waited."""
        self._early_grants = 0

    def fits(self, size: int) -> bool:
        """Return whether `size` bytes are free. A request that is larger than the share fits when
        all of the share is free, so that it does not wait forever."""
        return self.used + size <= self.share + self.loan or (not self.used and self.loan >= 0)

    def may(self, address: str, size: int) -> bool:
        """Return whether `address` may have another `size` bytes: if it has none yet, or leaves
        half of the share to other addresses."""
        held = self._held.get(address, 0)
        return not held or held + size <= self.share // 2 + max(0, self.loan)

    def next(self) -> Reservation | None:
        """Return the request that is next in line, whether or not it fits.

        Addresses that may have no more are skipped. There can only be a few of them.
        """
        if self.early and self._early_grants < EARLY_GRANTS_MAX:
            request = next(iter(self.early))
            if self.may(request.waiter.address, request.size):
                return request
        for address, requests in self.waiting.items():
            request = next(iter(requests))
            if self.may(address, request.size):
                return request
        return None

    def grant(self, request: Reservation) -> None:
        """Reserve the request's whole size."""
        address = request.waiter.address
        request.reserved, request.is_granted = request.size, True
        self.used += request.size
        self._held[address] = self._held.get(address, 0) + request.size

    def end_turn(self, request: Reservation) -> None:
        """Remove the request that is served now. If that was its address's turn, send the address
        to the back of the line."""
        if request in self.early and self._early_grants < EARLY_GRANTS_MAX:
            self._early_grants += 1
        else:
            self._early_grants = 0
            self.waiting.move_to_end(request.waiter.address)
        self.leave(request)

    def release(self, address: str, size: int) -> None:
        """Take back a grant of `size` bytes."""
        self.used -= size
        left = self._held.pop(address, 0) - size
        assert left >= 0, "more bytes given back than were granted"
        if left:
            self._held[address] = left

    def leave(self, request: Reservation) -> None:
        """Remove a request from the queue. Its address keeps its turn."""
        requests = self.waiting[request.waiter.address]
        del requests[request]
        request.is_queued = False
        self.early.pop(request, None)
        if not requests:
            del self.waiting[request.waiter.address]


class _FastShare:
    """The memory that requests get in steps, and the requests that wait for a step."""

    __slots__ = ("_asked", "_share", "used", "waiting")

    def __init__(self, share: int) -> None:
        self._share = share
        self._asked = self.used = 0
        self.waiting: list[Reservation] = []
        """Sorted by rank. If the last one cannot go on, none can."""

    def wait(self, request: Reservation, step: int, rating: int) -> None:
        """Queue a request for a step. A new connection may fill five eighths of the share, and each
        better rating another eighth."""
        limit = self._share * (BEST + rating) // (2 * BEST)
        self._asked += 1
        request.step = step
        request.rank = limit - (request.size - request.reserved), -self._asked
        insort(self.waiting, request, key=_rank)

    def give_step(self) -> Reservation | None:
        """Give a step to the next request and return that, unless none can go on."""
        if not self.waiting or self.used > self.waiting[-1].rank[0]:
            return None
        request = self.waiting.pop()
        self.used += request.step - request.reserved
        request.reserved, request.step = request.step, 0
        return request

    def release(self, request: Reservation) -> None:
        """Take back a request's steps, and end its wait for another one."""
        if request.step:
            del self.waiting[bisect_left(self.waiting, request.rank, key=_rank)]
        self.used -= request.reserved
        request.reserved = request.step = 0


def _rank(request: Reservation) -> tuple[int, int]:
    return request.rank


class RequestBudget:
    """Limits the memory that the requests of all a broker's connections occupy.

    It runs on the event loop's thread. Sizes are in bytes, and include the frames' size prefixes.
    """

    __slots__ = (
        "_fast",
        "_loan_limits",
        "_queues",
        "read_bytes",
        "unanswered_bytes",
        "unanswered_max",
    )

    def __init__(self, limit: int) -> None:
        """`limit` is the total budget, the setting queued.max.request.bytes."""
        part = limit // PARTS
        self._queues = (_Queue(part), _Queue(part), _Queue(part * LARGE_PARTS))
        self._fast = _FastShare(part * FAST_PARTS)
        self._loan_limits: dict[int, int] = {}
        """The numbers of parts to which recent large requests limit the loan, and until when."""
        self.unanswered_max = part * UNANSWERED_PARTS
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
        """Return whether connections wait for memory that a request of `size` bytes from the client
        IP `address` may be holding.

        A connection from another address does not count if it only waits because that address has
        reached its own limit.
        """
        _, ordinary, large = self._queues
        queue = self._queue(size)
        return (
            self.unanswered_bytes >= self.unanswered_max
            or address in queue.waiting
            or queue.next() is not None
            or (queue is large and bool(ordinary.waiting))
            or (queue is ordinary and queue.used > queue.share and large.next() is not None)
        )

    def acquire(self, waiter: Waiter, size: int, now_us: int) -> Reservation:
        """Give a partly received request of `size` bytes a grant, or else queue it for one."""
        request, queue, address = (
            Reservation(waiter, size, now_us),
            self._queue(size),
            waiter.address,
        )
        if size > SMALL_BYTES:
            self._update_loan_limits(size, now_us)
            self._update_loan()
        first = not queue.waiting or (address not in queue.waiting and queue.next() is None)
        if first and queue.fits(size) and queue.may(address, size):
            queue.grant(request)
        else:
            queue.waiting.setdefault(address, OrderedDict())[request] = None
            request.is_queued = True
            self.read_bytes = CONTENDED_READ_BYTES
        return request

    def extend(self, request: Reservation, step: int, rating: int) -> None:
        """Let a queued request have `step` bytes in all from the fast share, now or when there is
        space. Large requests and slow connections have to wait for their grant."""
        if rating and request.size <= ORDINARY_BYTES:
            self._fast.wait(request, min(step, request.size), rating)
            self._serve_waiting()

    def arrived(self, request: Reservation) -> None:
        """Take a request out of its queue, because it has arrived in steps and needs no grant."""
        self._queue(request.size).leave(request)
        self._serve_waiting()

    def release(self, request: Reservation) -> None:
        """Free a request's memory and end its waits, once it is answered or cancelled."""
        queue = self._queue(request.size)
        if request.is_granted:
            queue.release(request.waiter.address, request.size)
        else:
            if request.is_queued:
                queue.leave(request)
            self._fast.release(request)
        if self.read_bytes != READ_BYTES:
            self._serve_waiting()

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
            self._fast.used + sum(queue.used for queue in self._queues),
            self.unanswered_bytes,
            sum(len(waiters) for queue in self._queues for waiters in queue.waiting.values()),
        )

    def longest_wait_us(self, now_us: int) -> int:
        """Return how long the oldest of the queued requests has waited, or 0."""
        oldest = [next(iter(each)) for queue in self._queues for each in queue.waiting.values()]
        return max([now_us - request.since_us for request in oldest], default=0)

    def _queue(self, size: int) -> _Queue:
        return self._queues[(size > SMALL_BYTES) + (size > ORDINARY_BYTES)]

    def _update_loan_limits(self, size: int, now_us: int) -> None:
        for parts, until_us in list(self._loan_limits.items()):
            if until_us <= now_us:
                del self._loan_limits[parts]
        if size > ORDINARY_BYTES:
            _, ordinary, large = self._queues
            unneeded_parts = max(0, large.share - size) // max(1, ordinary.share)
            self._loan_limits[min(unneeded_parts, REDUCED_LOAN_PARTS)] = now_us + REDUCED_LOAN_US

    def _update_loan(self) -> None:
        _, ordinary, large = self._queues
        large.loan = min(0, ordinary.share - ordinary.used)
        is_needed = bool(large.waiting) and large.next() is not None
        spare = ordinary.share * LOAN_PARTS - large.used
        if self._loan_limits:
            spare = min(spare, ordinary.share * min(self._loan_limits))
        ordinary.loan = 0 if is_needed else max(0, spare)

    def _serve_waiting(self) -> None:
        while (request := self._give_grant() or self._give_step()) is not None:
            request.waiter.granted()
        self._relax()

    def _give_grant(self) -> Reservation | None:
        self._update_loan()
        small, ordinary, large = self._queues
        for queue in (large, ordinary, small):  # the lender before the borrower
            request = queue.next()
            if request is not None and queue.fits(request.size):
                queue.end_turn(request)
                self._fast.release(request)
                queue.grant(request)
                return request
        return None

    def _give_step(self) -> Reservation | None:
        request = self._fast.give_step()
        if request is not None and request.reserved > SMALL_BYTES:
            self._queue(request.size).early[request] = None
        return request

    def _relax(self) -> None:
        if any(queue.waiting for queue in self._queues):
            return
        if self.unanswered_bytes < self.unanswered_max:
            self.read_bytes = READ_BYTES
