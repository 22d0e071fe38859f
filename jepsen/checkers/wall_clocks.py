"""Bounds how wrong the nodes' wall clocks can have been, from the history's clock faults.

The bounds hold for all nodes together: a history does not say which one was a leader.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from math import inf
from typing import Final

from jepsen.histories.operation import HEAL, RUN, Op

CLOCK: Final = "clock"
DRIFT_EVERY_S: Final = 0.25
"""The nemesis makes a wall clock drift by shifting it again and again, at this interval."""
ROUNDED_S: Final = 0.05
"""A clock shift that a history records may be off by this much, because it is rounded to tenths of
a second."""
MS: Final = 1_000_000


@dataclass(slots=True)
class _Fault:
    begun: int
    ended: float = inf
    drifts: bool = False
    steps_s: tuple[float, ...] = (-inf, inf)
    """By how much the fault has shifted each affected node's clock. Any shift is assumed possible
    until the nemesis records the actual ones."""

    def errors_ms(self, time: float) -> Iterator[float]:
        """Yield a lower and an upper bound, in ms, on how far this clock fault has shifted each
        affected node's wall clock by `time`."""
        steps = 1 + (time - self.begun) / 1e9 / DRIFT_EVERY_S if self.drifts else 1
        for step_s in self.steps_s:
            yield from (1000 * steps * (step_s + each) for each in (-ROUNDED_S, ROUNDED_S))


class WallClocks:
    """Bounds how wrong the nodes' wall clocks can have been, from a history's clock faults.

    Times are in nanoseconds since the history began.
    """

    def __init__(self) -> None:
        self.healed: float = 0
        """The time of the last heal, or infinity while a fault of any kind is active."""
        self._faults: list[_Fault] = []

    def note(self, op: Op) -> None:
        """Update the known clock faults, and the time of the last heal, from the next nemesis
        operation in a history."""
        if op.f == HEAL and op.value is not None:
            self.healed = op.time
            for fault in self._faults:
                fault.ended = min(fault.ended, op.time)
        elif op.f not in (HEAL, RUN):
            self.healed = inf
        if op.f == CLOCK and op.value is None:
            self._faults.append(_Fault(op.time))
        elif op.f == CLOCK and self._faults:
            how, steps = op.value
            self._faults[-1].drifts, self._faults[-1].steps_s = how == "drift", (*steps.values(),)

    def ahead_ms(self, begun: int, ended: int) -> float:
        """Return an upper bound, in ms, on how far the highest time that any node's wall clock has
        shown so far can exceed the true time.

        The true time is read at some moment between the history times `begun` and `ended`. Clock
        faults that were healed before then count too, less the time that has passed since.
        """
        found = [0.0]
        for fault in self._faults:
            if fault.begun <= ended:
                since_ms = max(0, begun - fault.ended) / MS
                found.append(max(fault.errors_ms(min(ended, fault.ended))) - since_ms)
        return max(found)

    def behind_ms(self, begun: int, ended: int) -> float:
        """Return how far any node's clock can have been behind between these times."""
        met = (each for each in self._faults if each.begun <= ended and each.ended >= begun)
        return -min([0.0, *(min(each.errors_ms(min(ended, each.ended))) for each in met)])
