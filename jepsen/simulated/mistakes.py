"""Faults in which an operator mishandles or loses a broker's data directory, and then repairs it.

Raft is only safe while replicas remember their votes and the entries that they have acknowledged.
So these faults wipe a directory, or put an older copy in its place, only at a moment when no Raft
group depends on it. If no such moment comes, the fault does nothing.

A run has at most one of these faults. It also needs the simulated operators (`operator`), who
restore the broker's replicas afterwards.
"""

import errno
import os
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from typing import Any, ClassVar, Final

from jepsen.faults.evidence import Evidence
from jepsen.faults.schedule import Fault
from jepsen.simulated.system import FaultedBrokers, try_start
from metadata.cluster.decisions.balance import has_majority
from partitions.broker.replicas.directories import partition_directories
from partitions.clients.kafka import ClientError
from partitions.testing.broker import SimBroker
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import Violation
from partitions.testing.network import US
from raftlog.core import Node
from raftlog.disk.properties import Properties, read_properties, write_properties
from raftlog.errors import RaftError
from raftlog.types import ReplicaId

COPY: Final = "clone:copy"
"""The fault that starts a second broker process from a copy of a data directory. Two processes with
one identity could vote twice, so the fault may only hit a broker that the test keeps free of
replicas and out of the metadata quorum."""
LOSSES: Final = ("lost-disk", "old-copy", "clone:twin", COPY)
"""Faults that end with a data directory being wiped or discarded, so that its replicas are lost."""
NAMES: Final = ("file-modes", *LOSSES)
LOOK_US: Final = 100_000
CHANCE_US: Final = 5 * US
"""Before a fault destroys a broker's data directory, it waits up to this long until every Raft
group has a majority without that directory. If the time runs out, the fault does nothing."""
CURE_US: Final = 40 * US
"""To repair a fault, a broker's data directory may have to be discarded. The repair waits up to
this long until every Raft group has a majority without that directory; otherwise the run fails."""
DENIED: Final = os.strerror(errno.EACCES)


async def until(cluster: SimCluster, condition: Callable[[], object], limit_us: int) -> bool:
    """Wait for a condition; False if the time has run out."""
    due_us = cluster.reactor.now_us() + limit_us
    while not condition():
        if cluster.reactor.now_us() >= due_us:
            return False
        await cluster.sleep(LOOK_US)
    return True


@asynccontextmanager
async def kept_down(cluster: SimCluster, broker: SimBroker) -> AsyncIterator[None]:
    """Reserve a broker's machine, so that nobody else starts it during the `with` block, and start
    the broker afterwards.

    If somebody else has reserved the machine, wait for them first.
    """
    while broker.kept_down:
        await cluster.sleep(LOOK_US)
    broker.kept_down = True
    try:
        yield
    except ClientError:  # the work has failed, but the simulation goes on
        _release(broker)
        raise
    _release(broker)


def _release(broker: SimBroker) -> None:
    broker.kept_down = False
    if not broker.running:
        try_start(broker)


def _kill(broker: SimBroker) -> None:
    if broker.running:
        broker.kill()


def _nodes_of_others(cluster: SimCluster, node: int) -> Iterator[tuple[int, Node]]:
    for broker in cluster.running():
        if broker.node != node:
            yield from ((group.id, group.node) for group in broker.broker.engine.groups.values())


def is_dispensable(cluster: SimCluster, replica: ReplicaId) -> bool:
    """Return whether a broker's data directory, identified by `replica`, can be destroyed now
    without costing any Raft group its majority.

    That must hold for every Raft configuration and replica assignment that another broker knows,
    and all other brokers must be running. The directory's own broker must be fenced, or new
    partitions could still be placed on it.
    """
    others = [broker for broker in cluster.brokers.values() if broker.node != replica.node]
    if not all(broker.running for broker in others):
        return False
    sets: list[tuple[ReplicaId, ...]] = []
    for _, node in _nodes_of_others(cluster, replica.node):
        for configuration in (node.configuration, node.configuration_at(node.commit)):
            sets += [configuration.voters, configuration.outgoing]
    for broker in others:
        image = broker.broker.metadata.image
        if any(each.replica == replica for each in image.unfenced()):
            return False
        for topic in image.topics.values():
            sets += [each for p in topic.partitions for each in (p.replicas, p.former)]
    return all(has_majority(each, {*each} - {replica}) for each in sets if replica in each)


