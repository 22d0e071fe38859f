"""Cases of one test that CI shares with a slower level."""

from collections.abc import Iterable
from random import Random

import pytest

DRAWN_SEED = pytest.param(Random().getrandbits(32), marks=pytest.mark.soak, id="drawn")
"""A new seed in each run. As an argument, it is shown with any failure."""
SEEDS = [1, DRAWN_SEED]
"""CI always tries the same inputs, and `make soak` new ones."""


def first(
    count: int, cases: Iterable[object], rest: pytest.MarkDecorator = pytest.mark.soak
) -> list[object]:
    """For `parametrize` of one argument: the first cases stay unmarked, and `rest` marks the
    others."""
    return [
        case if number < count else pytest.param(case, marks=rest)
        for number, case in enumerate(cases)
    ]


def guards(count: int, cases: Iterable[object]) -> list[object]:
    """Like `first`, but the first cases are guards. On the test itself, that marker would bring
    all cases into CI."""
    return [
        pytest.param(case, marks=pytest.mark.guard if number < count else pytest.mark.soak)
        for number, case in enumerate(cases)
    ]
