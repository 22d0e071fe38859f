"""Holds the registry's verdicts against what a format's own library makes of the values."""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

import pytest

SEEDS = [0, pytest.param(1, marks=pytest.mark.soak)]


class Disagreement(AssertionError):
    """Some verdicts differ from what the library does, and no row says why."""


class Trial(NamedTuple):
    old: Any
    new: Any
    kinds: set[str]
    """Why the registry says that `new` cannot read `old`."""
    changed: list[Any]
    """The values of `old` that the library changes or fails on when it reads with `new`."""


type Table = Mapping[str, Callable[[Trial], object]]


def require_agreement(trials: Iterable[Trial], *, refused: Table, accepted: Table) -> None:
    """A pair is refused exactly if a value changes, unless a row of the tables says otherwise.

    Each row, and each verdict, has to occur.
    """
    seen: Counter[str] = Counter()
    wrong = []
    for trial in trials:
        if bool(trial.kinds) == bool(trial.changed):
            seen["refused" if trial.kinds else "accepted"] += 1
            continue
        table = refused if trial.kinds else accepted
        rows = [name for name, applies in table.items() if applies(trial)]
        seen.update(rows)
        if not rows:
            wrong.append(trial._replace(changed=trial.changed[:1]))
    if wrong:
        raise Disagreement("\n".join(sorted(map(str, wrong), key=len)[:20]))
    assert seen.keys() == {"refused", "accepted", *refused, *accepted}
    assert min(seen["refused"], seen["accepted"]) > seen.total() / 5
