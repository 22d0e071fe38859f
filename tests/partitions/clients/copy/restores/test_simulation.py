"""Seeds of the simulation of restores, and the mistakes that it must find."""

import pytest

from partitions.clients.copy.backup import (
    changes,
    plan,
    planned_findings,
    planned_groups,
    saved_schemas,
)
from tests.kits.clients.copies import mutate
from tests.kits.soak import first
from tests.partitions.clients.copy.restores.simulation import run_seed

pytestmark = pytest.mark.sim

EVER_FAILED = [3, 10, 15, 16, 142, 262, 50015, 50025, 50030, 50052, 50102, 50107, 50980, 299]
"""Seeds that have failed, or with which a mutant fails."""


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
    (changes._started, "if may_be_old or", "if True or", "false alarm"),
    (changes.of_cluster, "if loses_access", "if False", "access is back in silence"),
    (
        plan.RestorePlan.options_for,
        "    name = ",
        "    return options\n    name = ",
        "advice harms another",
    ),
    (planned_findings._left_out, "if may_be_mistake:", "if False:", "no advice leads"),
    (planned_groups.to_earliest, "name if is_whole", "name if True", "advice resets too much"),
    (saved_schemas.SavedSchemas._parts, "in points:", "in points[-1:]:", "schemas are missing"),
]

FIRST_SEEDS = {
    "a deleted topic is back": 3,
    "a group skips records": 15,
    "false alarm": 262,
    "access is back in silence": 50102,
    "advice harms another": 50980,
    "no advice leads": 50052,
    "advice resets too much": 299,
    "schemas are missing": 16,
}
"""The seed that is tried first, because it has shown this harm."""


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right, wrong, harm", MUTANTS, ids=[each[0].__name__ for each in MUTANTS]
)
def test_mutant_is_caught(function, right, wrong, harm, monkeypatch):
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises(AssertionError, match=f"^({harm})"):
        for seed in [FIRST_SEEDS[harm], *EVER_FAILED, *range(300)]:
            run_seed(seed)
