"""Turns the recorded faults of a run into a schedule that repeats them."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from random import Random
from typing import Final

from jepsen.faults import new_fault
from jepsen.faults.schedule import FaultSet, FaultStep
from jepsen.histories.injections import Injection, RecordedSchedule, healed_together

AFTER_LAST_S: Final = 3.0
"""If later faults are left out, clients work for this long after the last heal."""


def check(schedule: RecordedSchedule, nodes: Sequence[int]) -> None:
    """Raise ValueError unless these nodes can get the faults, which come from a file."""
    for each in schedule.faults:
        fault = new_fault(each.fault, Random(0))
        try:
            fault.moved(each.targets, {node: node for node in nodes})
        except TypeError, ValueError, LookupError, AttributeError:
            raise ValueError(f"fault {each.number} has impossible targets") from None
        if each.leader not in (None, *nodes):
            raise ValueError(f"the leader of fault {each.number} is not one of the nodes")
        if each.heal_s < each.at_s:
            raise ValueError(f"fault {each.number} is healed before it begins")
    for group in healed_together(schedule.faults):
        if len({each.fault for each in group}) < len(group):
            raise ValueError(f"a fault is in force twice at {group[0].heal_s:g} s")


def only(schedule: RecordedSchedule, wanted: Collection[str]) -> RecordedSchedule:
    """Keep the faults with these numbers or names. Raise ValueError if one matches no fault."""
    for word in wanted:
        if not any(word in _names(each) for each in schedule.faults):
            raise ValueError(f"the run has no fault {word!r}")
    kept = [each for each in schedule.faults if any(word in _names(each) for word in wanted)]
    end_s = min(schedule.end_s, kept[-1].heal_s + AFTER_LAST_S) if kept else schedule.end_s
    return RecordedSchedule(kept, end_s)


def _names(injection: Injection) -> tuple[str, ...]:
    return str(injection.number), injection.kind, injection.fault


def without(schedule: RecordedSchedule, names: Collection[str]) -> RecordedSchedule:
    """Leave out the faults with these names."""
    return replace(schedule, faults=[each for each in schedule.faults if each.fault not in names])


def fault_set(group: Sequence[Injection], now_s: float) -> FaultSet:
    """Schedule faults that were healed together for their time, or for now if that has passed."""
    first = group[0]
    return FaultSet(
        max(0, first.at_s - now_s),
        [each.fault for each in group],
        max(0, first.heal_s - first.at_s),
        steps=[
            FaultStep(each.at_s - first.at_s, each.targets, each.seed, each.number)
            for each in group
        ],
        leader=first.leader,
    )
