"""Faults of wall clocks, which must not affect elections or acknowledgements."""

from collections.abc import Mapping
from typing import Any, Final

from jepsen.checkers.wall_clocks import DRIFT_EVERY_S
from jepsen.faults.evidence import on_nodes
from jepsen.faults.schedule import Fault
from jepsen.faults.targets import shuffled
from jepsen.histories.fault_words import GROUPS
from jepsen.systems.system import System

JUMP_S: Final = 300.0
DRIFT_S: Final = 0.5
"""In the fault that makes a node's wall clock drift, the clock is moved again and again, each time
by at most this many seconds."""


class ClockFault(Fault):
    """Wall clocks of some nodes jump by up to five minutes, or drift away."""

    variants = ("jump", "drift")
    changes_s = DRIFT_EVERY_S

    @classmethod
    def prepare(cls, system: System) -> str:
        return system.clocks.prepare()

    def begin(self, system: System) -> Any:
        nodes = shuffled(system, self.random, leader_first=bool(self.variant))
        count = GROUPS[self.random.choice(list(GROUPS))](len(nodes))
        how = self.variant or self.random.choice(self.variants)
        longest = JUMP_S if how == "jump" else DRIFT_S
        steps = {node: self.random.uniform(-longest, longest) for node in nodes[:count]}
        return self.repeat(system, [how, steps])

    def moved(self, targets: Any, successors: Mapping[int, int]) -> Any:
        how, steps = targets
        if how not in self.variants or not all(abs(step) <= JUMP_S for step in steps.values()):
            raise ValueError(f"{targets} is no fault of clocks")
        return [how, {successors[int(node)]: step for node, step in steps.items()}]

    def repeat(self, system: System, targets: Any) -> Any:
        how, self._steps = targets
        self._drifts = how == "drift"
        self._wrong = dict.fromkeys(self._steps, 0.0)
        self._go_on(system)
        return [how, {str(node): round(step, 1) for node, step in sorted(self._steps.items())}]

    def change(self, system: System) -> None:
        if self._drifts:
            self._go_on(system)

    def _go_on(self, system: System) -> None:
        for node, step in self._steps.items():
            self._wrong[node] += step
            system.clocks.set(node, self._wrong[node])

    def observe(self, system: System) -> None:
        hit = [node for node in sorted(self._steps) if system.clocks.was_wrong(node)]
        self._evidence = on_nodes(hit, "{} had a wrong time", "no node read its wrong clock")

    def end(self, system: System) -> None:
        for node in system.nodes:
            system.clocks.set(node, 0)
