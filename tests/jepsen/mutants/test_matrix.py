from math import inf

import pytest

from jepsen.mutants import BUGS, MUTANTS
from jepsen.mutants.trials import LIVE, SIMULATED, TRIALS, Trial
from jepsen.reports.glossary import MEANINGS
from jepsen.tools.mutant_matrix import Caught, row

TRIAL = Trial("never-sync", "live", "power", "ended")
ENGINE = {4, 17, 18}
"""Bugs that are only detected in simulations of single Raft groups."""


def test_every_fault_has_mutants_that_are_caught() -> None:
    caught = {MUTANTS[trial.mutant].fault for trial in TRIALS} - {0}
    assert caught | ENGINE == set(range(1, 19)) == BUGS.keys()
    assert not caught & ENGINE


def test_each_trial_is_made_once() -> None:
    assert len({(each.mutant, each.level) for each in TRIALS}) == len(SIMULATED) + len(LIVE)


@pytest.mark.parametrize("name", MUTANTS)
def test_a_mutant_patches_what_is_there(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """MonkeyPatch refuses names that do not exist, but the built-in `setattr` does not."""
    MUTANTS[name].patch(monkeypatch)


def test_a_row_says_how_soon_and_by_what() -> None:
    found = [Caught(9, ["stuck"]), Caught(inf), Caught(3, ["ended", "stuck"])]
    assert row(TRIAL, found) == (TRIAL, 9, ["stuck", "ended"])
    assert row(TRIAL, [Caught(inf), Caught(inf), Caught(3, ["ended"])]).median == inf


def test_only_the_named_anomalies_count() -> None:
    assert TRIAL.caught_by(["WouldBlock", "ended"]) == ["ended"]
    names = {name for trial in TRIALS for name in trial.anomalies.split()}
    assert names - MEANINGS.keys() == {"Misconfigured"}
    assert not names & {"AssertionError", "Violation"}
