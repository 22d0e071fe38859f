"""Cheap time-outs of requests, which almost never fire.

Every acks=all produce has a time-out of many seconds and is done within milliseconds. One timer of
the reactor each would leave hundreds of thousands of cancelled timers in its heap. Here, time-outs
share a timer per time slice, and a cancelled one is removed at once. For
deadlines that move, see `raftlog.deadlines`.
"""

from __future__ import annotations

from collections.abc import Callable

from raftlog.seams import Reactor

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

    __slots__ = ("_reactor", "_slices")

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._slices: dict[int, dict[Timeout, None]] = {}

    def __len__(self) -> int:
        return sum(len(members) for members in self._slices.values())

    def add(self, when_us: int, callback: Callable[[], None]) -> Timeout:
        """Run `callback` at `when_us` or up to SLICE_US later, unless cancelled."""
        number = -(-when_us // SLICE_US)
        members = self._slices.get(number)
        if members is None:
            members = self._slices[number] = {}
            self._reactor.call_at(number * SLICE_US, lambda: self._expire(number))
        return Timeout(members, callback)

    def _expire(self, number: int) -> None:
        members = self._slices.pop(number)
        while members:
            timeout = next(iter(members))
            del members[timeout]
            timeout.expire()
