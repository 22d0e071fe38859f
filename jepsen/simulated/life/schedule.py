"""Draws the steps of a cluster's life."""

from collections.abc import Iterable, Iterator
from random import Random
from typing import Final

from jepsen.simulated.life.steps import STEPS
from jepsen.simulated.schedule import ScheduledFault

NAME: Final = "life"
DRAWS: Final = 18
FIRST: Final = ("create-queue", "work", "create-topic")
EXPIRY: Final = ("skip-days", "wait")
LAST: Final = ("write", *EXPIRY, "consume")
BEFORE: Final = {
    "fill-disks": ("create-queue",),
    "set-clocks-ahead": ("create-short-topic",),
    "set-clocks-back": ("create-short-topic",),
}
AFTER: Final = {
    "skip-days": ("wait",),
    "create-queue": ("write", "wait"),
    "adopt-topic": EXPIRY,
    "replace-queue-by-topic": EXPIRY,
    "delete-group": EXPIRY,
    "delete-offsets": EXPIRY,
    "switch-dead-letters": EXPIRY,
    "add-broker": ("remove-broker", "create-plain-topic", *EXPIRY),
    "fill-disks": ("work", *EXPIRY),
    "stop-broker": ("create-plain-topic", *EXPIRY),
    "set-clocks-ahead": ("write", "repair", "wait", "wait", "cut-power"),
    "set-clocks-back": ("backfill", "repair"),
}
"""Most often, a step comes between those of `BEFORE` and `AFTER`, which show its effect."""
OF_GROUPS: Final = (
    *["consume"] * 3,
    *["subscribe", "forget-offsets"] * 2,
    "deploy-consumer",
    "grow-under-groups",
    "watch",
)
GROUP_STEPS: Final = 8
"""So many of `OF_GROUPS` are added to the draws, and so take no other step's place."""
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
    names = _choose(STEPS, DRAWS, random) + random.sample(OF_GROUPS, GROUP_STEPS)
    random.shuffle(names)
    for name in names:
        is_shown = random.random() < 0.85
        yield from BEFORE.get(name, ()) if is_shown else ()
        yield name
        if trouble := STEPS[name].begins:
            tolerant = [each for each, step in STEPS.items() if trouble in step.tolerates]
            yield from _choose(tolerant, random.choice((0, 0, 1, 2)), random)
        yield from AFTER.get(name, ()) if is_shown else ()


def _choose(names: Iterable[str], count: int, random: Random) -> list[str]:
    listed = list(names)
    return random.choices(listed, [STEPS[name].weight for name in listed], k=count)
