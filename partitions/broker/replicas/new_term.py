"""Moves a partition away from a broker whose coordinator for it has failed, and keeps it away.

Such a broker pauses before it loads the coordinator again, and would serve nobody as the leader. So
it tells the other brokers, for as long as the pause lasts.
"""

from collections.abc import Iterator
from functools import partial
from typing import Final

from metadata.rpc import Rpc
from partitions.broker.replicas.preferred_leaders import obstacle
from raftlog.cbor_schema import Int, tuple_of
from raftlog.engine import Engine, Group
from raftlog.types import ReplicaId

TOPIC: Final = "coordinator_pause"
"""The notice of a pause, with the time that is left of it."""
REPEAT_US: Final = 1_000_000
"""The notice is repeated at this interval, for brokers that have connected since."""
VALID_US: Final = 3 * REPEAT_US
"""A notice holds for at most this long, because a restart of its sender ends the pause."""
_PAUSE: Final = tuple_of(group=Int(0), left_us=Int(0))


def start_new_term(engine: Engine, group: Group) -> None:
    """Give up the leadership of `group`, or renew it if this replica is the only voter.

    Unlike a transfer, this needs nobody's help: if no other replica wins the election, this one
    campaigns again.
    """
    now_us, successor = engine.reactor.now_us(), next(_successors(engine, group), None)
    group.renew_term(now_us)
    group.step_down(now_us, successor)


def _successors(engine: Engine, group: Group) -> Iterator[ReplicaId]:
    """Yield the suitable voters from the next broker id on, so that all get their turn if several
    give up one after the other."""
    me = engine.me
    others = [each for each in group.node.configuration.voters if each != me]
    others.sort(key=lambda each: (each.node < me.node, each.node))
    return (each for each in others if not obstacle(engine, group, each))


class CoordinatorPauses:
    """Tells the other brokers of this one's pauses, and knows theirs."""

    def __init__(self, engine: Engine, rpc: Rpc) -> None:
        self._engine = engine
        self._rpc = rpc
        self._ends_us: dict[tuple[int, int], int] = {}
        """Until when the last notice holds, by its sender's node id and its Raft group."""
        rpc.listen(TOPIC, _PAUSE, self._receive)

    def is_paused(self, node: int, group: int) -> bool:
        """Return whether another broker would not load the group's coordinator if it led now."""
        return self._engine.reactor.now_us() < self._ends_us.get((node, group), 0)

    def announce(self, group: int, end_us: int) -> None:
        """Tell the others, until `end_us`, that this broker does not load a group's coordinator."""
        reactor = self._engine.reactor
        if (left_us := end_us - reactor.now_us()) > 0:
            for node in self._engine.reachability.connected_nodes():
                self._rpc.notify(node, TOPIC, [group, left_us])
            reactor.call_at(reactor.now_us() + REPEAT_US, partial(self.announce, group, end_us))

    def _receive(self, sender: ReplicaId, pause: tuple[int, int]) -> None:
        group, left_us = pause
        if group in self._engine.groups:
            now_us = self._engine.reactor.now_us()
            self._ends_us[sender.node, group] = now_us + min(left_us, VALID_US)

    def pass_on(self, group: int) -> None:
        """Give up a leadership that came during this broker's pause, if another can load now."""
        own = self._engine.groups[group]
        for successor in _successors(self._engine, own):
            if not self.is_paused(successor.node, group):
                own.step_down(self._engine.reactor.now_us(), successor)
                return
