"""The times at which faults were in force."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

from jepsen.histories.operation import HEAL, NEMESIS, RUN, Op


class FaultWindow(NamedTuple):
    """The time from the beginning of a fault until it was healed, in nanoseconds."""

    fault: str
    whom: Any
    """The affected nodes or links; None if the fault never took effect."""
    begun: int
    ended: int


def windows(history: Iterable[Op]) -> list[FaultWindow]:
    """The windows by their beginnings. Faults without a heal last until the end of the history."""
    found: list[FaultWindow] = []
    open_: list[tuple[str, Any, int]] = []
    begun: dict[str, int] = {}
    """The current operations of the nemesis."""
    last = 0
    for op in history:
        last = op.time
        if op.process != NEMESIS or op.f == RUN:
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
