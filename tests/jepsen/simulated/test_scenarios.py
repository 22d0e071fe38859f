"""Brokers keep their guarantees in every scenario."""

import os

import pytest

from jepsen.simulated import SCENARIOS, WORKLOADS, SimulationPlan, default_workloads, run_seed
from jepsen.simulated import sweep as sweeping
from jepsen.simulated.faults import FAULTS
from jepsen.simulated.sweep import sweep

SEED = 3
"""A seed with which every fault happens."""
UNAVAILABLE_S_MAX = 8
"""Maximum time without writes while a majority is up: an election, and the clients' reaction."""
MAJORITY_LOST = ("power", "storm", "behind", "disks-full", "blackout", "rot", "delays", "swarm")
WITHOUT_WORKLOAD = ("life",)
WITH_FAULTS = ("queue", "txn", "table", "share", "delay")
"""Workloads that CI runs with faults, here or in `tests/jepsen/damage`."""


@pytest.mark.parametrize(
    ("workload", "scenario"),
    [
        *(
            pytest.param(
                workload, "quiet", marks=pytest.mark.soak if workload in WITH_FAULTS else ()
            )
            for workload in WORKLOADS
        ),
        ("queue", "power"),
        pytest.param("queue", "restarts", marks=pytest.mark.soak),
        pytest.param("share", "share", marks=pytest.mark.soak),
    ],
)
def test_one_seed_of_the_plainest(workload: str, scenario: str) -> None:
    verdict = run_seed(workload, scenario, 1).verdict
    assert (verdict.valid, verdict.anomalies) == (True, {})


@pytest.mark.sim
@pytest.mark.soak
def test_a_seed_of_each() -> None:
    """CI runs this on the compiled build: see `.ci/checks.py`. `make brokers-sim` runs more."""
    plans = [
        SimulationPlan(each, name, 1) for name in SCENARIOS for each in default_workloads(name)
    ]
    digests = set()
    for outcome in sweep(plans, os.process_cpu_count() or 1):
        assert outcome.verdict.valid, (outcome.plan.command(), outcome.verdict.anomalies)
        digests.add(outcome.digest)
        if outcome.plan.faults not in (*MAJORITY_LOST, *WITHOUT_WORKLOAD):
            rows = outcome.verdict.figures["availability"]
            assert all((row["without_writes_s"] or 0) < UNAVAILABLE_S_MAX for row in rows), rows
    assert len(digests) == len(plans)


@pytest.mark.sim
@pytest.mark.guard
def test_the_faults_that_no_scenario_has() -> None:
    plans = [SimulationPlan("queue", name, SEED) for name in SCENARIOS if name != "swarm"]
    aimed = {step.fault.partition(":")[0] for plan in plans for _, step in plan.steps()}
    left = [SimulationPlan("queue", (name,), SEED) for name in FAULTS if name not in aimed]
    for outcome in sweep(left, os.process_cpu_count() or 1):
        assert outcome.verdict.valid, (outcome.plan.command(), outcome.verdict.anomalies)
        met = {row["fault"] for row in outcome.verdict.figures["availability"]}
        assert met == {outcome.plan.name}


def test_a_sweep_ends_if_its_processes_die_at_their_start(monkeypatch, tmp_path):
    (tmp_path / "sitecustomize.py").write_text(
        "import os, sys\nif '--multiprocessing-fork' in sys.orig_argv: os._exit(3)"
    )
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(ChildProcessError, match="status 3"):
        list(sweep([SimulationPlan("queue", "power", 1)] * 2, 1))


@pytest.mark.sim
def test_mutants_are_applied_in_every_process(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sweeping, "builtins", monkeypatch)  # undo the patches of this process
    plan = SimulationPlan("queue", "power", 1, only=(1,), mutants=("never-sync",))
    assert [outcome.verdict.valid for outcome in sweep([plan, plan], 1)] == [False, False]
