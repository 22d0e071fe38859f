"""When to inject which faults: rotating random subsets of the selected faults, or none of them."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from math import inf
from random import Random
from typing import Any, ClassVar, Final, NamedTuple

from jepsen.faults.evidence import UNCHECKED, Evidence
from jepsen.links.links import Effect
from jepsen.systems.system import System

Span = tuple[float, float]
"""The minimum and maximum of a random duration, in seconds."""
CALM_S: Final = (1.0, 5.0)
LASTS_S: Final = (0.5, 8.0)
SHARE_MAX: Final = 0.6
AT_A_TIME: Final = 2.4
"""Average number of simultaneous faults, independent of the number of selected ones."""
RECOVERY_S: Final = 6.0
ALONE_S: Final = 4.0
"""The duration of a fault that was named, and that the random schedule has left out."""
LEADER_CUT_OFF: Final = "partition:one"
FAILOVERS: Final = 3
"""The leader is cut off for this many failover times: the others have to elect, and then to take
writes that conflict with those of the former leader."""


class Fault:
    """A fault to inject into a system. `System.heal` ends it, unless it has its own `end`."""

    variants: ClassVar[Collection[str]] = ()
    """The variants that can be selected; otherwise a random one is used each time."""
    changes_s: ClassVar[float] = inf
    """Interval of the calls to `change` during the fault."""
    effect: ClassVar[Effect | None] = None
    """The effect on links, if any. A run has links that can be disturbed if a fault needs them."""

    def __init__(self, random: Random, variant: str = "") -> None:
        self.random = random
        self.variant = variant
        self._evidence = UNCHECKED

    @classmethod
    def prepare(cls, system: System) -> str:
        """Prepare a system before its start. Returns the reason if the fault is impossible."""
        return ""

    def begin(self, system: System) -> Any:
        """Start the fault, and return the affected nodes or links."""
        raise NotImplementedError

    def change(self, system: System) -> None:
        """Continue a fault that has several steps."""

    def observe(self, system: System) -> None:
        """Look at the effect, just before this fault and simultaneous ones end."""

    def end(self, system: System) -> None:
        """End the parts that `heal` does not end."""

    def evidence(self, system: System) -> Evidence:
        """The effect since `begin`. Called after the heal."""
        return self._evidence

    def halted(self) -> Collection[int]:
        """The nodes that do nothing from `begin` until `observe`."""
        return ()


class FaultSet(NamedTuple):
    """A set of simultaneous faults."""

    after_s: float
    faults: Sequence[str]
    lasts_s: float


def fault_sets(
    names: Sequence[str], random: Random, calm_s: Span = CALM_S, lasts_s: Span = LASTS_S
) -> Iterator[FaultSet]:
    share = min(SHARE_MAX, AT_A_TIME / max(1, len(names)))
    while True:
        chosen = [name for name in names if random.random() < share]
        yield FaultSet(random.uniform(*calm_s), chosen, random.uniform(*lasts_s))


def at_pace(drawn: Iterable[FaultSet], pace: float) -> Iterator[FaultSet]:
    """Scale the schedule: with a pace of 2, faults are twice as frequent and last half as long."""
    for fault_set in drawn:
        yield fault_set._replace(after_s=fault_set.after_s / pace, lasts_s=fault_set.lasts_s / pace)


def failover(failover_s: float) -> FaultSet:
    """Cut the leader off from its peers, but not from clients, until another one has taken over."""
    return FaultSet(CALM_S[0], [LEADER_CUT_OFF], FAILOVERS * failover_s)


def each_alone(names: Sequence[str]) -> Iterator[FaultSet]:
    """The faults that the random schedule has left out."""
    return (FaultSet(CALM_S[0], [name], ALONE_S) for name in names)


def in_turn(names: Sequence[str], lasts_s: float) -> Iterator[FaultSet]:
    """Each fault once and alone, with time to recover, to observe its own effect."""
    for number, name in enumerate(names):
        yield FaultSet(RECOVERY_S if number else CALM_S[0], [name], lasts_s)
