"""Cases of one test that `make test` and `make soak` share between them."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random

import pytest

SEEDS = [1, pytest.param(Random().getrandbits(32), marks=pytest.mark.soak, id="drawn")]
"""`make test` always tries the same inputs, and `make soak` new ones."""


def first(count: int, cases: Iterable[object]) -> list[object]:
    """For `parametrize` of one argument: `make test` runs the first cases, `make soak` the rest."""
    return [
        case if number < count else pytest.param(case, marks=pytest.mark.soak)
        for number, case in enumerate(cases)
    ]
