"""Schedules of faults that may overlap.

Each fault has its own random numbers, so omitting one does not change the others.
"""

from collections.abc import Iterable, Iterator, Sequence
from random import Random
from typing import Final, NamedTuple

from jepsen.faults.schedule import Span, fault_sets

TIME_LIMIT_S: Final = 10.0
PACE: Final = 0.4
"""The fault durations and pauses used against real clusters are multiplied by this in a simulation,
because simulated brokers detect failures sooner."""
CALM_S: Final = (0.5, 2.0)


class ScheduledFault(NamedTuple):
    """One fault of a simulated run, which begins at `at_s` and lasts for `lasts_s` virtual
    seconds."""

    at_s: float
    fault: str
    """The fault's name, optionally followed by the first broker to hit, by number or role:
    `kill:one controller`."""
    lasts_s: float


def rotating(names: Sequence[str], random: Random) -> Iterator[ScheduledFault]:
    """Yield random subsets of the named faults, one subset after another, as live runs do."""
    now_s = 0.0
    for fault_set in fault_sets(names, random):
        now_s += fault_set.after_s * PACE
        if now_s >= TIME_LIMIT_S:
            return
        lasts_s = min(fault_set.lasts_s * PACE, TIME_LIMIT_S - now_s)
        yield from (ScheduledFault(now_s, name, lasts_s) for name in fault_set.faults)
        now_s += lasts_s


def in_turn(
    faults: Iterable[str], random: Random, lasts_s: Span, calm_s: Span = CALM_S
) -> Iterator[ScheduledFault]:
    """Schedule the faults one after another, each after a random calm time that follows the
    previous one's end."""
    now_s = 0.0
    for fault in faults:
        now_s += random.uniform(*calm_s)
        step = ScheduledFault(now_s, fault, random.uniform(*lasts_s))
        yield step
        now_s += step.lasts_s


def overlapping(faults: Iterable[str], random: Random) -> Iterator[ScheduledFault]:
    """Schedule each fault within a second of the previous one's start, so that they often
    overlap."""
    now_s = 0.0
    for fault in faults:
        now_s += random.uniform(0, 1)
        yield ScheduledFault(now_s, fault, random.uniform(0, 3))
