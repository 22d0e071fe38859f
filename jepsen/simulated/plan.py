"""The plan of a simulated run. The same plan gives the same run, to the byte."""

import shlex
from collections.abc import Sequence
from random import Random
from typing import NamedTuple

from jepsen.simulated import draw as swarm
from jepsen.simulated.scenarios import SCENARIOS, Scenario
from jepsen.simulated.schedule import ScheduledFault, rotating


def default_workloads(faults: str | tuple[str, ...], seed: int = 0) -> Sequence[str]:
    """Return the workloads that a simulation runs if the user names none. `faults` is the name of a
    predefined scenario, or a tuple of faults to inject at random."""
    if faults == swarm.NAME:
        return (swarm.draw(seed).workload,)
    return SCENARIOS[faults].workloads if isinstance(faults, str) else ("queue",)


class SimulationPlan(NamedTuple):
    """Everything that determines one simulated run: its workload, faults, seed and mutants."""

    workload: str
    faults: str | tuple[str, ...]
    """The name of a scenario, or the faults to select from at random."""
    seed: int
    only: tuple[int, ...] | None = None
    """If set, only some of the scheduled faults are injected: those at these positions in the list
    of scheduled faults. None injects all."""
    mutants: tuple[str, ...] = ()
    """Names of deliberate bugs to add to the brokers: see `jepsen.mutants`."""
    given: swarm.Draw | None = None
    """For tests: a mix of features and faults that replaces the one that `swarm` would draw from
    the seed. Tests set it to run a specific mix."""

    @property
    def draw(self) -> swarm.Draw | None:
        """Return the mix of features and faults for the scenario `swarm`, or None for any other
        scenario."""
        return (self.given or swarm.draw(self.seed)) if self.faults == swarm.NAME else None

    @property
    def scenario(self) -> Scenario:
        """Return the `Scenario` of this simulation: its schedule of faults, its cluster setup, and
        any task that runs beside the faults."""
        if (draw := self.draw) is not None:
            return SCENARIOS[swarm.NAME]._replace(steps=lambda _: draw.steps, brokers=draw.brokers)
        if isinstance(self.faults, str):
            return SCENARIOS[self.faults]
        names = self.faults
        return Scenario(lambda random: rotating(names, random), calm_s=1)

    @property
    def name(self) -> str:
        """The name of the scenario, or the faults separated by commas."""
        return self.faults if isinstance(self.faults, str) else ",".join(self.faults) or "none"

    def steps(self) -> list[tuple[int, ScheduledFault]]:
        """Return the faults to inject in order of time, each with its number in the schedule. If
        the scenario also evicts the page cache throughout the run (`Scenario.cold`), that fault is
        listed last."""
        drawn = sorted(self.scenario.steps(self.random("schedule")), key=lambda step: step.at_s)
        if self.scenario.cold and self.seed % 2:
            drawn.append(
                ScheduledFault(0, "disk-cold:all", max(s.at_s + s.lasts_s for s in drawn) + 1)
            )
        return [each for each in enumerate(drawn) if self.only is None or each[0] in self.only]

    @property
    def is_tiered(self) -> bool:
        """Return whether the run uses tiered storage, which it does if its schedule has a fault of
        the object store. That holds even if `only` leaves the fault out."""
        steps = self._replace(only=None).steps()
        return any(step.fault.startswith("bucket") for _, step in steps)

    def random(self, what: str) -> Random:
        """A random number generator for one purpose, independent of all others."""
        return Random(f"{what}/{self.name}/{self.seed}")

    def command(self) -> str:
        """Return the `quorate` command line that reproduces this simulation."""
        how = "--scenario" if isinstance(self.faults, str) else "--nemesis"
        words = ["--workload", self.workload, how, self.name, "--seed", str(self.seed)]
        if self.only is not None:
            words += ["--only", ",".join(map(str, self.only)) or "none"]
        for mutant in self.mutants:
            words += ["--mutant", mutant]
        return shlex.join(["quorate", "jepsen", "simulate", *words])
