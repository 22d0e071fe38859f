"""Lets reads take turns with each other, and with all other work of the event loop.

Reading and checking bytes costs time even if they are in memory. After TURN_BYTES, whoever can wait
does so until the loop has served its sockets and timers.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from raftlog.seams import Reactor
from raftlog.thresholds import threshold

TURN_BYTES = threshold(512 * 1024, tiny=(20000,))
CALL_BYTES = 8 * 1024
"""What a callback counts, apart from its reads."""


class ReadBudget:
    """One per broker. For those who wait, a turn begins with a timer: deferred calls would run
    before the sockets. If nobody waits, the turn just ends with its pass."""

    __slots__ = ("_is_due", "_queues", "_reactor", "spent")

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self.spent = 0
        """Bytes read in this turn."""
        self._queues: tuple[deque[Callable[[], None]], ...] = deque(), deque()
        self._is_due = False

    @property
    def is_over(self) -> bool:
        """Should further reads be done `later`?"""
        return self.spent >= TURN_BYTES

    def spend(self, size: int) -> None:
        """These bytes were read."""
        if self.spent < TURN_BYTES <= self.spent + size and not self._is_due:
            self._reactor.call_soon(self._end_turn)
        self.spent += size

    def _end_turn(self) -> None:
        if not self._is_due:
            self.spent = 0

    def later(self, callback: Callable[[], None], *, from_disk: bool = False) -> None:
        """Run `callback` in a turn. Those who have waited for the disk have a queue of their
        own."""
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
