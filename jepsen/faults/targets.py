"""Selects the nodes that a fault affects."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping
from contextlib import suppress
from random import Random
from typing import Final

from jepsen.clients.client import Failed, Unknown
from jepsen.systems.system import System

GROUPS: Final[dict[str, Callable[[int], int]]] = {
    "one": lambda nodes: 1,
    "minority": lambda nodes: max(1, (nodes - 1) // 2),
    "majority": lambda nodes: nodes // 2 + 1,
    "all": lambda nodes: nodes,
}
"""Maps each variant of a node fault, as in `kill:minority`, to a function that computes from the
cluster's size how many nodes it affects."""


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
