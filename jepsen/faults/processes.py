"""Faults that kill, pause and restart nodes."""

import time
from collections.abc import Callable, Collection, Mapping
from random import Random
from typing import Any, ClassVar, Final

from jepsen.faults.evidence import Evidence, of_both, of_kill, of_pause, states
from jepsen.faults.network import PartitionFault, TrafficEffect, between
from jepsen.faults.schedule import Fault
from jepsen.faults.targets import shuffled
from jepsen.histories.fault_words import GROUPS
from jepsen.links.links import Effect
from jepsen.systems.system import System

ALONE_S: Final = 0.3
"""In the fault `Freeze`, a resumed node stays cut off from its peers for this many seconds. That is
too short for it to notice their silence, so it still answers clients from its old state."""


class NodeFault(Fault):
    """The base of faults that hit one node, a minority, a majority or all nodes."""

    variants = GROUPS

    def begin(self, system: System) -> list[int]:
        return self._hit_nodes(system, self.choose(system))

    def moved(self, targets: Any, successors: Mapping[int, int]) -> list[int]:
        return sorted({successors[node] for node in targets})

    def repeat(self, system: System, targets: Any) -> list[int]:
        self.choose(system)  # `inject` then gets the same random numbers as after `begin`.
        return self._hit_nodes(system, targets)

    def _hit_nodes(self, system: System, nodes: list[int]) -> list[int]:
        self._nodes = self.allowed(system, nodes)
        self.inject(system, self._nodes)
        return self._nodes

    def allowed(self, system: System, nodes: list[int]) -> list[int]:
        """Return those of the selected nodes that the fault may hit."""
        return nodes

    def choose(self, system: System) -> list[int]:
        """Select the nodes to affect."""
        group = self.variant or self.random.choice(list(GROUPS))
        nodes = shuffled(system, self.random, leader_first=bool(self.variant))
        return sorted(nodes[: GROUPS[group](len(nodes))])

    def inject(self, system: System, nodes: list[int]) -> None:
        """Start the fault on the selected nodes."""
        raise NotImplementedError


def kill(system: System, nodes: list[int], how: Callable[[int], None] | None = None) -> Evidence:
    """Stop these nodes with `how`, by default `System.kill`, and return evidence that they are
    down."""
    before = states(system, nodes)
    for node in nodes:
        (how or system.kill)(node)
    return of_kill(before, states(system, nodes))


class Kill(NodeFault):
    """Kills some nodes with SIGKILL."""

    def inject(self, system: System, nodes: list[int]) -> None:
        self._evidence = kill(system, nodes)

    def halted(self) -> Collection[int]:
        return self._nodes


class PauseFault(Kill):
    """Pauses some nodes with SIGSTOP: their connections stay open, but nothing is answered."""

    def inject(self, system: System, nodes: list[int]) -> None:
        self._before = states(system, nodes)
        for node in nodes:
            system.pause(node)

    def observe(self, system: System) -> None:
        self._evidence = of_pause(self._before, states(system, self._nodes))


class PauseKillFault(PauseFault):
    """Nodes are paused, and killed without being resumed."""

    def __init__(self, random: Random, variant: str = "") -> None:
        super().__init__(random, variant)
        self._paused: list[int] = []

    def inject(self, system: System, nodes: list[int]) -> None:
        super().inject(system, nodes)
        self._paused = nodes

    def end(self, system: System) -> None:
        if self._paused:
            self._evidence = of_both(self._evidence, kill(system, self._paused))
        self._paused = []


class Isolation(NodeFault):
    """The base class of faults that cut some nodes off from the others, and then do something more
    to those nodes, such as killing them, just before the links are restored."""

    effect: ClassVar[Effect] = "cut"

    @classmethod
    def prepare(cls, system: System) -> str:
        return PartitionFault.prepare(system)

    def __init__(self, random: Random, variant: str = "") -> None:
        super().__init__(random, variant)
        self._isolated: list[int] = []

    def inject(self, system: System, nodes: list[int]) -> None:
        self._isolated = nodes
        links = between(nodes, [node for node in system.nodes if node not in nodes])
        self._traffic = TrafficEffect(system, "cut", links) if links else None
        system.links.disturb("cut", links, cause=self)

    def end(self, system: System) -> None:
        if self._isolated:
            self.before_heal(system, self._isolated)
            self._isolated = []
        system.links.disturb("cut", (), cause=self)

    def before_heal(self, system: System, nodes: list[int]) -> None:
        """Subclasses implement this hook to do something to the isolated `nodes`, such as killing
        them, just before the network partition is healed."""
        raise NotImplementedError

    def evidence(self, system: System) -> Evidence:
        """Return whether the fault had an effect both on the nodes' processes and on their network
        traffic. If it targeted all nodes, no link was cut, and only the processes count."""
        if self._traffic is None:
            return self._evidence
        return of_both(self._evidence, self._traffic.evidence())


class PartitionKill(Isolation):
    """Nodes are cut off, and killed before they reach the others again."""

    def before_heal(self, system: System, nodes: list[int]) -> None:
        self._evidence = kill(system, nodes)


class Freeze(Isolation, PauseFault):
    """A fault that pauses nodes, and then resumes them briefly while they are still cut off from
    their peers, as may happen to a migrated virtual machine.

    A resumed leader does not know yet that it has been replaced, and continues to answer clients.
    """

    def inject(self, system: System, nodes: list[int]) -> None:
        PauseFault.inject(self, system, nodes)
        Isolation.inject(self, system, nodes)

    def before_heal(self, system: System, nodes: list[int]) -> None:
        for node in nodes:
            system.resume(node)
        time.sleep(ALONE_S)


class RestartFault(Fault):
    """One node after the other is stopped with SIGTERM and started again."""

    def __init__(self, random: Random, variant: str = "") -> None:
        super().__init__(random, variant)
        self._turn = 0

    def begin(self, system: System) -> int:
        node = system.nodes[self._turn % len(system.nodes)]
        self._turn += 1
        return self.repeat(system, node)

    def moved(self, targets: Any, successors: Mapping[int, int]) -> int:
        return successors[targets]

    def repeat(self, system: System, targets: Any) -> int:
        node: int = targets
        self._evidence = kill(system, [node], system.terminate)
        return node
