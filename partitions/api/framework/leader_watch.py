"""Waits for changes of leaders."""

from __future__ import annotations

from collections.abc import Callable

from partitions.api.framework.services import Partitions
from raftlog.seams import Reactor, Timer


class LeaderWatch:
    """Runs a callback once: when leaders have changed, or at a deadline."""

    __slots__ = ("_forget", "_partitions", "_reactor", "_timer")

    def __init__(self, reactor: Reactor, partitions: Partitions) -> None:
        self._reactor = reactor
        self._partitions = partitions
        self._forget: Callable[[], None] | None = None
        self._timer: Timer | None = None

    def until(self, when_us: int, callback: Callable[[], None]) -> None:
        """Run `callback` at the next change, at the latest at `when_us`. It is only kept meanwhile,
        or every request would be a cycle for the garbage collector."""
        self.stop()
        self._forget = self._partitions.leader_changes.add(callback)
        self._timer = self._reactor.call_at(when_us, callback)

    def stop(self) -> None:
        """Stop waiting; no effect if it does not wait."""
        if self._forget is not None and self._timer is not None:
            self._forget()
            self._timer.cancel()
            self._forget = self._timer = None
