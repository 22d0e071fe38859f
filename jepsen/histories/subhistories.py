"""Pairs up a history's invocations and completions for the checkers of sets, locks and offsets,
which compare operations by their positions in the history instead of their times."""

from __future__ import annotations

from collections.abc import Iterable
from operator import itemgetter
from typing import Any, NamedTuple

from jepsen.histories.operation import OK, Op, Span, new, spans


def indexed(history: Iterable[Op]) -> list[Span]:
    """Return the clients' operations as spans, in the order of their invocations."""
    return sorted(spans(history), key=itemgetter(0))


class Success(NamedTuple):
    """This is an operation that completed as `ok`, with the indexes of its two lines."""

    begun: int
    ended: int
    process: int | str
    value: Any


def successes(found: Iterable[Span], f: str) -> list[Success]:
    """Return the successful operations named `f`. A completion without a value gets the
    request's."""
    return [
        new(Success, (begun, ended, end.process, invoke.value if end.value is None else end.value))
        for _, begun, ended, invoke, end in found
        if invoke.f == f and end is not None and end.type == OK
    ]
