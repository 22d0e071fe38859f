"""Runs long work in time slices, so that it does not block the event loop."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import islice

from raftlog.seams import Reactor

TURN_US = 10_000
"""After this much work, the next slice waits until the loop has read its sockets."""


def call_after_sockets(reactor: Reactor, callback: Callable[[], None]) -> None:
    """Continue long work with `callback`, after the loop has given its sockets a turn.

    The callback is a timer that is due at once, and so takes turns with the readable sockets.
    Timers have priority over clients: input that arrives during one step of the work may wait for
    two more, and no longer unless many sockets are readable.
    """
    reactor.call_at(reactor.now_us(), callback)


class TimeSlices:
    """Runs queued callbacks in order, for `slice_us` at a time and at least one, and then yields to
    the event loop.

    The loop may run several instances back to back before it serves connections and peers again, so
    their times would add up. Therefore all work of one kind, such as the loading of coordinators'
    logs, shares one instance.
    """

    def __init__(self, reactor: Reactor, slice_us: int = 0) -> None:
        self._reactor = reactor
        self._slice_us = slice_us
        self._worked_us = 0
        self._waiting: deque[Callable[[], None]] = deque()

    def later(self, callback: Callable[[], None]) -> None:
        """Queue `callback`, which should run for at most a millisecond or two, and queue itself
        again if there is more to do."""
        self._waiting.append(callback)
        if len(self._waiting) == 1:
            self._reactor.call_soon(self._run)

    def _run(self) -> None:
        began_us = self._reactor.now_us()
        until_us = began_us + self._slice_us
        while self._waiting:
            # The callback stays in the queue while it runs, so that a `later` from within it does
            # not schedule a second `_run`.
            self._waiting[0]()
            self._waiting.popleft()
            if self._reactor.now_us() >= until_us:
                break
        if self._waiting:
            self._continue(began_us)

    def _continue(self, began_us: int) -> None:
        self._worked_us += self._reactor.now_us() - began_us
        if self._worked_us < TURN_US:
            self._reactor.call_soon(self._run)
        else:
            self._worked_us = 0
            call_after_sockets(self._reactor, self._run)


def slices[T](items: Iterable[T], size: int) -> Iterator[list[T]]:
    """Yield the items in lists of `size`. The last list may be shorter."""
    rest = iter(items)
    while some := list(islice(rest, size)):
        yield some
