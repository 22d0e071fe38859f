"""How many seeds a mutant survives, and whether what convicts it was to be expected."""

import time
from dataclasses import dataclass

from pytest import MonkeyPatch

from raftlog.testing.invariants.history import verdict
from raftlog.testing.shrinking.shrink import shrink
from raftlog.testing.simulation.cluster import RaftSimulation
from raftlog.testing.simulation.options import SimOptions
from raftlog.testing.simulation.runner import FailedSeed, run_seed
from tests.raftlog.sim.mutants import MUTANTS

SEEDS_MAX = 1000
"""A mutant that survives so many has won."""
SEEDS_COMPARED = 20
FEW_EVENTS = 5_000
"""A tenth of a second: no need to look for a seed that shows a mutant sooner."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """How a mutant fared."""

    name: str
    seeds: int
    """Run until it was caught, or all of them."""
    invariant: str
    """What convicted it; empty: it survived."""
    seconds: float
    """Until it was caught."""
    events: int
    """Of the schedule that the failure was shrunk to; 0: only its options were shrunk."""


def judge(job: tuple[str, int]) -> Verdict:
    """Run up to so many seeds, as drawn and not made for the mutant, until one convicts it."""
    name, seeds = job
    mutant = MUTANTS[name]
    started = time.monotonic()
    with MonkeyPatch.context() as patch:
        mutant.patch(patch)
        for seed in range(1, seeds + 1):
            options = SimOptions.draw(seed)
            outcome = run_seed(options)
            if isinstance(outcome, FailedSeed):
                took = time.monotonic() - started
                events = shrink(options, outcome).events
                return Verdict(name, seed, outcome.invariant, took, events)
    return Verdict(name, seeds, "", time.monotonic() - started, 0)


def soonest(name: str) -> int:
    """The seed that shows a mutant after the fewest events, of the first that show it at all."""
    mutant = MUTANTS[name]
    shown: list[tuple[int, int]] = []
    with MonkeyPatch.context() as patch:
        mutant.patch(patch)
        for seed in range(1, SEEDS_MAX + 1):
            cluster = RaftSimulation(mutant.options(seed))
            try:
                cluster.run()
            except Exception as error:  # whatever the mutant leads to
                if verdict(error) in mutant.catches:
                    shown.append((cluster.reactor.events, seed))
            if shown and (seed >= SEEDS_COMPARED or min(shown)[0] < FEW_EVENTS):
                return min(shown)[1]
    raise LookupError(f"{name} survived {SEEDS_MAX} seeds")


def complaint(verdict: Verdict) -> str:
    """What is wrong with a verdict; empty when it is as it should be."""
    if not verdict.invariant:
        return f"{verdict.name} survived {verdict.seeds} seeds"
    if verdict.invariant not in MUTANTS[verdict.name].catches:
        return f"{verdict.name} was convicted by {verdict.invariant!r}, which is not expected"
    return ""
