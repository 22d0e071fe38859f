"""Lets a handler wait until the leader of any partition changes."""

from collections.abc import Callable

from partitions.broker.api.framework.services import Partitions
from raftlog.seams import Reactor, Timer


class LeaderWatch:
    """Runs a callback when any partition's leader changes, or when a deadline passes.

    The callback must then call `stop`, or `until` to wait again; otherwise the other of the two
    events would run it a second time.
    """

    __slots__ = ("_forget", "_partitions", "_reactor", "_timer")

    def __init__(self, reactor: Reactor, partitions: Partitions) -> None:
        self._reactor = reactor
        self._partitions = partitions
        self._forget: Callable[[], None] | None = None
        self._timer: Timer | None = None

    def until(self, when_us: int, callback: Callable[[], None]) -> None:
        """Run `callback` at the next change of leaders, at the latest at `when_us`.

        The callback is referenced only during the wait, or every request would leave a cycle for
        the garbage collector.
        """
        self.stop()
        self._forget = self._partitions.leader_changes.add(callback)
        self._timer = self._reactor.call_at(when_us, callback)

    def stop(self) -> None:
        """Stop waiting for a change of leaders, and cancel the timer for the deadline. Do nothing
        if no wait is in progress."""
        if self._forget is not None and self._timer is not None:
            self._forget()
            self._timer.cancel()
            self._forget = self._timer = None
