"""The faults of live runs, and their schedule.

`schedule` has the base class `Fault`, and draws faults from the seed. `processes` has faults of
nodes, and `network` those of links; `clients`, `disks`, `clocks`, `transfers`, `reassignments`,
`replacements` and `commands` are named after their faults. `targets` selects the affected nodes.
`Fault.end` and `System.heal` end a fault. `replays` schedules the faults of an earlier run.

Each fault checks whether it had an effect, and returns that as `evidence`. `inconclusive` words the
reasons why the faults of a run have tested too little.
"""

from collections.abc import Mapping
from random import Random
from types import MappingProxyType
from typing import Final

from jepsen.faults.clients import ClientKill, ClientPause
from jepsen.faults.clocks import ClockFault
from jepsen.faults.commands import Command
from jepsen.faults.disks import (
    DiskErrorFault,
    DiskFullFault,
    DiskSlowFault,
    PowerFault,
    RotFault,
    Truncated,
)
from jepsen.faults.network import OF_CLIENTS, Flapping, Loss, PartitionFault, Reorder, Slow, Swizzle
from jepsen.faults.processes import (
    Freeze,
    Kill,
    PartitionKill,
    PauseFault,
    PauseKillFault,
    RestartFault,
)
from jepsen.faults.reassignments import Reassign
from jepsen.faults.replacements import Replace
from jepsen.faults.schedule import Fault
from jepsen.faults.transfers import TransferFault
from jepsen.systems.system import System

FAULTS: Final[dict[str, type[Fault]]] = {
    "kill": Kill,
    "pause": PauseFault,
    "pause-kill": PauseKillFault,
    "partition-kill": PartitionKill,
    "freeze": Freeze,
    "kill-clients": ClientKill,
    "pause-clients": ClientPause,
    "restart": RestartFault,
    "transfer": TransferFault,
    "reassign": Reassign,
    "replace": Replace,
    "partition": PartitionFault,
    "flapping": Flapping,
    "swizzle": Swizzle,
    "slow": Slow,
    "loss": Loss,
    "reorder": Reorder,
    "clock": ClockFault,
    "disk-full": DiskFullFault,
    "disk-error": DiskErrorFault,
    "disk-slow": DiskSlowFault,
    "power": PowerFault,
    "rot": RotFault,
    "truncated": Truncated,
    "command": Command,
}


def kind_of(name: str) -> type[Fault]:
    """Return the class of a fault, given its name with or without a variant, like
    `partition:ring`."""
    return FAULTS[name.partition(":")[0]]


def is_between_nodes(name: str) -> bool:
    """Return whether the named fault is meant to disturb links between nodes."""
    return kind_of(name).effect not in (None, "reorder") and name.partition(":")[2] != "clients"


def prepare(name: str, system: System) -> str:
    """Prepare a system for the named fault. Return why the fault is impossible, or "" if it is
    possible.

    The name's variant matters: a single node cannot be partitioned from peers, but
    `partition:clients` can still cut it off from its clients.
    """
    kind = kind_of(name)
    if issubclass(kind, PartitionFault) and name.partition(":")[2] in OF_CLIENTS:
        return system.links.lacks().get(kind.effect, "")
    return kind.prepare(system)


def new_fault(
    name: str, random: Random, faults: Mapping[str, type[Fault]] = MappingProxyType(FAULTS)
) -> Fault:
    """Create the fault with this name, such as `kill` or `partition:ring`.

    If the name selects a variant after a colon, the fault targets the cluster's leader where
    possible. Raise ValueError if the fault or the variant does not exist.
    """
    kind, _, variant = name.partition(":")
    if kind not in faults:
        raise ValueError(f"{kind!r} is not one of {', '.join(faults)}")
    if variant and variant not in faults[kind].variants:
        raise ValueError(f"{kind}:{variant} is not one of {', '.join(faults[kind].variants)}")
    return faults[kind](random, variant)
