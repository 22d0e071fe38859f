from types import SimpleNamespace

import pytest

from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import NEMESIS, Op
from jepsen.simulated import RunOutcome, SimulationPlan, shrinking
from jepsen.simulated.shrinking import shrink

PLAN = SimulationPlan("queue", "storm", 1)


@pytest.mark.parametrize("needed", [set(), {0}, {2, 5}, set(range(8))])
def test_the_faults_that_a_failure_needs_are_found(
    needed: set[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    runs = 0

    def simulate(plan: SimulationPlan) -> RunOutcome:
        nonlocal runs
        runs += 1
        happens = needed <= {number for number, _ in plan.steps()}
        found = {"duplicate": ["7"]} if happens else {"stuck": [""]}
        return RunOutcome(plan, Verdict(False, found), [], "", 0, 0, "")

    monkeypatch.setattr(shrinking, "simulate", simulate)
    outcome = simulate(PLAN)
    assert shrink(outcome).plan.only == (tuple(sorted(needed)) if len(needed) < 8 else None)
    assert runs <= 2 + len(PLAN.steps())


def test_a_fault_that_is_numbered_last_but_begins_first_is_shown_with_its_own_nodes():
    plan = SimulationPlan("queue", "behind", 1)
    steps = sorted((step for _, step in plan.steps()), key=lambda step: step.at_s)
    history = [Op("info", NEMESIS, step.fault, f"nodes of {step.fault}") for step in steps]
    lines = shrinking.describe_faults(SimpleNamespace(plan=plan, history=history))
    assert [line for line in lines if line.endswith("disk-cold:all nodes of disk-cold:all")]
