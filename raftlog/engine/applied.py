"""Tracks a replica's applied index and known leader, and runs callbacks when either changes."""

from collections.abc import Callable
from heapq import heapify, heappop, heappush

from raftlog.ready import SoftState
from raftlog.types import Role

Wait = tuple[int, int, Callable[[], None]]
"""A waiter is the index it waits for, a unique number that breaks ties, and its callback."""


class AppliedLog:
    """Lets callers wait for a replica's progress.

    A subclass applies the entries, and advances `applied`.
    """

    def __init__(self) -> None:
        self.applied = 0
        """The index up to which all entries are applied."""
        self.state = SoftState(Role.FOLLOWER, 0, None, False)
        """The replica's own role, and the term and leader that it knows of."""
        self._waiting: list[Wait] = []
        self._waits = 0
        self._leadership_watchers: list[Callable[[SoftState], None]] = []

    def when_applied(self, index: int, callback: Callable[[], None]) -> Callable[[], None]:
        """Call `callback` once this replica has applied all entries up to `index`, or at once if it
        already has.

        That may never happen, so the caller needs a timeout of its own, and calls the returned
        function to stop waiting.
        """
        if self.applied >= index:
            callback()
            return lambda: None
        self._waits += 1
        wait = (index, self._waits, callback)
        heappush(self._waiting, wait)
        return lambda: self._forget(wait)

    def _forget(self, wait: Wait) -> None:
        if wait in self._waiting:
            self._waiting.remove(wait)
            heapify(self._waiting)

    def watch_leadership(self, watcher: Callable[[SoftState], None]) -> None:
        """Call `watcher` whenever this replica's role, term or known leader changes."""
        self._leadership_watchers.append(watcher)

    def leadership(self, state: SoftState) -> None:
        """Record a change of role, term or leader, and notify the watchers."""
        self.state = state
        for watcher in self._leadership_watchers:
            watcher(state)

    def _wake(self) -> None:
        """Run the callbacks that wait for an index which is now applied."""
        while self._waiting and self._waiting[0][0] <= self.applied:
            heappop(self._waiting)[2]()
