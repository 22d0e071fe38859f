"""Selects the nodes that a fault affects."""

from collections.abc import Hashable, Mapping, Sequence
from contextlib import suppress
from random import Random

from jepsen.clients.client import Failed, Unknown
from jepsen.systems.system import System


def shuffled(system: System, random: Random, leader_first: bool) -> list[int]:
    """Return the system's nodes in random order. The leader is moved to the front always if
    `leader_first` is set, and otherwise in half of the calls."""
    nodes = random.sample(system.nodes, len(system.nodes))
    leader = system.leader() if random.random() < 0.5 or leader_first else None
    return sorted(nodes, key=lambda node: node != leader)


def by_role(nodes: Sequence[int], former: int | None, leader: int | None) -> dict[int, int]:
    """Map each node to the one that has its role, now that `leader` leads instead of `former`.

    The followers keep their order after the leader. If either is unknown, no role has moved.
    """
    shift = 0
    if former in nodes and leader in nodes:
        shift = nodes.index(leader) - nodes.index(former)
    return {node: nodes[(index + shift) % len(nodes)] for index, node in enumerate(nodes)}


def leaders(system: System) -> Mapping[Hashable, int | None]:
    """Return the leader of each partition, or else the whole system's leader under the key None."""
    with suppress(Failed, Unknown):
        if hasattr(system, "current_leaders"):
            return system.current_leaders()
    return {None: system.leader()}
