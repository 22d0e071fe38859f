"""The verdict is worth something: brokers with a fault put in show that fault's anomaly."""

import pytest

from jepsen.mutants import MUTANTS
from jepsen.mutants.trials import SIMULATED, Trial
from jepsen.simulated import run_seed
from tests.kits.soak import first
from tests.partitions.sim.first_seeds import FIRST_SEEDS, PROPERTY

SEEDS = range(1, 31)
"""If a third of all seeds reveal a bug, these miss it after one change in 190,000."""
ACCIDENTS = {"AttributeError", "NameError", "TypeError", "WouldBlock"}
"""A patch raises these when it no longer fits the code."""
TRIALS = first(3, SIMULATED, rest=pytest.mark.guard)


@pytest.mark.sim
@pytest.mark.parametrize("trial", TRIALS, ids=lambda trial: trial.mutant)
def test_mutant_is_caught(trial: Trial, monkeypatch: pytest.MonkeyPatch, record_property) -> None:
    MUTANTS[trial.mutant].patch(monkeypatch)
    others = set()
    for seed in dict.fromkeys([FIRST_SEEDS.get(trial.mutant, 1), *SEEDS]):
        found = run_seed(trial.workload, trial.faults, seed).verdict.anomalies
        assert not ACCIDENTS & found.keys(), found
        if trial.caught_by(found):
            record_property(PROPERTY, {trial.mutant: seed})
            return
        others |= found.keys()
    pytest.fail(f"no seed of {trial.faults} showed {trial.anomalies}, only {sorted(others)}")
