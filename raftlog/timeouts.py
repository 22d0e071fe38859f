"""Provides cheap timeouts for requests, which almost never expire.

Every acks=all produce has a timeout of many seconds and is done within milliseconds. One event loop
timer for each would leave hundreds of thousands of cancelled timers in the loop's heap. Here,
timeouts are grouped by deadline into buckets of `SLICE_US`, and a cancelled one is removed at once.
Only the earliest bucket has a timer, which skips buckets that have become empty: each would wake
the process for nothing. For deadlines that move, see `raftlog.deadlines`.
"""

from collections.abc import Callable
from heapq import heappop, heappush

from raftlog.seams import Reactor, Timer

SLICE_US = 50_000
"""A timeout's callback runs up to this much late, and never early."""


class Timeout:
    """The handle of a pending timeout. Cancel it when the awaited event has occurred."""

    __slots__ = ("_callback", "_slice")

    def __init__(self, members: dict[Timeout, None], callback: Callable[[], None]) -> None:
        self._slice = members
        self._callback: Callable[[], None] | None = callback
        members[self] = None

    def cancel(self) -> None:
        """Cancel the timeout. This has no effect if it has already expired."""
        self._slice.pop(self, None)
        self._callback = None

    def expire(self) -> None:
        """Run the timeout's callback, unless it was cancelled or has already run."""
        callback, self._callback = self._callback, None
        if callback is not None:
            callback()


class Timeouts:
    """Holds the request timeouts of one process or component, all on one timer of the reactor."""

    __slots__ = ("_numbers", "_reactor", "_slices", "_timer", "_timer_number")

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._slices: dict[int, dict[Timeout, None]] = {}
        self._numbers: list[int] = []
        """A heap of the keys of `_slices`, the buckets of timeouts with nearly the same
        deadline."""
        self._timer: Timer | None = None
        self._timer_number = 0

    def __len__(self) -> int:
        return sum(len(members) for members in self._slices.values())

    def add(self, when_us: int, callback: Callable[[], None]) -> Timeout:
        """Run `callback` at `when_us` or up to SLICE_US later, unless cancelled."""
        number = -(-when_us // SLICE_US)
        members = self._slices.get(number)
        if members is None:
            members = self._slices[number] = {}
            heappush(self._numbers, number)
            self._arm()
        return Timeout(members, callback)

    def _arm(self) -> None:
        first = self._numbers[0]
        if self._timer is not None:
            if self._timer_number <= first:
                return
            self._timer.cancel()
        self._timer_number = first
        self._timer = self._reactor.call_at(first * SLICE_US, self._expire)

    def _expire(self) -> None:
        """Run the callbacks in the earliest bucket of timeouts, whose deadline has come. The timer
        for the next bucket is set first, because a callback may raise or add timeouts."""
        self._timer, numbers = None, self._numbers
        members = self._slices.pop(heappop(numbers))
        while numbers and not self._slices[numbers[0]]:
            del self._slices[heappop(numbers)]
        if numbers:
            self._arm()
        while members:
            timeout = next(iter(members))
            del members[timeout]
            timeout.expire()
