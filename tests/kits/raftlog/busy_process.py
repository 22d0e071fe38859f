"""A virtual process whose work takes time. While it is busy, its other callbacks are delayed.

Callbacks that are due meanwhile are queued. Timers and deferred calls run before input from
outside, because a real loop checks its timers before it reads its sockets.
"""

from collections import deque
from collections.abc import Callable
from typing import Any

from raftlog.testing.reactor import Callback, VirtualProcess


class BusyProcess(VirtualProcess):
    """A virtual process that is busy for a while after each callback, once `charge` was called.

    Create it with `VirtualReactor.process(..., kind=BusyProcess)`. Its storage threads are not
    delayed, but their results are queued like other callbacks.
    """

    __slots__ = ("_arrived", "_before", "_done", "_each_us", "_free_us", "_own", "_works")

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._done: Callable[[], int] = lambda: 0
        self._before = self._each_us = 0
        self._free_us = 0
        """The process is busy until this time on the simulation's global clock."""
        self._own: deque[Callback] = deque()
        self._arrived: deque[Callback] = deque()
        self._works = False

    def charge(self, done: Callable[[], int], each_us: int) -> None:
        """Make callbacks cost virtual time from now on. `done` returns a counter of work, and each
        unit by which a callback raises it keeps the process busy for `each_us`."""
        self._done, self._before, self._each_us = done, done(), each_us

    def deliver_at(self, when_us: int, callback: Callback) -> None:
        """Queue `callback` for an event from outside, such as a packet, at `when_us` on the
        simulation's global clock."""
        super()._post(when_us, lambda: self._take(self._arrived, callback))

    def _post(self, when_us: int, callback: Callback) -> None:
        super()._post(when_us, lambda: self._take(self._own, callback))

    def _take(self, queue: deque[Callback], callback: Callback) -> None:
        queue.append(callback)
        if not self._works:
            self._work()

    def _work(self) -> None:
        """Run queued callbacks one after another, each when the previous one has taken its time."""
        self._works = True
        while self.alive and (self._own or self._arrived):
            if self._reactor.now_us() < self._free_us:
                super()._post(self._free_us, self._work)
                return
            (self._own or self._arrived).popleft()()
            before, self._before = self._before, self._done()
            self._free_us = self._reactor.now_us() + (self._before - before) * self._each_us
        self._works = False
