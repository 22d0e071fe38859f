"""Spaces the leader transfers to a node that has failed to take over.

A group takes no writes during a transfer, and one that fails lasts an election time-out. The
cause is seldom the group: a node can respond and be up to date although its disk has just
stopped. So after one failure, all transfers to that node wait.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from raftlog.engine.group import Group
from raftlog.seams import Reactor
from raftlog.types import ReplicaId, Role

PAUSE_US: Final = 15_000_000
"""The first pause is longer than it takes to notice a disk that hangs. The next ones double."""
PAUSE_MAX_US: Final = 240_000_000


class _Attempt(NamedTuple):
    target: ReplicaId
    term: int
    began_us: int


class _Failure(NamedTuple):
    began_us: int
    pause_us: int


class TransferBackoff:
    """Starts transfers, and remembers those that have failed."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._attempts: dict[Group, _Attempt] = {}
        self._failures: dict[int, _Failure] = {}
        """The last one of each node."""

    def start(self, group: Group, target: ReplicaId) -> bool:
        """Begin a transfer; False if the group refuses that."""
        if group.try_transfer(target) is not None:
            return False
        self._attempts[group] = _Attempt(target, group.node.term, self._reactor.now_us())
        return True

    def review(self) -> None:
        """Note the transfers that have ended. One has failed if its leader is still there."""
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
        """Is the pause after the last failure of this node over?"""
        last = self._failures.get(target.node)
        return last is None or self._reactor.now_us() >= last.began_us + last.pause_us

    def failed_us(self, target: ReplicaId) -> int:
        """When the last transfer began that this node has failed; -1 if there was none."""
        last = self._failures.get(target.node)
        return -1 if last is None else last.began_us

    def forget(self, node: int) -> None:
        """The node has reconnected, so the cause may be gone."""
        self._failures.pop(node, None)


def is_moving(group: Group) -> bool:
    """Is a transfer of its leadership under way?"""
    return group.node.transferring and not group.closed and not group.offline
