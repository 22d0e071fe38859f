"""Draws the steps of a cluster's life."""

from collections.abc import Iterable, Iterator
from random import Random
from typing import Final

from jepsen.simulated.life.steps import STEPS
from jepsen.simulated.schedule import ScheduledFault

NAME: Final = "life"
DRAWS: Final = 24
FIRST: Final = ("create-queue", "create-topic")
LAST: Final = ("write", "skip-days", "wait")
SEQUELS: Final = {
    "skip-days": ("wait",),
    "replace-queue-by-topic": ("skip-days", "wait"),
    "delete-group": ("skip-days", "wait"),
    "delete-offsets": ("skip-days", "wait"),
    "switch-dead-letters": ("skip-days", "wait"),
    "add-broker": ("remove-broker", "create-plain-topic", "skip-days", "wait"),
    "fill-disks": ("work", "skip-days", "wait"),
    "stop-broker": ("create-plain-topic", "skip-days", "wait"),
    "set-clocks-ahead": ("write", "repair", "wait", "wait", "cut-power"),
    "set-clocks-back": ("backfill", "repair"),
}
"""Most often, a step is followed by these, which show its effect."""
PAUSES_S: Final = (0, 0, 0.3, 1)


def draw(random: Random) -> Iterator[ScheduledFault]:
    """Yield the steps of one life, in the form of faults, so that a failed run can be minimized.

    A step lasts for the pause after it, and begins when the previous one has ended.
    """
    at_s = 0.0
    for name in (*FIRST, *_names(random), *LAST):
        step = ScheduledFault(at_s, name, random.choice(PAUSES_S))
        yield step
        at_s += step.lasts_s


def _names(random: Random) -> Iterator[str]:
    for name in _choose(STEPS, DRAWS, random):
        yield name
        if trouble := STEPS[name].begins:
            tolerant = [each for each, step in STEPS.items() if trouble in step.tolerates]
            yield from _choose(tolerant, random.randrange(3), random)
        if random.random() < 0.7:
            yield from SEQUELS.get(name, ())


def _choose(names: Iterable[str], count: int, random: Random) -> list[str]:
    listed = list(names)
    return random.choices(listed, [STEPS[name].weight for name in listed], k=count)
