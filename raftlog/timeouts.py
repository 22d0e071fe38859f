"""Cheap time-outs of requests, which almost never fire.

Every acks=all produce has a time-out of many seconds and is done within milliseconds. One timer of
the reactor each would leave hundreds of thousands of cancelled timers in its heap. Here, time-outs
are kept by time slice, and a cancelled one is removed at once. Only the first slice has a timer,
and it skips those that have become empty, each of which would wake the process for nothing. For
deadlines that move, see `raftlog.deadlines`.
"""

from __future__ import annotations

from collections.abc import Callable
from heapq import heappop, heappush

from raftlog.seams import Reactor, Timer

SLICE_US = 50_000
"""A callback runs up to this much late, never early."""


class Timeout:
    """One scheduled callback; cancel it when the awaited event has occurred."""

    __slots__ = ("_callback", "_slice")

    def __init__(self, members: dict[Timeout, None], callback: Callable[[], None]) -> None:
        self._slice = members
        self._callback: Callable[[], None] | None = callback
        members[self] = None

    def cancel(self) -> None:
        """Forget the callback; no effect if it already ran."""
        self._slice.pop(self, None)
        self._callback = None

    def expire(self) -> None:
        """Run the callback."""
        callback, self._callback = self._callback, None
        if callback is not None:
            callback()


class Timeouts:
    """All time-outs of one process or component."""

    __slots__ = ("_numbers", "_reactor", "_slices", "_timer", "_timer_number")

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._slices: dict[int, dict[Timeout, None]] = {}
        self._numbers: list[int] = []
        """A heap of the keys of `_slices`."""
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
        """The next timer is set first, since a callback may raise or add time-outs."""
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
