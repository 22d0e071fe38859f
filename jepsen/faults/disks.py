"""Full, slow and failing disks, power loss, and damaged files."""

import time
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any, ClassVar, Final

from jepsen.disks import damage
from jepsen.disks.fault_flags import ERROR, FULL, SLOW
from jepsen.disks.volumes import Volumes
from jepsen.faults.evidence import Evidence, named, on_nodes, states
from jepsen.faults.processes import NodeFault, kill
from jepsen.faults.schedule import Fault
from jepsen.systems.system import System

SLOW_MAX: Final = 50
"""A slow disk delays each sync by at most this many hundredths of a second."""
STALL_S: Final = 0.3
"""Before a power loss, a node's syncs are slowed in two steps, first slightly and then to a second
each. Each step lasts this many seconds, so the last syncs are still unfinished when the power
fails."""


class DiskFullFault(NodeFault):
    """The disk is full: files can be overwritten, but cannot grow."""

    flag: ClassVar[int] = FULL
    met: ClassVar[str] = "a full disk"

    @classmethod
    def prepare(cls, system: System) -> str:
        return system.disks.prepare()

    def inject(self, system: System, nodes: list[int]) -> None:
        for node in nodes:
            system.disks[node].set(self.flag, self.strength())

    def strength(self) -> int:
        return 1

    def observe(self, system: System) -> None:
        hit = [node for node in self._nodes if system.disks[node].was_met(self.flag)]
        self._evidence = on_nodes(hit, f"{{}} met {self.met}", f"no node met {self.met}")

    def end(self, system: System) -> None:
        system.disks.heal()


class DiskErrorFault(DiskFullFault):
    """The next sync fails. The node must stop, because its data on disk is unknown."""

    flag, met = ERROR, "a failed sync"


class DiskSlowFault(DiskFullFault):
    """Each sync takes up to half a second longer, and so does each read of older records."""

    flag, met = SLOW, "a slow sync"

    def strength(self) -> int:
        return self.random.randint(1, SLOW_MAX)


class PowerFault(DiskFullFault):
    """Nodes lose power, and with it some or, every other time, all of their unsynced data.

    Syncs are slowed before the power loss, and the last ones do not finish, so there is a lot of
    unsynced data. A system on volumes always loses all of it, and its syncs are not slowed.
    """

    @classmethod
    def prepare(cls, system: System) -> str:
        volumes = system.disks.volumes
        return system.disks.prepare() if volumes is None else volumes.prepare()

    def allowed(self, system: System, nodes: list[int]) -> list[int]:
        return [node for node in nodes if node != system.disks.rotten]

    def inject(self, system: System, nodes: list[int]) -> None:
        if system.disks.volumes is None:
            self._revert_pages(system, nodes)
        else:
            self._evidence = _cut_volumes(system, system.disks.volumes, nodes)

    def _revert_pages(self, system: System, nodes: list[int]) -> None:
        for hundredths in (1, 100):  # quorate moves slow syncs to a thread
            for node in nodes:
                system.disks[node].set(SLOW, hundredths)
            time.sleep(STALL_S)
        self._evidence = kill(system, nodes)
        everything = self.random.random() < 0.5
        disks = [system.disks[node] for node in nodes]
        pages = sum(disk.lose_power(self.random, everything=everything) for disk in disks)
        if not nodes:
            self._evidence = Evidence(False, "the node whose files may be damaged keeps its power")
        elif pages:
            self._evidence = Evidence(True, f"unsynced pages at the power loss: {pages}")

    def observe(self, system: System) -> None:
        """Do nothing: whether the power loss had an effect was already recorded when it was
        injected."""

    def halted(self) -> Collection[int]:
        return self._nodes


def _cut_volumes(system: System, volumes: Volumes, nodes: list[int]) -> Evidence:
    """Kill the nodes, and then drop their unsynced data, so that none sees its disk fail."""
    for node in nodes:  # Otherwise a node could sync because it has lost another one.
        system.pause(node)
    killed = kill(system, nodes)
    files = volumes.lose_power(nodes)
    if files is None:
        return Evidence(False, f"{named(nodes)} wrote nothing to the data directory")
    if files:
        return Evidence(True, f"files that vanished or shrank at the power loss: {files}")
    return killed


class RotFault(Fault):
    """A bit of a file flips while its node is down.

    Only one node of a run is affected: it may lose its replicas, so the others must stay intact.
    """

    @classmethod
    def prepare(cls, system: System) -> str:
        return system.disks.prepare_damage()

    def begin(self, system: System) -> Any:
        node = system.disks.rotten
        assert node is not None
        system.kill(node)
        if states(system, [node])[node] not in ("down", None):
            self._evidence = Evidence(False, f"processes of node {node} were still there")
            return [node, damage.NO_FILES]
        place = self.damage(system.disks.data_directory(node))
        if place == damage.NO_FILES:
            self._evidence = Evidence(False, f"node {node} has no files")
        else:
            system.disks.damaged = node
            self._evidence = Evidence(True, f"a file of node {node} has changed")
        return [node, place]

    def moved(self, targets: Any, successors: Mapping[int, int]) -> Any:
        return [successors[targets[0]]]

    def repeat(self, system: System, targets: Any) -> Any:
        if system.disks.damaged is None:  # Later damage stays with the same node.
            system.disks.rotten = targets[0]
        return self.begin(system)

    def damage(self, directory: Path) -> str:
        return damage.rot(directory, self.random)


class Truncated(RotFault):
    """A file loses its end while its node is down. As with `RotFault`, only one node is ever
    affected."""

    def damage(self, directory: Path) -> str:
        return damage.truncate(directory, self.random)
