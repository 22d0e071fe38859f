"""Full, slow and failing disks, power loss, and damaged files."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any, Final

from jepsen.disks.disk import Disk
from jepsen.disks.fault_flags import ERROR, FULL, SLOW
from jepsen.faults.processes import Kill
from jepsen.faults.schedule import Fault
from jepsen.systems.system import System

SLOW_MAX: Final = 50
"""In hundredths of a second."""
STALL_S: Final = 0.3
"""Shorter than the longest sync."""


class DiskFull(Kill):
    """The disk is full: files can be overwritten, but cannot grow."""

    @classmethod
    def prepare(cls, system: System) -> str:
        return system.disks.prepare()

    def action(self, system: System) -> Callable[[int], None]:
        return lambda node: self.disturb(system.disks[node])

    def disturb(self, disk: Disk) -> None:
        disk.set(FULL, 1)

    def end(self, system: System) -> None:
        system.disks.heal()


class DiskError(DiskFull):
    """The next sync fails. The node must stop, because its data on disk is unknown."""

    def disturb(self, disk: Disk) -> None:
        disk.set(ERROR, 1)


class DiskSlow(DiskFull):
    """Each sync takes up to half a second longer."""

    def disturb(self, disk: Disk) -> None:
        disk.set(SLOW, self.random.randint(1, SLOW_MAX))


class Power(DiskFull):
    """Nodes lose power, and with it some or, every other time, all of their unsynced data.

    Syncs are slowed before the power loss, and the last ones do not finish, so there is a lot of
    unsynced data.
    """

    def begin(self, system: System) -> list[int]:
        nodes = [node for node in self.choose(system) if node != system.disks.rotten]
        for hundredths in (1, 100):  # quorate moves slow syncs to a thread
            for node in nodes:
                system.disks[node].set(SLOW, hundredths)
            time.sleep(STALL_S)
        for node in nodes:
            system.kill(node)
        everything = self.random.random() < 0.5
        for node in nodes:
            system.disks[node].lose_power(self.random, everything=everything)
        return nodes


class Rot(Fault):
    """A bit of a file flips while its node is down.

    Only one node of a run is affected: it may lose its replicas, so the others must stay intact.
    """

    @classmethod
    def prepare(cls, system: System) -> str:
        return system.disks.prepare(rot=True)

    def begin(self, system: System) -> Any:
        node = system.disks.rotten
        assert node is not None
        system.kill(node)
        return [node, self.damage(system.disks[node])]

    def damage(self, disk: Disk) -> str:
        return disk.rot(self.random)


class Truncated(Rot):
    """The end of a file is missing, on the same conditions."""

    def damage(self, disk: Disk) -> str:
        return disk.truncate(self.random)
