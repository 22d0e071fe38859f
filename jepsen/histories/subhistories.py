"""Pairs up a history's invocations and completions for the checkers of sets, locks and offsets,
which compare operations by their positions in the history instead of their times."""

from collections.abc import Iterable
from operator import itemgetter
from typing import Any, NamedTuple

from jepsen.histories.operation import OK, Op, Span, new, spans


def indexed(history: Iterable[Op]) -> list[Span]:
    """Pair each client operation's invocation with its completion and their positions in the
    history (a `Span`), and return the pairs in the order of invocations."""
    return sorted(spans(history), key=itemgetter(0))


class Success(NamedTuple):
    """An `ok` operation, with the positions of its invocation and completion in the history."""

    begun: int
    ended: int
    process: int | str
    value: Any


def successes(found: Iterable[Span], f: str) -> list[Success]:
    """Return the successful operations named `f`. If a completion has no value, the value of its
    invocation is used."""
    return [
        new(Success, (begun, ended, end.process, invoke.value if end.value is None else end.value))
        for _, begun, ended, invoke, end in found
        if invoke.f == f and end is not None and end.type == OK
    ]
