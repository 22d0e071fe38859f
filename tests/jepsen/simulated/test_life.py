"""Retention keeps what it must and frees all the rest, through a cluster's life."""

import ast
import sys
from collections import Counter
from pathlib import Path

import pytest

from jepsen.simulated import SimulationPlan, run_seed
from jepsen.simulated.life import checks, group_model, limits, model
from jepsen.simulated.life.model import (
    CALL_TIMEOUT_MS,
    GRACE_MS,
    ModelledRecord,
    ModelledTopic,
    Now,
    RecordFate,
    RetentionModel,
)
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
    assert checked[checks.OWED] and checked[checks.FORBIDDEN]


@pytest.mark.parametrize(
    ("is_queue", "own", "waits_ms"),
    [
        (True, {}, CALL_TIMEOUT_MS),
        (True, {"retention.ms": "1000"}, 0),
        (True, {"retention.bytes": "100"}, 0),
        (False, {}, 0),
    ],
)
def test_a_lost_call_delays_only_what_needs_a_coordinator(
    is_queue: bool, own: dict[str, str], waits_ms: int
) -> None:
    uptime_ms = 0
    rules = RetentionModel(lambda: Now(8 * limits.DAY_MS + uptime_ms, uptime_ms), {})
    records = [ModelledRecord(offset, b"", b"job", 400, 0, 0, 0) for offset in range(2)]
    settings = {"segment.ms": "400", "segment.bytes": "100", **own}
    topic = rules.topics["jobs"] = ModelledTopic("jobs", settings, [records])
    if is_queue:
        rules.create_queue("jobs")
        topic.readers["jobs"].finished.add(b"job")
    rules.lose_calls()
    for uptime_ms in range(0, 2 * CALL_TIMEOUT_MS, 100):
        rules.apply_rules()
        is_overdue = rules.fate(topic, records[0]) is RecordFate.MUST_BE_GONE
        assert is_overdue == (uptime_ms > waits_ms + GRACE_MS)


def test_every_step_is_drawn() -> None:
    plans = [SimulationPlan("queue", "life", seed) for seed in range(30)]
    assert {step.fault for plan in plans for _, step in plan.steps()} == STEPS.keys()


def test_the_model_shares_no_code_with_the_broker() -> None:
    imported = set()
    for module in (model, limits, group_model):
        for node in ast.walk(ast.parse(Path(str(module.__file__)).read_text())):
            if isinstance(node, ast.Import):
                imported |= {each.name for each in node.names}
            elif isinstance(node, ast.ImportFrom):
                imported.add(str(node.module))
    assert {x for x in imported if x.partition(".")[0] not in sys.stdlib_module_names} == {
        limits.__name__
    }
