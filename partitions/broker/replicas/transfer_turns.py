"""Transfers the leaderships of many Raft groups to other brokers, a limited number at a time.

Finding the groups to transfer means scanning all Raft groups of a broker. One scan for each batch
of transfers would have quadratic cost. So the groups that a scan finds are queued, and the next
scan waits until that queue is empty.
"""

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
        """`successor(group)` is called when a Raft group that this broker leads reaches the front
        of the queue for leadership transfers. It returns the replica that is to become the leader,
        or None to skip the group."""
        self._successor = successor
        self._backoff = backoff
        self._waiting: deque[Group] = deque()
        self.moving: list[Group] = []

    def forget(self) -> None:
        """Empty the queue of Raft groups that wait for a leadership transfer, because it is
        outdated."""
        self._waiting.clear()

    def run(self, search: Callable[[], list[Group]], limit: int) -> int:
        """Start leadership transfers until `limit` are under way, and return how many were started.
        When no Raft groups are queued for a transfer, `search()` supplies more."""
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
