"""Backs off from leadership transfers to a node that has failed to take over.

A group takes no writes during a transfer, and one that fails lasts an election timeout. The cause
is seldom the group: a node can respond and be up to date although its disk has just stopped. So
after one failure, all transfers to that node wait.
"""

from typing import Final, NamedTuple

from raftlog.engine.group import Group
from raftlog.seams import Reactor
from raftlog.types import ReplicaId, Role

PAUSE_US: Final = 15_000_000
"""After a leadership transfer to a node has failed, no other is tried to that node for this long,
which is longer than it takes to notice a hanging disk. Further failures double the delay."""
PAUSE_MAX_US: Final = 240_000_000


class _Attempt(NamedTuple):
    target: ReplicaId
    term: int
    began_us: int


class _Failure(NamedTuple):
    began_us: int
    pause_us: int


class TransferBackoff:
    """Starts leadership transfers, and remembers the nodes that have failed to take over."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._attempts: dict[Group, _Attempt] = {}
        self._failures: dict[int, _Failure] = {}
        """The last failed transfer to each node."""

    def start(self, group: Group, target: ReplicaId) -> bool:
        """Begin to transfer the group's leadership to `target`, and return False if the group
        refuses."""
        if group.try_transfer(target) is not None:
            return False
        self._attempts[group] = _Attempt(target, group.node.term, self._reactor.now_us())
        return True

    def review(self) -> None:
        """Record the results of finished transfers. A transfer has failed if this replica still
        leads in the same term."""
        for group, attempt in list(self._attempts.items()):
            if is_moving(group):
                continue
            del self._attempts[group]
            if group.node.role is Role.LEADER and group.node.term == attempt.term:
                self._failed(attempt.target.node, attempt.began_us)

    def _failed(self, node: int, began_us: int) -> None:
        last, pause_us = self._failures.get(node), PAUSE_US
        if last is not None and began_us < last.began_us + last.pause_us:
            pause_us = last.pause_us  # Transfers that ran together count as one failure.
        elif last is not None and began_us < last.began_us + 2 * PAUSE_MAX_US:
            pause_us = min(2 * last.pause_us, PAUSE_MAX_US)
        self._failures[node] = _Failure(began_us, pause_us)

    def allows(self, target: ReplicaId) -> bool:
        """Return whether a leadership transfer to `target` may be tried: no transfer to its node
        has failed, or the backoff after the last failure is over."""
        last = self._failures.get(target.node)
        return last is None or self._reactor.now_us() >= last.began_us + last.pause_us

    def failed_us(self, target: ReplicaId) -> int:
        """Return when the last failed transfer to the node of `target` began, or -1 if there was
        none."""
        last = self._failures.get(target.node)
        return -1 if last is None else last.began_us

    def forget(self, node: int) -> None:
        """Clear the failures of a node that has reconnected, since their cause may be fixed."""
        self._failures.pop(node, None)


def is_moving(group: Group) -> bool:
    """Return whether the group is in service, and this replica is transferring its leadership."""
    return group.node.transferring and not group.closed and not group.offline
