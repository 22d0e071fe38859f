"""Faults that disturb a broker's start: it is interrupted, lacks a disk, has to bring back
offline replicas, or is not found by its peers.

None of these may cost a record or a replica.
"""

from random import Random
from typing import Any, Final

from jepsen.faults.evidence import Evidence
from jepsen.faults.schedule import Fault
from jepsen.simulated.mistakes import Mistake, kept_down
from jepsen.simulated.system import stop_or_kill
from raftlog.errors import CorruptLog, DiskFailed
from raftlog.testing.disk import PowerCut
from raftlog.testing.disk_nodes import Inode, SimDirectory

CALLS_MAX: Final = 300
"""A fault that interrupts a broker's startup does so within this many writes, syncs or other calls
that change the disk, because a startup seldom makes more."""
STARTS_MAX: Final = 5
NEW_ADDRESS: Final = "new-address"
STALE_US_MAX: Final = 4_000_000
LOOK_US: Final = 300
"""A fault polls for offline replicas at this interval, which is about as long as a sync takes."""


def any_call(random: Random, most: int) -> int:
    """Return a random n from 1 to `most`, so that a test can kill some work at its nth disk call or
    request. The work's length is unknown, so each order of magnitude is equally likely."""
    return round(float(most ** random.random()))


class StartCrash(Mistake):
    """Kills a broker, or cuts its power, in the middle of several startups in a row."""

    async def run(self) -> None:
        async with kept_down(self._cluster, self._broker):
            self._end()
            await self._cluster.sleep(self._lasts_us)
            count = self._interrupt_starts()
            self._evidence = Evidence(count > 0, f"starts that were interrupted: {count}")

    def _end(self) -> None:
        if self._broker.running:
            self.random.choice((self._broker.kill, self._broker.crash))()

    def _interrupt_starts(self) -> int:
        broker, count = self._broker, 0
        if broker.has_given_up:
            return 0
        for _ in range(self.random.randint(1, STARTS_MAX)):
            broker.disk.cut_at_call = broker.disk.calls + any_call(self.random, CALLS_MAX)
            try:
                broker.start()
            except PowerCut:
                count += 1
            except DiskFailed, OSError:
                pass  # Another fault has the disk. The last start of the run has to succeed.
            self._end()
        return count


class LateMount(StartCrash):
    """Starts a broker before the volume with its partitions or its write-ahead log is mounted."""

    async def run(self) -> None:
        cluster, broker = self._cluster, self._broker
        async with kept_down(cluster, broker):
            self._end()
            root, name = broker.disk.root, self.random.choice(["partitions"] * 4 + ["wal"])
            if name not in root.durable:
                return
            mounted = root.entries[name]
            is_link = self.random.random() < 0.5  # A link to a missing disk fails like a file.
            stand_in = Inode(broker.disk.page_bytes) if is_link else SimDirectory()
            root.entries[name] = root.durable[name] = stand_in
            broker.is_mounted = False
            try:
                broker.start()
            except (CorruptLog, DiskFailed, OSError) as error:
                cluster.world.note(broker.node, "refused", str(error))
                broker.kill()
            seen = "ran" if broker.running else "refused to start"
            self._evidence = Evidence(True, f"it {seen} without {name}/")
            await cluster.sleep(self._lasts_us)
            self._end()
            root.entries[name] = root.durable[name] = mounted
            broker.is_mounted = True


class FolderModes(StartCrash):
    """Makes some partition folders inaccessible while a broker runs, as a wrong file owner would.
    The broker must keep running with those replicas offline.

    Then the permissions are repaired and the broker is restarted, with crashes during its starts.
    The replicas must come back online.
    """

    async def run(self) -> None:
        cluster, broker, random = self._cluster, self._broker, self.random
        async with kept_down(cluster, broker):
            if not broker.running:
                return
            manager = broker.broker.manager
            paths = [each.log.path for each in manager.replicas.values() if random.random() < 0.6]
            broker.disk.forbidden.update(paths)
            ends_at_once = random.random() < 0.5
            while cluster.reactor.now_us() < self._until_us:
                await cluster.sleep(LOOK_US)
                if ends_at_once and manager.offline:
                    break
            count = len(manager.offline)
            self._evidence = Evidence(count > 0, f"replicas that went offline: {count}")
            self._end()
            broker.disk.forbidden.clear()
            self._interrupt_starts()


class NewAddress(StartCrash):
    """Restarts a broker, which some of its peers then cannot reach for a while, as when DNS still
    gives out the former address of a pod."""

    def begin(self, system: Any) -> Any:
        self._links = system.links
        return super().begin(system)

    async def run(self) -> None:
        cluster, broker, random = self._cluster, self._broker, self.random
        peers = [node for node in cluster.brokers if node != broker.node]
        misled = sorted(random.sample(peers, random.randrange(1, len(peers))))
        links = [link for peer in misled for link in ((broker.node, peer), (peer, broker.node))]
        async with kept_down(cluster, broker):
            if broker.running and random.random() < 0.7:
                await stop_or_kill(broker)
            self._end()
            self._links.disturb("cut", links, self)
        await cluster.sleep(random.randrange(STALE_US_MAX))
        self._links.disturb("cut", (), self)
        self._evidence = Evidence(broker.running, f"peers that could not reach it: {misled}")


FAULTS: Final[dict[str, type[Fault]]] = {
    "start-crash": StartCrash,
    "late-mount": LateMount,
    "folder-modes": FolderModes,
    NEW_ADDRESS: NewAddress,
}
