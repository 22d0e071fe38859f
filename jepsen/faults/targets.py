"""Selects the nodes that a fault affects."""

from collections.abc import Hashable, Mapping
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


def leaders(system: System) -> Mapping[Hashable, int | None]:
    """Return the leader of each partition, or else the whole system's leader under the key None."""
    with suppress(Failed, Unknown):
        if hasattr(system, "current_leaders"):
            return system.current_leaders()
    return {None: system.leader()}
