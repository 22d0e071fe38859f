"""The verdict is worth something: brokers with a fault put in are caught within a few seeds."""

from __future__ import annotations

import pytest

from jepsen.mutants import MUTANTS
from jepsen.mutants.trials import SIMULATED, Trial
from jepsen.simulated import run_seed
from tests.soak import first

SEEDS = range(1, 13)


@pytest.mark.sim
@pytest.mark.parametrize(
    "trial", first(4, SIMULATED, rest=pytest.mark.guard), ids=lambda trial: trial.mutant
)
def test_mutant_is_caught(trial: Trial, monkeypatch: pytest.MonkeyPatch) -> None:
    MUTANTS[trial.mutant].patch(monkeypatch)
    found = (run_seed(trial.workload, trial.faults, seed).verdict for seed in (trial.seen, *SEEDS))
    verdict = next((verdict for verdict in found if verdict.valid is False), None)
    assert verdict is not None, f"no seed of {trial.faults} noticed"
    print(verdict.anomalies)
