"""Defines the base class of faults, and the schedules that say when each is injected. The usual
schedule repeatedly injects a random subset of the faults that the user has selected."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from math import inf
from random import Random
from typing import Any, ClassVar, Final, NamedTuple

from jepsen.faults.evidence import UNCHECKED, Evidence
from jepsen.histories.fault_words import GROUPS
from jepsen.links.links import Effect
from jepsen.systems.system import System

Span = tuple[float, float]
"""The minimum and maximum of a random duration, in seconds."""
CALM_S: Final = (1.0, 5.0)
LASTS_S: Final = (0.5, 8.0)
SHARE_MAX: Final = 0.6
AT_A_TIME: Final = 2.4
"""On average, the random schedule injects at most this many faults together, however many the user
has selected."""
RECOVERY_S: Final = 6.0
ALONE_S: Final = 4.0
"""A requested fault that the random schedule has left out runs alone for this many seconds."""
LEADER_CUT_OFF: Final = "partition:one"
ALL_CUT_OFF: Final = "partition:all"
FAILOVERS: Final = 3
"""The failover test cuts the leader off for this multiple of the time that the system needs to
replace a leader. The other nodes must have time to elect a new one, and then to accept writes that
conflict with the old leader's."""
FAILOVER_S_MAX: Final = 30.0
"""If no other node leads by then, the failover test goes on until one does, up to this many seconds
in all."""
FAILOVER_KINDS: Final = ("partition", "pause")
"""These faults leave the former leader alive, so that it can get in the way of the new one."""
ISOLATING: Final = ("one", "minority", "unplugged")
"""With these variants, the leader loses all of a majority, which then has to replace it."""
PARTIAL: Final = ("unheard", "deaf", "link", "ring", "bridge")
"""With these variants, a correct system may replace its leader or keep it."""
AIMED: Final = {
    "partition": ("partition:unheard", "partition:bridge"),
    "pause": ("pause:one",),
    "kill": ("kill:all",),
    "power": ("power:all",),
}
"""The variants of these faults that have broken most systems. They need the leader, some time, and
healthy other nodes. The few random faults of a short run rarely have all three."""
AIMED_FAILOVERS: Final = 2
AIMED_SHARE: Final = 0.6
"""Aimed faults may take this share of a time limit. The rest is left to random ones."""
RUN_S_MIN: Final = 30.0
RANDOM_S_MIN: Final = 12.0
"""Without a time limit, random faults follow the aimed ones for at least this many seconds, and
until both together have taken `RUN_S_MIN`."""
ALL_DOWN: Final = ("kill:all", "power:all")
ALL_DOWN_S: Final = 1.0
"""Nothing happens while all nodes are down, so that is brief."""
BEHIND_S: Final = 2.0
"""In a sequence, followers miss the writes of this many seconds before the leader dies."""
SEQUENCE_S: Final = 2.5
SEQUENCES: Final = 2
"""A follower that is behind may lose the race for the leadership, so it gets several chances."""


class Fault:
    """A fault to inject into a system. `System.heal` ends it, unless it has its own `end`."""

    variants: ClassVar[Collection[str]] = ()
    """The variants of this fault that a user can select after a colon, such as `ring` in
    `partition:ring`. Without a selection, a random one is used each time."""
    changes_s: ClassVar[float] = inf
    """While the fault lasts, its method `change` is called every this many seconds, for example to
    make links flap."""
    effect: ClassVar[Effect | None] = None
    """What this fault does to network traffic (`cut`, `slow`, `loss` or `reorder`), or None. A test
    only sets up proxies or network namespaces if one of its faults needs them."""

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

    def moved(self, targets: Any, successors: Mapping[int, int]) -> Any:
        """Replace each node in what `begin` has returned by its successor, for `repeat`."""
        return targets

    def repeat(self, system: System, targets: Any) -> Any:
        """Start the fault like `begin`, but on given targets, if it has a choice."""
        return self.begin(system)

    def change(self, system: System) -> None:
        """Take the next step of a fault that changes while it lasts, such as flapping links. This
        is called every `changes_s` seconds."""

    def observe(self, system: System) -> None:
        """Collect evidence of the effect, just before this fault and the simultaneous ones end."""

    def end(self, system: System) -> None:
        """End the parts of this fault that restarting and resuming the nodes does not end, such as
        a network partition. This is also called for a fault that is not in force."""

    def evidence(self, system: System) -> Evidence:
        """Return whether the fault has had an effect since `begin`. This is called after the
        heal."""
        return self._evidence

    def halted(self) -> Collection[int]:
        """Return the nodes that this fault keeps from running at all (killed or paused), from its
        start until just before it is healed."""
        return ()


class FaultStep(NamedTuple):
    """The time and the targets of one fault of a set, if they are not left to chance."""

    offset_s: float
    """Seconds since the first fault of the set began."""
    targets: Any
    seed: int | None = None
    number: int | None = None
    """In a replay, the seed and the number are those of the `Injection`."""


class FaultSet(NamedTuple):
    """One item of a fault schedule: after `after_s` seconds without faults, the named `faults` are
    injected together, and last for `lasts_s` seconds."""

    after_s: float
    faults: Sequence[str]
    lasts_s: float
    awaits_failover: bool = False
    """Whether the faults go on beyond `lasts_s`, until they have outlasted a failover."""
    steps: Sequence[FaultStep] = ()
    """If given, each fault begins as its step says, and `lasts_s` counts from the first one."""
    leader: int | None = None
    """The node that the steps take for the leader. If the system names another one, all targets
    move along. If it names none, any fault of the set takes this node for the leader."""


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
        yield fault_set._replace(
            after_s=fault_set.after_s / pace,
            lasts_s=fault_set.lasts_s / pace,
            steps=[step._replace(offset_s=step.offset_s / pace) for step in fault_set.steps] or (),
        )


