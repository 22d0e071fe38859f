"""Ends a leader's term, so that its partition gets a new one."""

from __future__ import annotations

from partitions.replicas.preferred_leaders import obstacle
from raftlog.engine import Engine, Group


def start_new_term(engine: Engine, group: Group) -> None:
    """Give up the leadership of `group`, or renew it if this replica is the only voter.

    Unlike a transfer, this needs nobody's help: if no other replica wins the election, this one
    campaigns again. The successor is the next suitable voter by broker id, so that all get their
    turn if several give up one after the other.
    """
    now_us, me = engine.reactor.now_us(), engine.me
    others = [each for each in group.node.configuration.voters if each != me]
    others.sort(key=lambda each: (each.node < me.node, each.node))
    successor = next((each for each in others if not obstacle(engine, group, each)), None)
    group.renew_term(now_us)
    group.step_down(now_us, successor)
