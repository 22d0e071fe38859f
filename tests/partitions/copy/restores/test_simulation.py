"""Seeds of the simulation of restores, and the mistakes that it must find."""

from __future__ import annotations

import pytest

from partitions.copy.backup import changes, plan, planned_groups, saved_schemas
from tests.partitions.copy.kit import mutate
from tests.partitions.copy.restores.simulation import run_seed
from tests.soak import first

pytestmark = pytest.mark.sim

EVER_FAILED = [1, 2, 3, 4, 8, 10, 14, 16, 125, 148, 262, 10139]
"""Seeds that have failed, with at least one for each kind of fault of 0.8.0."""


@pytest.mark.parametrize(
    "seed",
    [pytest.param(seed, marks=pytest.mark.guard) for seed in EVER_FAILED]
    + first(2, range(1000, 1100)),
)
def test_a_restore_brings_what_the_source_had_or_says_how_to_get_it(seed):
    run_seed(seed)


MUTANTS = [
    (changes.of_topics, "yield difference", "yield notice", "a deleted topic is back"),
    (changes.of_offsets, "if at in filled", "if False", "a group skips records"),
    (changes.of_offsets, "if may_be_old or", "if True or", "false alarm"),
    (changes.of_cluster, "allows == (key in old)", "False", "access is back in silence"),
    (
        plan.RestorePlan.options_for,
        "    name = ",
        "    return options\n    name = ",
        "advice harms another",
    ),
    (plan._left_out, "is_whole and last and last.is_kept", "False", "records are missing in"),
    (planned_groups.to_earliest, "name if is_whole", "name if True", "advice resets too much"),
    (saved_schemas.SavedSchemas._replay, "in points:", "in points[-1:]:", "schemas are missing"),
]


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right, wrong, harm", MUTANTS, ids=[each[0].__name__ for each in MUTANTS]
)
def test_mutant_is_caught(function, right, wrong, harm, monkeypatch):
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises(AssertionError, match=f"^({harm})"):
        for seed in [*EVER_FAILED, *range(100)]:
            run_seed(seed)
