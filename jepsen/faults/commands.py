"""The fault `command`, which the suite does not implement itself: it calls a method of the system's
adapter, which may run a shell command that the user has supplied."""

from random import Random

from jepsen.faults.processes import NodeFault
from jepsen.systems.system import System


class Command(NodeFault):
    """A fault that the user implements: it calls the method `own_fault` of the system's adapter
    with some nodes. The test cannot check what effect that has."""

    @classmethod
    def prepare(cls, system: System) -> str:
        return "" if hasattr(system, "own_fault") else "it has no fault of its own (own_fault)"

    def __init__(self, random: Random, variant: str = "") -> None:
        super().__init__(random, variant)
        self._hit: list[int] = []

    def inject(self, system: System, nodes: list[int]) -> None:
        self._hit = nodes
        system.own_fault(nodes, begins=True)  # type: ignore[attr-defined]

    def end(self, system: System) -> None:
        hit, self._hit = self._hit, []
        if hit:
            system.own_fault(hit, begins=False)  # type: ignore[attr-defined]
