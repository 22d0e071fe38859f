from __future__ import annotations

import pytest

from jepsen.checkers.verdict import Verdict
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
