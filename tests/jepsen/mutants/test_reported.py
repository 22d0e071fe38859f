"""Live runs find the bugs that Jepsen has reported in other brokers."""

import pytest

from jepsen.histories.fault_words import DEFAULT_FAULTS
from jepsen.live import runs
from jepsen.live.runner import LivePlan
from jepsen.mutants.trials import REPORTED

SEEDS = range(1, 6)


def found(trial, plan, store, nodes=3):
    options = runs.RunOptions("quorate", trial.workload, plan, nodes, mutants=[trial.mutant])
    verdict = runs.make(options, runs.new_directory(store, options), lambda progress: None)
    return trial.caught_by(verdict.anomalies)


@pytest.mark.live
@pytest.mark.guard
def test_consumers_reach_the_limit_of_a_fetch(tmp_path):
    (trial,) = [each for each in REPORTED if each.mutant == "hide-records-at-the-fetch-limit"]
    plan = LivePlan([], 60, seed=1, fail_fast=True)
    assert found(trial, plan, tmp_path, nodes=1)


@pytest.mark.live
@pytest.mark.soak
@pytest.mark.parametrize("trial", REPORTED, ids=lambda trial: trial.mutant)
def test_the_default_faults_reveal_the_bug(trial, tmp_path):
    plans = (LivePlan(DEFAULT_FAULTS, None, seed, fail_fast=True) for seed in SEEDS)
    assert any(found(trial, plan, tmp_path) for plan in plans)
