"""Transfers many leaderships, a limited number at a time.

A search for leaderships to transfer looks at all Raft groups of a broker. One search for each batch
of transfers would have quadratic cost, so the next search waits until all groups of the last one
have had their turn.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from raftlog.engine import Group
from raftlog.engine.transfer_backoff import TransferBackoff, is_moving
from raftlog.types import ReplicaId, Role


class TransferTurns:
    """Tracks the leadership transfers under way, and queues the Raft groups that wait for
    theirs."""

    def __init__(
        self, successor: Callable[[Group], ReplicaId | None], backoff: TransferBackoff
    ) -> None:
        """`successor(group)` is called when the turn of a Raft group that is led here has come. It
        returns the replica to hand over to, or None."""
        self._successor = successor
        self._backoff = backoff
        self._waiting: deque[Group] = deque()
        self.moving: list[Group] = []

    def forget(self) -> None:
        """Drop the queued Raft groups, because the search that found them is outdated."""
        self._waiting.clear()

    def run(self, search: Callable[[], list[Group]], limit: int) -> int:
        """Start transfers until `limit` are under way. Returns the number of new ones."""
        started = 0
        self._backoff.review()
        if self._waiting:
            self.moving = list(filter(is_moving, self.moving))
            started = self._take_turns(limit)
        if not self._waiting:
            self._waiting = deque(search())
            self.moving = list(filter(is_moving, self._waiting))
            started += self._take_turns(limit)
        return started

    def _take_turns(self, limit: int) -> int:
        before = len(self.moving)
        while self._waiting and len(self.moving) < limit:
            group = self._waiting.popleft()
            if group.node.role is Role.LEADER and not group.node.transferring:
                target = self._successor(group)
                if target is not None and self._backoff.start(group, target):
                    self.moving.append(group)
        return len(self.moving) - before
