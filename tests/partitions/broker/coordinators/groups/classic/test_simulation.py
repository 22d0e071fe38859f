"""Many histories of one group with all that can go wrong, and mistakes that they must show."""

import pytest

from tests.kits.soak import first
from tests.partitions.broker.coordinators.groups.classic.mutants import MUTANTS, Mutant
from tests.partitions.broker.coordinators.groups.classic.oracle import Violation
from tests.partitions.broker.coordinators.groups.classic.world import World

SECONDS = 240
MUTANT_SEEDS = 60


@pytest.mark.parametrize("seed", first(30, range(100)))
def test_a_history(seed: int) -> None:
    World(seed).play(SECONDS)


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant[2].__name__)
def test_a_mistake_is_noticed(mutant: Mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(*mutant)
    with pytest.raises((Violation, LookupError)):
        for seed in range(MUTANT_SEEDS):
            World(seed).play(SECONDS)
