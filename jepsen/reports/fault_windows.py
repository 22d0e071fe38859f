"""Extracts from a history the periods in which each fault was in force."""

from collections.abc import Iterable
from typing import Any, NamedTuple

from jepsen.histories.operation import HEAL, NEMESIS, RUN, Op


class FaultWindow(NamedTuple):
    """The time from the beginning of a fault until it was healed, in nanoseconds."""

    fault: str
    whom: Any
    """The nodes or links that the fault targeted. It is None if the history ends before the
    injection was recorded as complete."""
    begun: int
    ended: int


def windows(history: Iterable[Op]) -> list[FaultWindow]:
    """List when each fault was in force, by start time. An unhealed one lasts to the history's
    end."""
    found: list[FaultWindow] = []
    open_: list[tuple[str, Any, int]] = []
    begun: dict[str, int] = {}
    """The history has two lines for each fault or heal, one before and one after it is carried out.
    This maps the name of each one whose second line is still to come to the time of its first."""
    last = 0
    for op in history:
        last = op.time
        if op.process != NEMESIS or op.f == RUN:
            continue
        if op.f == HEAL and not open_ and not begun:  # A single line, on nodes that have exited.
            continue
        if op.f not in begun:
            begun[op.f] = op.time
            continue
        since = begun.pop(op.f)
        if op.f != HEAL:
            open_.append((op.f, op.value, since))
        else:
            found += (FaultWindow(*fault, op.time) for fault in open_)
            open_.clear()
    begun.pop(HEAL, None)
    open_ += ((fault, None, since) for fault, since in begun.items())
    found += (FaultWindow(*fault, last) for fault in open_)
    return sorted(found, key=lambda window: window.begun)
