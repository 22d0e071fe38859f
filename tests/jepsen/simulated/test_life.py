"""Retention keeps what it must and frees all the rest, through a cluster's life."""

import ast
import sys
from collections import Counter
from pathlib import Path

import pytest

from jepsen.simulated import SimulationPlan, run_seed
from jepsen.simulated.life import limits, model
from jepsen.simulated.life.model import RecordFate
from jepsen.simulated.life.state import CHECKED
from jepsen.simulated.life.steps import STEPS


@pytest.mark.sim
@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(2, 4), id="few"),
        pytest.param(range(4, 64), id="many", marks=pytest.mark.soak),
    ],
)
def test_the_cluster_agrees_with_the_model(seeds: range) -> None:
    """`test_scenarios.py` has the first seed."""
    checked = Counter[str]()
    for seed in seeds:
        outcome = run_seed("queue", "life", seed)
        assert outcome.verdict.valid, (outcome.plan.command(), outcome.verdict.anomalies)
        checked.update(outcome.verdict.figures[CHECKED])
    assert checked[RecordFate.MUST_EXIST.value] and checked[RecordFate.MUST_BE_GONE.value]


def test_every_step_is_drawn() -> None:
    plans = [SimulationPlan("queue", "life", seed) for seed in range(30)]
    assert {step.fault for plan in plans for _, step in plan.steps()} == STEPS.keys()


def test_the_model_shares_no_code_with_the_broker() -> None:
    imported = set()
    for module in (model, limits):
        for node in ast.walk(ast.parse(Path(str(module.__file__)).read_text())):
            if isinstance(node, ast.Import):
                imported |= {each.name for each in node.names}
            elif isinstance(node, ast.ImportFrom):
                imported.add(str(node.module))
    assert {x for x in imported if x.partition(".")[0] not in sys.stdlib_module_names} == {
        limits.__name__
    }
