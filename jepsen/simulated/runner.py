"""Runs one simulated test as its `SimulationPlan` (workload, faults and seed) describes, and checks
the result."""

import traceback
from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

from jepsen.checkers.coverage import TIERING, doubt_tiering
from jepsen.checkers.verdict import Verdict, merged
from jepsen.faults import evidence
from jepsen.histories.operation import INVOKE, NEMESIS, Op, named
from jepsen.simulated.life import schedule as life
from jepsen.simulated.life_run import LifeRun
from jepsen.simulated.plan import SimulationPlan
from jepsen.simulated.run import SimulatedRun
from jepsen.simulated.swarm.run import SwarmRun
from partitions.testing.copies import (
    anomaly_of,
)
from partitions.testing.logs import quiet_logs
from raftlog.boundary import watching
from raftlog.testing.livelock import requiring_progress


@dataclass(frozen=True, slots=True)
class RunOutcome:
    """The verdict, history and trace of one simulated run."""

    plan: SimulationPlan
    verdict: Verdict
    history: Sequence[Op]
    digest: str
    """The SHA-256 of the event log. It is equal for two runs with the same workload, faults and
    seed."""
    operations: int
    simulated_us: int
    trace: str
    """The event log as text, with the traceback of the exception that ended the run, if any."""


def run_seed(workload: str, faults: str | Sequence[str], seed: int) -> RunOutcome:
    """Simulate one seed of a scenario, or of random faults, and check the history."""
    return simulate(
        SimulationPlan(workload, faults if isinstance(faults, str) else tuple(faults), seed)
    )


def simulate(plan: SimulationPlan) -> RunOutcome:
    """Run the simulated test that `plan` describes, and return its outcome. An exception ends it
    early, and is reported as an anomaly."""
    run = _run_of(plan)
    inside, found = Verdict(valid=True), ""
    with quiet_logs(), watching():  # also an exception that could be contained ends the run
        try:
            with requiring_progress(run.cluster.reactor, plan.seed):
                run.run()
        except Exception as error:  # every exception in a simulation is an anomaly
            found, said = traceback.format_exc(), _when(error, run.context.history)
            inside = Verdict(valid=False, anomalies={anomaly_of(error): [said]})
    if run.tiers is not None:
        inside.figures[TIERING] = run.tiers.figures()
    cluster, history = run.cluster, run.context.history
    inside.figures |= evidence.figures(sorted(run.effects, key=lambda row: row["at_s"]))
    inside.figures |= run.context.figures
    verdict = merged([run.verdict(), inside])
    doubt_tiering(verdict)
    trace = "".join(line + "\n" for line in cluster.trace.lines())
    return RunOutcome(
        plan,
        verdict,
        history,
        sha256(trace.encode()).hexdigest(),
        sum(op.type == INVOKE for op in history),
        cluster.reactor.now_us(),
        trace + found,
    )


def _run_of(plan: SimulationPlan) -> SimulatedRun:
    if (draw := plan.draw) is not None:
        return SwarmRun(plan, draw)
    return LifeRun(plan) if plan.faults == life.NAME else SimulatedRun(plan)


def _when(error: Exception, history: Sequence[Op]) -> str:
    last = next((op for op in reversed(history) if op.process != NEMESIS), None)
    frame = traceback.extract_tb(error.__traceback__)[-1]
    said = str(error) or f"{Path(frame.filename).name}:{frame.lineno} in {frame.name}"
    return f"{said}\n{f'after {named(last)}' if last else 'before the first operation'}"
