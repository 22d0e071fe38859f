"""Gives up the leadership of single groups whose writes fail because appends are lost.

A transfer would wait for ever for its target to catch up. So the leader steps down, and tells the
successor to campaign at once. A free election would favour the longest logs, which are on this
side of the bad links. The successor has to show first that its own large packets reach enough
replicas.
"""

from collections.abc import Collection, Mapping
from functools import partial

import structlog

from metadata.rpc import Rpc, RpcAnswer
from partitions.broker.replicas.broken_links import ANSWER, OPERATION
from partitions.broker.replicas.draining.lost_appends import RECENT_US, LostAppends
from partitions.broker.replicas.reliability import status_flaw
from partitions.broker.replicas.replica import PartitionReplica
from raftlog.engine import Engine, Group
from raftlog.engine.transfer_backoff import PAUSE_MAX_US, PAUSE_US
from raftlog.types import ReplicaId, Role

log = structlog.get_logger()


class StepDowns:
    """Finds the groups that lost appends have stopped, and leaves them to a better leader."""

    def __init__(
        self, engine: Engine, rpc: Rpc, links: LostAppends, replicas: Mapping[int, PartitionReplica]
    ) -> None:
        self._engine, self._rpc, self._links, self._replicas = engine, rpc, links, replicas
        self._reached: dict[int, set[int]] = {}
        """For each peer that has just answered, the brokers that its appends would reach."""
        self._backoffs: dict[int, tuple[int, int]] = {}
        """By group id, the end and the length of the backoff after its last step-down."""

    def blocked(self) -> list[Group]:
        """Return the groups led here that cannot take writes without the links that lose them."""
        lost = set(self._links.peers())
        return [
            group
            for group, nodes in self._links.waiting.items()
            if nodes & lost and group.node.role is Role.LEADER
            if not self._can_commit(group, self._serving(group).keys() - lost)
        ]

    def check(self, suspects: Collection[int]) -> None:
        """Step down where that helps. Each call uses the peers' answers to the previous one."""
        now_us = self._engine.reactor.now_us()
        self._backoffs = {k: v for k, v in self._backoffs.items() if now_us < v[0] + PAUSE_MAX_US}
        asked: set[int] = set()
        for group in self.blocked():
            end_us, pause_us = self._backoffs.get(group.id, (0, PAUSE_US))
            if now_us >= end_us and (successor := self._successor(group, suspects)):
                log.warning("stepping down", group=group.id, successor=successor.node)
                group.step_down(now_us, successor)
                pause_us = min(2 * pause_us, PAUSE_MAX_US)
                self._backoffs[group.id] = now_us + pause_us, pause_us
            asked.update(self._serving(group))
        self._reached = {}
        for node in sorted(asked - {self._engine.me.node}):
            answered = partial(self._answered, node)
            self._rpc.call(node, OPERATION, sorted(asked), answered, RECENT_US, ANSWER)

    def _answered(self, node: int, answer: RpcAnswer) -> None:
        if answer.error is None:
            self._reached[node] = {node, *answer.value[0]}

    def _successor(self, group: Group, suspects: Collection[int]) -> ReplicaId | None:
        """Return a voter that can win an election and then commit, if possible a healthy one."""
        serving, drains = self._serving(group), self._engine.reachability.drains
        for voter in sorted(
            group.node.configuration.voters, key=lambda v: v.node in suspects or drains(v.node)
        ):
            reached = self._reached.get(voter.node, set()) & serving.keys()
            if voter.node in reached and self._can_commit(group, reached):
                if _is_quorum(group, {n for n in reached if serving[n] <= serving[voter.node]}):
                    return voter
        return None

    def _serving(self, group: Group) -> dict[int, int]:
        """Return the last known index of each replica that can store entries, by broker id."""
        reach, found = self._engine.reachability, {group.node.me.node: group.node.last_index}
        for replica, progress in group.node.progress.items():
            if reach.hears(replica) and not status_flaw(reach, replica, group.id):
                found[replica.node] = progress.match
        return found

    def _can_commit(self, group: Group, nodes: Collection[int]) -> bool:
        replica = self._replicas.get(group.id)
        return _is_quorum(group, nodes, replica.config.min_insync_replicas if replica else 1)


def _is_quorum(group: Group, nodes: Collection[int], minimum: int = 1) -> bool:
    """Return whether `nodes` have a majority of the group's voters, and at least `minimum`."""
    members = group.node.configuration
    return all(
        sum(voter.node in nodes for voter in voters) >= max(minimum, len(voters) // 2 + 1)
        for voters in filter(None, (members.voters, members.outgoing))
    )
