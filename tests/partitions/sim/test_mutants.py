"""The verdict is worth something: brokers with a fault put in show that fault's anomaly."""

from __future__ import annotations

import pytest

from jepsen.mutants import MUTANTS
from jepsen.mutants.trials import SIMULATED, Trial
from jepsen.simulated import run_seed
from jepsen.simulated.context import SimulatedContext
from jepsen.simulated.scenarios import SCENARIOS
from jepsen.simulated.scripts import _Partition
from partitions.testing.copies import Violation
from tests.soak import first

SEEDS = range(1, 31)
"""If a third of all seeds reveal a bug, these miss it after one change in 190,000."""
ACCIDENTS = {"AttributeError", "NameError", "TypeError", "WouldBlock"}
"""A patch raises these when it no longer fits the code."""
RARE = "count-itself-before-sync"
"""Few seeds of its trial reveal it, so `hung_leader` builds the situation."""
TRIALS = [
    *first(3, [trial for trial in SIMULATED if trial.mutant != RARE], rest=pytest.mark.guard),
    *(pytest.param(trial, marks=pytest.mark.soak) for trial in SIMULATED if trial.mutant == RARE),
]


@pytest.mark.sim
@pytest.mark.parametrize("trial", TRIALS, ids=lambda trial: trial.mutant)
def test_mutant_is_caught(trial: Trial, monkeypatch: pytest.MonkeyPatch) -> None:
    MUTANTS[trial.mutant].patch(monkeypatch)
    others = set()
    for seed in SEEDS:
        found = run_seed(trial.workload, trial.faults, seed).verdict.anomalies
        assert not ACCIDENTS & found.keys(), found
        if trial.caught_by(found):
            return
        others |= found.keys()
    pytest.fail(f"no seed of {trial.faults} showed {trial.anomalies}, only {sorted(others)}")


async def hung_leader(context: SimulatedContext) -> None:
    """The disk of the leader of two voters hangs. It must commit nothing meanwhile."""
    cluster = context.cluster
    partition = await _Partition.on(cluster, 4, 5)
    await partition.write()
    leader = partition.leader_first()[0]
    broker, node = cluster.brokers[leader], partition.replicas[leader].group_handle.node
    before = node.commit
    broker.hang_disk()
    cluster.spawn(partition.write())
    await context.pause(0.2)
    if node.commit > before:
        raise Violation("unreplicated-write", f"leader {leader} has committed without its sync")
    assert broker.process is not None
    broker.process.release_disk()


@pytest.mark.sim
def test_a_leader_that_counts_itself_before_its_sync_is_caught(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    scenario = SCENARIOS["lone-voter"]._replace(script=hung_leader)
    monkeypatch.setitem(SCENARIOS, "hung-leader", scenario)
    assert run_seed("queue", "hung-leader", 1).verdict.valid is True
    MUTANTS[RARE].patch(monkeypatch)
    assert "unreplicated-write" in run_seed("queue", "hung-leader", 1).verdict.anomalies