class Mistake(Fault):
    """The base of faults that play an operator's mistake and its repair on one broker. The repair
    may outlast the fault's scheduled time."""

    def begin(self, system: Any) -> list[int]:
        brokers: FaultedBrokers = system
        self._cluster, self._until_us = brokers.cluster, brokers.until_us
        self._broker = brokers.cluster.brokers[brokers.nodes[0]]
        self._lasts_us = self._until_us - self._cluster.reactor.now_us()
        self._evidence = Evidence(False, "there was no moment at which it was safe")
        brokers.meanwhile(self.run())
        return [self._broker.node]

    async def run(self) -> None:
        """Mishandle a broker's data directory as an administrator might, and then repair the
        damage. Subclasses implement this."""
        raise NotImplementedError

    async def _drops(self, broker: SimBroker, limit_us: int) -> bool:
        """Kill a broker, and wait until every Raft group has a majority without its data directory.
        Return False if that takes longer than `limit_us`."""
        _kill(broker)
        return await until(
            self._cluster, lambda: is_dispensable(self._cluster, broker.replica), limit_us
        )

    async def _drop(self, broker: SimBroker) -> None:
        """Kill a broker, and wait until every Raft group has a majority without its data directory.
        Raise Violation if that never happens.

        Between attempts the broker is started again for a while, so that the groups which still
        need it can make progress.
        """
        for _ in range(CURE_US // CHANCE_US):
            if await self._drops(broker, CHANCE_US):
                return
            if not broker.has_given_up:
                broker.start()
            await self._cluster.sleep(2 * US)
        raise Violation(
            "unsettled",
            f"the data directory of broker {broker.node} cannot be given up: some Raft group "
            "still has no majority without it",
        )

    def _format(self, broker: SimBroker) -> None:
        """Give the broker an empty disk, and format it as `quorate storage format --directory-id
        new` does."""
        before = read_properties(self._broker.disk)
        broker.lose_disk()
        formatting, directory = self.random.randbytes(16), broker.replica.directory
        fresh = Properties(before.cluster_id, broker.node, directory, before.voters)
        write_properties(broker.disk, fresh._replace(formatting=formatting))


class LostDisk(Mistake):
    """A broker returns with an empty disk."""

    async def run(self) -> None:
        async with kept_down(self._cluster, self._broker):
            if await self._drops(self._broker, CHANCE_US):
                self._format(self._broker)
                self._evidence = Evidence(True, "it got a new directory")


class FileModes(Mistake):
    """Starts a broker once with files or folders that it has no permission to open.

    It may refuse to start, or exit with a message about the permissions. After they are repaired it
    is restarted, and must have all its replicas.
    """

    async def run(self) -> None:
        cluster, broker, endings = self._cluster, self._broker, self._cluster.world.endings
        async with kept_down(cluster, broker):
            _kill(broker)
            paths = self._choose()
            broker.disk.forbidden.update(paths)
            try:
                broker.start()
            except (OSError, RaftError) as error:
                # A disk error of another fault rightly ends this start, as it does any other.
                is_expected = DENIED in str(error) or os.strerror(errno.EIO) in str(error)
                if not is_expected and not broker.has_given_up:
                    raise
                _kill(broker)
            await cluster.sleep(self._lasts_us)
            offline = len(broker.broker.manager.offline) if broker.running else 0
            seen = f"{offline} replicas were offline" if broker.running else "it did not run"
            self._evidence = Evidence(bool(offline) or not broker.running, f"{paths}: {seen}")
            endings[:] = [each for each in endings if DENIED not in each[1]]
            _kill(broker)
            broker.disk.forbidden.clear()

    def _choose(self) -> list[str]:
        disk, random = self._broker.disk, self.random
        folders = [f"partitions/{name}" for name in partition_directories(disk)]
        files = [f"{folder}/{name}" for folder in folders for name in disk.listdir(folder)]
        among = random.choice((folders, files, files, disk.listdir(""))) or ["partitions"]
        return sorted(random.sample(among, random.randint(1, max(1, len(among) // 3))))


class StaleDirectory(Mistake):
    """Restarts a broker on an outdated snapshot of its volume, and later repairs that by giving it
    a new, empty data directory.

    The snapshot has forgotten votes and acknowledged entries, which could break Raft's safety. So
    it is only started once, in each Raft group, the other voters have all entries that the broker
    has acknowledged, and follow a leader whose term is at least that of the broker's last vote.
    """

    async def run(self) -> None:
        cluster, broker = self._cluster, self._broker
        if not await until(cluster, lambda: broker.is_mounted, CHANCE_US):
            return
        copy = broker.disk.copy(self.random)
        await cluster.sleep(self._lasts_us)
        async with kept_down(cluster, broker):
            if not broker.running:
                broker.start()
            groups = broker.broker.engine.groups.values()
            promised = {group.id: (group.node.term, group.node.last_index) for group in groups}
            if not await self._drops(broker, CHANCE_US):
                return
            if not await until(cluster, lambda: self._is_superseded(promised), CHANCE_US):
                return
            broker.find_disk(copy, is_copy=True)
            broker.start()
            await cluster.sleep(self._lasts_us)
            outcome = "was refused" if broker.has_given_up else "ran"
            age_s = self._lasts_us / US
            self._evidence = Evidence(True, f"it {outcome} on a copy that was {age_s:.1f} s old")
            await self._drop(broker)
            self._format(broker)

    def _is_superseded(self, promised: dict[int, tuple[int, int]]) -> bool:
        me = self._broker.replica
        for group, node in _nodes_of_others(self._cluster, me.node):
            voters = (*node.configuration.voters, *node.configuration.outgoing)
            if group in promised and me in voters and node.me in voters:
                term, index = promised[group]
                needed = index if node.term == term else node.commit
                has_leader = node.confirmed and node.leader not in (None, me)
                if not has_leader or node.term < term or node.stable < needed:
                    return False
        return is_dispensable(self._cluster, me)


class Clone(Mistake):
    """Starts a second machine with a broker's settings and node id, while the original keeps
    running.

    - In the variant `twin`, the second machine has a newly formatted data directory, and is
      discarded at the end.
    - In the variant `copy`, it has a snapshot of the original's volume, so two processes claim the
      same directory id. This is only done to a broker that is a voter in no Raft group. At the end
      the original gets a new, empty directory.
    """

    variants: ClassVar = ("twin", "copy")

    async def run(self) -> None:
        cluster, broker = self._cluster, self._broker
        clone = broker.clone(cluster.new_address())
        if self.variant == "twin":
            self._format(clone)
        elif await until(cluster, lambda: broker.is_mounted and self._votes_nowhere(), CHANCE_US):
            clone.find_disk(broker.disk.copy(self.random), is_copy=True)
            # A peer that restarts may meet the clone first, and then the original is the one to go.
            broker.is_copy = True
        else:
            return
        clone.start()
        mesh = clone.mesh
        met = await until(cluster, lambda: mesh.refused or mesh.connected(), self._lasts_us)
        self._evidence = Evidence(met, f"the clone has {'' if met else 'not '}reached a broker")
        await cluster.sleep(max(0, self._until_us - cluster.reactor.now_us()))
        if self.variant == "twin":
            await self._drop(clone)
            return
        _kill(clone)
        async with kept_down(cluster, broker):
            await self._drop(broker)
            self._format(broker)

    def _votes_nowhere(self) -> bool:
        me = self._broker.replica
        return not any(
            me in (*node.configuration.voters, *node.configuration.outgoing)
            for _, node in _nodes_of_others(self._cluster, me.node)
        )


MISTAKES: Final[dict[str, type[Fault]]] = {
    "lost-disk": LostDisk,
    "file-modes": FileModes,
    "old-copy": StaleDirectory,
    "clone": Clone,
}
