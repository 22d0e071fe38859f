"""Tracks the deadlines of many items with one heap and one timer.

The heap is updated lazily: an item whose deadline moves later keeps its entry, and gets a new one
when that entry is due.

A deadline that passed while the process was paused proves nothing yet. The input that arrived
meanwhile is handled first, and the deadline is checked again when the timer next fires.
"""

from collections.abc import Callable, Hashable
from heapq import heapify, heappop, heappush
from typing import Final

from raftlog.seams import Reactor, Timer

STALE_MAX: Final = 1_000
"""The heap of deadlines is rebuilt without its outdated entries when its size exceeds twice the
number of current deadlines by this much."""


class Deadlines[T: Hashable]:
    """Tracks one deadline for each of many items, and calls `on_due(item, passed_us)` when it has
    passed. If a deadline was moved later, the call still comes at the earlier time.

    `passed_us` is the time up to which deadlines count as expired. It is normally the current time,
    but earlier just after the process was stalled, so that pending input is read first. The
    callback must treat later deadlines as not yet reached, whatever the clock says.

    After the call the item has no deadline until the next `set`, which must be later than
    `passed_us`.
    """

    def __init__(self, reactor: Reactor, on_due: Callable[[T, int], None], late_us: int) -> None:
        """If the timer fires more than `late_us` late, the process is taken to have been stalled.
        Deadlines that passed meanwhile then get another `late_us`, so that pending input is read
        first."""
        self._reactor = reactor
        self._on_due = on_due
        self._late_us = late_us
        self._heap: list[tuple[int, int, T]] = []
        self.due: dict[T, int] = {}
        """The deadline under which each item is in the heap. Any other heap entries of that item
        are outdated. Callers must not change the mapping."""
        self._sequence = 0
        self._timer: Timer | None = None
        self._timer_us = 0
        self._fired_us = 0
        self._rests_until_us = 0

    def __len__(self) -> int:
        """Return the number of items that have a deadline."""
        return len(self.due)

    def set(self, item: T, deadline_us: int | None) -> None:
        """Make sure that `on_due` is called for `item` no later than `deadline_us`. None does
        nothing, and does not cancel an earlier deadline."""
        due_us = self.due.get(item)
        if deadline_us is None or (due_us is not None and due_us <= deadline_us):
            return
        self.due[item] = deadline_us
        self._sequence += 1
        heappush(self._heap, (deadline_us, self._sequence, item))
        self._arm()

    def forget(self, item: T) -> bool:
        """Remove an item's deadline. Returns False if it had none."""
        had_one = self.due.pop(item, None) is not None
        if not self.due:
            self.clear()
        elif len(self._heap) > STALE_MAX + 2 * len(self.due):
            self._heap = [entry for entry in self._heap if self.due.get(entry[2]) == entry[0]]
            heapify(self._heap)
        return had_one

    def clear(self) -> None:
        self._heap.clear()
        self.due.clear()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _arm(self) -> None:
        due_us = max(self._heap[0][0], self._rests_until_us)
        if self._timer is not None:
            if self._timer_us <= due_us:
                return
            self._timer.cancel()
        self._timer_us = due_us
        self._timer = self._reactor.call_at(due_us, self._fire)

    def _fire(self) -> None:
        self._timer = None
        now_us = self._reactor.now_us()
        passed_us = now_us
        # The process was paused. Expire only what was due when the timer last fired, and leave
        # `late_us` for reading the input that may move the other deadlines.
        if now_us - self._timer_us > self._late_us:
            passed_us, self._rests_until_us = self._fired_us, now_us + self._late_us
        self._fired_us = now_us
        while self._heap and self._heap[0][0] <= passed_us:
            due_us, _, item = heappop(self._heap)
            if self.due.get(item) == due_us:
                del self.due[item]
                self._on_due(item, passed_us)
        if self._heap:
            self._arm()
