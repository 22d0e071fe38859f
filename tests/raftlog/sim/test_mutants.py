"""The simulation convicts every broken Raft it is shown, by the right invariant, and soon."""

import pytest

from jepsen.mutants.replication import ack_before_sync
from jepsen.mutants.table import unasserted
from raftlog.testing.__main__ import main
from raftlog.testing.simulation.options import SimOptions
from raftlog.testing.simulation.runner import FailedSeed, run_many, run_seed
from tests.raftlog.sim.mutants import MUTANTS, Mutant
from tests.raftlog.sim.mutants.hosts import answers_clients_before_commit
from tests.raftlog.sim.mutants.seen import SEEN

SEEDS = range(1, 121)
SEEDED = [mutant for mutant in MUTANTS.values() if not mutant.scripted]
"""`test_schedules.py` plays the script of each other one, with the mutant and without."""


def first_failure(mutant: Mutant) -> FailedSeed | None:
    for seed in (mutant.seen, *SEEDS):
        outcome = run_seed(mutant.options(seed))
        if isinstance(outcome, FailedSeed):
            return outcome
    return None


@pytest.mark.parametrize("mutant", SEEDED, ids=lambda mutant: mutant.name)
def test_mutant_is_caught(mutant: Mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    mutant.patch(monkeypatch)
    failure = first_failure(mutant)
    assert failure is not None, f"{mutant.name} survived"
    assert failure.invariant in mutant.catches, failure.report


def test_every_fault_of_the_suite_that_concerns_raft_has_a_mutant() -> None:
    assert {mutant.fault for mutant in MUTANTS.values()} == {0, *range(1, 10), 16, 17, 18}


def test_seeds_are_of_mutants_that_need_one() -> None:
    assert SEEN.keys() <= {mutant.name for mutant in SEEDED}


def test_a_failure_tells_how_to_see_it_again(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    unasserted(ack_before_sync)(monkeypatch)
    failure = run_seed(SimOptions.draw(1, seconds=2))
    assert isinstance(failure, FailedSeed)
    assert "nothing is acknowledged before it is durable" in failure.report
    assert "python -m raftlog.testing --seed 1 --seconds 2 --trace" in failure.report
    assert failure.report.count("\n") > 20
    assert main(["--seed", "1", "--seconds", "2"]) == 1
    assert "nothing is acknowledged before it is durable" in capsys.readouterr().err


def test_the_sweep_stops_at_the_first_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    answers_clients_before_commit(monkeypatch)
    assert run_many(SEEDS, seconds=1).seeds < 20
