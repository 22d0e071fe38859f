"""The faults of a run as they were injected, in enough detail to repeat them."""

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import groupby
from typing import Annotated, Any, Final

import msgspec

from jepsen.histories.fault_words import described

SCHEDULE: Final = "schedule"
"""The key of the `RecordedSchedule` in a run's results."""
Time = Annotated[float, msgspec.Meta(ge=0, le=1e7)]
"""Seconds since the run began."""


@dataclass(frozen=True, slots=True)
class Injection:
    number: int
    """Counts the faults of a run from 1. A replay keeps the numbers."""
    fault: str
    """The name, with its variant if it had one."""
    targets: Any
    """As in the history."""
    leader: int | None
    """The node that was taken for the leader. It gives the targets their roles."""
    at_s: Time
    heal_s: Time
    seed: int
    """Decides what the targets leave open, such as the bit that flips."""

    @property
    def kind(self) -> str:
        return self.fault.partition(":")[0]

    def described(self) -> str:
        return described(self.kind, self.targets)


@dataclass(frozen=True, slots=True)
class RecordedSchedule:
    faults: list[Injection]
    end_s: Time
    """When the clients were told that no more faults would come."""


def healed_together(faults: Iterable[Injection]) -> list[list[Injection]]:
    """Group the faults by their heal."""
    return [list(group) for _, group in groupby(faults, key=lambda each: each.heal_s)]
