"""Keeps reads from monopolizing the event loop.

Reading and checking bytes costs time even if they are in memory. So after TURN_BYTES, further reads
are postponed, where possible, until the loop has served its sockets and timers.
"""

from collections import deque
from collections.abc import Callable

from raftlog.seams import Reactor
from raftlog.thresholds import threshold

TURN_BYTES = threshold(512 * 1024, tiny=(20000,))
CALL_BYTES = 8 * 1024
"""What each postponed read costs of the budget, in addition to its bytes."""


class ReadBudget:
    """Limits the bytes that a broker reads in one pass of its event loop.

    Postponed reads resume from a timer, because `call_soon` would run them before the sockets are
    served. If no read is postponed, the count of bytes is simply reset at the end of the iteration.
    """

    __slots__ = ("_is_due", "_queues", "_reactor", "spent")

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self.spent = 0
        """Bytes read since the event loop last did other work."""
        self._queues: tuple[deque[Callable[[], None]], ...] = deque(), deque()
        self._is_due = False

    @property
    def is_over(self) -> bool:
        """Whether the budget is spent, so that further reads should be postponed with `later`."""
        return self.spent >= TURN_BYTES

    def spend(self, size: int) -> None:
        if self.spent < TURN_BYTES <= self.spent + size and not self._is_due:
            self._reactor.call_soon(self._end_turn)
        self.spent += size

    def _end_turn(self) -> None:
        if not self._is_due:
            self.spent = 0

    def later(self, callback: Callable[[], None], *, from_disk: bool = False) -> None:
        """Run `callback` in a later pass that has budget left.

        Operations that have waited for the disk (`from_disk`) have a queue and a budget of their
        own.
        """
        self._queues[from_disk].append(callback)
        self._schedule()

    def _schedule(self) -> None:
        if not self._is_due:
            self._is_due = True
            self._reactor.call_at(self._reactor.now_us(), self._run)

    def _run(self) -> None:
        most = 0
        for queue in self._queues:
            self.spent = 0
            while queue and self.spent < TURN_BYTES:
                queue.popleft()()
                self.spent += CALL_BYTES
            most = max(most, self.spent)
        self.spent, self._is_due = most, False
        if most >= TURN_BYTES or any(self._queues):
            self._schedule()
