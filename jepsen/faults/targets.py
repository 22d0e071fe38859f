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
"""The number of affected nodes, given the number of all nodes."""


def shuffled(system: System, random: Random, leader_first: bool) -> list[int]:
    """All nodes in random order. The leader comes first if requested, else every other time."""
    nodes = random.sample(system.nodes, len(system.nodes))
    leader = system.leader() if random.random() < 0.5 or leader_first else None
    return sorted(nodes, key=lambda node: node != leader)


def leaders(system: System) -> Mapping[Hashable, int | None]:
    """The leader of each partition, or else that of the whole system."""
    with suppress(Failed, Unknown):
        if hasattr(system, "current_leaders"):
            return system.current_leaders()
    return {None: system.leader()}
