"""Cases of one test that `make test` and `make soak` share between them."""

from __future__ import annotations

from collections.abc import Iterable

import pytest


def first(count: int, cases: Iterable[object]) -> list[object]:
    """For `parametrize` of one argument: `make test` runs the first cases, `make soak` the rest."""
    return [
        case if number < count else pytest.param(case, marks=pytest.mark.soak)
        for number, case in enumerate(cases)
    ]