def failover_fault(names: Sequence[str]) -> str | None:
    """Return the partition or pause among these faults that is surest to cause a failover.

    Return None if there is none, or if they leave no majority, or only cut off clients.
    """
    parts = (name.partition(":") for name in names)
    found = [(kind, variant or "one") for kind, _, variant in parts if kind in FAILOVER_KINDS]
    fit = (f"{k}:{v}" for variants in (ISOLATING, PARTIAL) for k, v in found if v in variants)
    return next(fit, None)


def forces_failover(name: str) -> bool:
    """Return whether the system has to replace its leader under this partition or pause."""
    return name.partition(":")[2] in ISOLATING


def failover_test(name: str, failover_s: float | None, pace: float) -> FaultSet:
    """Schedule a partition or a pause that hits the leader for long enough to replace it.

    If the failover time is unknown, it lasts at least as long as the longest random fault.
    """
    if failover_s is None:
        return FaultSet(CALM_S[0] / pace, [name], LASTS_S[1] / pace, forces_failover(name))
    return FaultSet(CALM_S[0], [name], FAILOVERS * failover_s, forces_failover(name))


def aimed_faults(
    names: Sequence[str], nodes: int, failover_s: float | None, pace: float
) -> list[FaultSet]:
    """Schedule faults that hit the leader alone, each for long enough to replace it.

    These are the faults that the user has named with a variant, and then those of `AIMED`.
    """
    if nodes == 1:
        return []
    named_s = FAILOVERS * failover_s if failover_s else LASTS_S[1]
    lasts_s = {name: named_s for name in names if ":" in name}
    for kind, variants in AIMED.items():
        for variant in variants if kind in names else ():
            lasts_s.setdefault(variant, AIMED_FAILOVERS * failover_s if failover_s else ALONE_S)
    if nodes == 2:  # A bridge needs two other nodes.
        lasts_s.pop("partition:bridge", None)
    lasts_s |= {name: ALL_DOWN_S for name in ALL_DOWN if name in lasts_s}

    wanted = (FaultSet(CALM_S[0], [name], seconds) for name, seconds in lasts_s.items())
    return list(at_pace(wanted, pace))


def sequences(
    names: Sequence[str], nodes: Sequence[int], pace: float, *, has_leader: bool, may_pause: bool
) -> list[FaultSet]:
    """Schedule the death of the leader, by `kill` or `power`, while followers are behind.

    The followers are paused, so they campaign as soon as they resume. A run with `kill` and without
    `pause` kills them instead. Without a known leader, each node is taken for it in turn.
    """
    found = []
    for kind in ("kill", "power") if len(nodes) > 1 else ():
        pauses = "pause" in names or (kind == "power" and may_pause)
        faults = [f"{'pause' if pauses else kind}:minority", f"{kind}:one"]
        for index in range(SEQUENCES if has_leader else len(nodes)) if kind in names else ():
            behind = [nodes[index - 1 - each] for each in range(GROUPS["minority"](len(nodes)))]
            steps = [FaultStep(0, behind), FaultStep(BEHIND_S, [nodes[index]])]
            found.append(FaultSet(CALM_S[0], faults, SEQUENCE_S, steps=steps, leader=nodes[index]))
    return list(at_pace(found, pace))


def needs_leader(name: str) -> bool:
    """Return whether it matters for a fault with a variant which node leads."""
    return name.partition(":")[2] != "all"


def at_each_node(
    aimed: Sequence[FaultSet], names: Collection[str], nodes: Sequence[int]
) -> list[FaultSet]:
    """Repeat those aimed faults that are among `names`, with each node in the leader's place."""
    found = []
    for fault_set in aimed:
        (name,) = fault_set.faults
        leaders = nodes if name in names and needs_leader(name) else [None]
        found += [fault_set._replace(leader=leader) for leader in leaders]
    return found


def fitting(aimed: Iterable[FaultSet], time_limit_s: float | None) -> list[FaultSet]:
    """Select the aimed faults that fit into their share of the time limit; all if there is none."""
    found, left_s = [], inf if time_limit_s is None else AIMED_SHARE * time_limit_s
    for fault_set in aimed:
        if (takes_s := fault_set.after_s + fault_set.lasts_s) <= left_s:
            found.append(fault_set)
            left_s -= takes_s
    return found


def random_faults_s(time_limit_s: float | None, aimed_s: float, pace: float) -> float:
    """Return the seconds for random faults, after the aimed ones have taken `aimed_s`."""
    if time_limit_s is None:
        return max(RUN_S_MIN - aimed_s, RANDOM_S_MIN / pace)
    return max(time_limit_s - aimed_s, 0)


def each_alone(names: Sequence[str]) -> Iterator[FaultSet]:
    """Return a schedule that injects each of the named faults once, one at a time. A run uses it
    for requested faults that its random schedule has left out."""
    return (FaultSet(CALM_S[0], [name], ALONE_S) for name in names)


def in_turn(names: Sequence[str], lasts_s: float) -> Iterator[FaultSet]:
    """Schedule each fault once and alone, with time to recover, so that its own effect shows."""
    for number, name in enumerate(names):
        yield FaultSet(RECOVERY_S if number else CALM_S[0], [name], lasts_s)
