"""Killed, paused and restarted nodes."""

from __future__ import annotations

import time
from collections.abc import Callable
from random import Random
from typing import ClassVar, Final

from jepsen.faults.network import Partition, between
from jepsen.faults.schedule import Fault
from jepsen.faults.targets import GROUPS, shuffled
from jepsen.links.links import Effect
from jepsen.systems.system import System

ALONE_S: Final = 0.3
"""Shorter than the time in which a node notices that the others do not answer."""


class Kill(Fault):
    """`kill -9` of some nodes."""

    variants = GROUPS

    def begin(self, system: System) -> list[int]:
        nodes = self.choose(system)
        for node in nodes:
            self.action(system)(node)
        return nodes

    def choose(self, system: System) -> list[int]:
        """Select the nodes to affect."""
        group = self.variant or self.random.choice(list(GROUPS))
        nodes = shuffled(system, self.random, leader_first=bool(self.variant))
        return sorted(nodes[: GROUPS[group](len(nodes))])

    def action(self, system: System) -> Callable[[int], None]:
        """The action for each selected node."""
        return system.kill


class Pause(Kill):
    """SIGSTOP of some nodes: their connections stay open, but nothing is answered."""

    def action(self, system: System) -> Callable[[int], None]:
        return system.pause


class PauseKill(Pause):
    """Nodes are paused, and killed without being resumed."""

    def __init__(self, random: Random, variant: str = "") -> None:
        super().__init__(random, variant)
        self._paused: list[int] = []

    def begin(self, system: System) -> list[int]:
        self._paused = super().begin(system)
        return self._paused

    def end(self, system: System) -> None:
        for node in self._paused:
            system.kill(node)
        self._paused = []


class Isolation(Kill):
    """Nodes are cut off from the others. Subclasses define their end."""

    effect: ClassVar[Effect] = "cut"

    @classmethod
    def prepare(cls, system: System) -> str:
        return Partition.prepare(system)

    def __init__(self, random: Random, variant: str = "") -> None:
        super().__init__(random, variant)
        self._isolated: list[int] = []

    def begin(self, system: System) -> list[int]:
        self._isolated = super().begin(system)
        others = [node for node in system.nodes if node not in self._isolated]
        system.links.disturb("cut", between(self._isolated, others), cause=self)
        return self._isolated

    def end(self, system: System) -> None:
        if self._isolated:
            self.before_heal(system, self._isolated)
            self._isolated = []
        system.links.disturb("cut", (), cause=self)

    def before_heal(self, system: System, nodes: list[int]) -> None:
        """Called while the nodes are still cut off."""
        raise NotImplementedError


class PartitionKill(Isolation):
    """Nodes are cut off, and killed before they reach the others again."""

    def action(self, system: System) -> Callable[[int], None]:
        return lambda node: None

    def before_heal(self, system: System, nodes: list[int]) -> None:
        for node in nodes:
            system.kill(node)


class Freeze(Isolation):
    """Nodes are paused, and at first resume without contact to the others, like a migrated VM.

    They do not know yet that others have been elected, and continue to answer clients.
    """

    def action(self, system: System) -> Callable[[int], None]:
        return system.pause

    def before_heal(self, system: System, nodes: list[int]) -> None:
        for node in nodes:
            system.resume(node)
        time.sleep(ALONE_S)


class Restart(Fault):
    """One node after the other is stopped with SIGTERM and started again."""

    def __init__(self, random: Random, variant: str = "") -> None:
        super().__init__(random, variant)
        self._turn = 0

    def begin(self, system: System) -> int:
        node = system.nodes[self._turn % len(system.nodes)]
        self._turn += 1
        system.terminate(node)
        return node
