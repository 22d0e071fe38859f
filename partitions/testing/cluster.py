"""A simulated cluster of brokers in one thread: virtual time, disks and network, with fault
injection."""

from collections.abc import Coroutine, Iterable
from contextlib import suppress
from copy import copy
from itertools import count
from random import Random
from typing import Any

from partitions.broker.replicas.replica import PartitionReplica
from partitions.testing.broker import SimBroker
from partitions.testing.client import SimClient
from partitions.testing.network import SimNetwork, address_of
from partitions.testing.tasks import Promise, sleep, spawn
from partitions.testing.transactions import TransactionalProducer
from partitions.testing.world import SimWorld

LIMIT_US = 120_000_000
CLIENT_ADDRESS_FIRST = 101


class Stuck(Exception):
    """The expected event did not happen within its limit of virtual time."""


class SimCluster:
    """A cluster of real brokers on virtual time, numbered from 1 to `nodes`. They are formatted,
    but not started.

    `voters` form the metadata quorum; by default all brokers do.
    """

    def __init__(
        self,
        seed: int,
        nodes: int = 3,
        *,
        voters: tuple[int, ...] = (),
        settings: dict[str, str] | None = None,
        whole_trace: bool = True,
    ) -> None:
        """Create and format the brokers. `settings` override `broker.SETTINGS`."""
        self.seed = seed
        self.world = SimWorld(seed, whole_trace=whole_trace)
        self.reactor = self.world.reactor
        self.trace = self.world.trace
        self.brokers = {node: SimBroker(self.world, node, settings) for node in range(1, nodes + 1)}
        self.bootstrap = [address_of(node) for node in self.brokers]
        self.damaged: set[tuple[int, str, int]] = set()
        """The (node, topic, partition) of each replica that `damage` has corrupted."""
        self._addresses = count(CLIENT_ADDRESS_FIRST)
        for broker in self.brokers.values():
            broker.format([self.brokers[node] for node in voters or self.brokers])

    def neighbour(self, nodes: Iterable[int], settings: dict[str, str]) -> SimCluster:
        """Another cluster on the same clock and network, with other node ids."""
        other = copy(self)
        other.world = self.world.for_another_cluster()
        other.brokers = {node: SimBroker(other.world, node, settings) for node in nodes}
        other.bootstrap = [address_of(node) for node in other.brokers]
        for broker in other.brokers.values():
            broker.format(list(other.brokers.values()))
        return other

    def start(self) -> None:
        """Start every broker that is not running, unless it is marked as `kept_down`."""
        for broker in self.brokers.values():
            if not broker.running and not broker.kept_down:
                broker.start()

    def network(self) -> SimNetwork:
        """The network for a new `partitions.clients.kafka.Client`, with its own address."""
        return SimNetwork(self.world, self.new_address(), sends_at_once=True)

    def client(self) -> SimClient:
        """A new client with its own address."""
        return SimClient(self.network(), list(self.brokers))

    def transactional_producer(
        self, transactional_id: str, version: int = 2, timeout_ms: int = 60_000
    ) -> TransactionalProducer:
        """Return a new transactional producer that uses transaction protocol `version` 1 or 2."""
        nodes = list(self.brokers)
        return TransactionalProducer(self.network(), nodes, transactional_id, version, timeout_ms)

    def new_address(self) -> int:
        """A new network address for a client."""
        return next(self._addresses)

    # --- running

    def spawn[T](self, work: Coroutine[Any, Any, T]) -> Promise[T]:
        """Run a coroutine in the background; its exceptions are raised by `run`."""
        return spawn(self.reactor, work)

    def run[T](self, work: Coroutine[Any, Any, T], *, limit_us: int = LIMIT_US) -> T:
        """Run the simulation until `work` is done. Raises Stuck after `limit_us`."""
        result = self.spawn(work)
        if not self.reactor.run_until(
            lambda: result.done, limit_us=self.reactor.now_us() + limit_us
        ):
            raise Stuck(f"the coroutine is not done after {limit_us / 1e6:g} s of virtual time")
        for broker in self.running():
            broker.check_replica_states()
        return result.value

    def sleep(self, delay_us: int) -> Promise[None]:
        """Return a promise that is resolved after `delay_us` of virtual time, for a coroutine to
        await."""
        return sleep(self.reactor, delay_us)

    # --- inspection

    def running(self) -> list[SimBroker]:
        """Return the brokers that are running, in the order of their node ids."""
        return [broker for broker in self.brokers.values() if broker.running]

    def replicas(self, topic: str, partition: int) -> dict[int, PartitionReplica]:
        """A partition's replicas on the running brokers, by node."""
        found = {}
        for broker in self.running():
            known = broker.broker.metadata.image.topic(topic)
            if known is not None:
                replica = broker.broker.manager.replica(known.topic_id, partition)
                if replica is not None:
                    found[broker.node] = replica
        return found

    def offline(self, topic: str, partition: int) -> set[int]:
        """The running brokers whose replica of a partition is offline."""
        return {
            broker.node
            for broker in self.running()
            for found in broker.broker.manager.offline.values()
            if (found.topic, found.partition) == (topic, partition)
        }

    def leader(self, topic: str, partition: int) -> SimBroker | None:
        """The leader of a partition; if two brokers claim it, the one with the higher epoch."""
        leading = [
            (replica.leader_epoch, node)
            for node, replica in self.replicas(topic, partition).items()
            if replica.is_leader
        ]
        return self.brokers[max(leading)[1]] if leading else None

    def controller(self) -> SimBroker | None:
        """The leader of the metadata quorum, as known to the brokers."""
        for broker in self.running():
            if broker.broker.control.access.node() == broker.node:
                return broker
        return None

    async def all_alive(self) -> None:
        """Wait until the cluster metadata on every running broker lists all brokers as unfenced."""
        while any(
            len(broker.broker.metadata.image.unfenced()) < len(self.brokers)
            for broker in self.running()
        ):
            await self.sleep(10_000)

    # --- faults

    def damage(self, node: int, topic: str, partition: int, random: Random) -> bool:
        """Flip a bit in one of a replica's segment files (`.log`) or in a segment's Raft metadata
        file (`.raft`). Return False if there is no accessible file with data."""
        disk = self.brokers[node].disk
        sizes = {}
        with suppress(NotADirectoryError, PermissionError):
            for name in disk.listdir("partitions"):
                if name.endswith(f"-{topic}-{partition}"):
                    paths = [
                        f"partitions/{name}/{file}" for file in disk.listdir(f"partitions/{name}")
                    ]
                    sizes = {
                        path: disk.size(path) for path in paths if path.endswith((".log", ".raft"))
                    }
        path = random.choice([path for path, size in sizes.items() if size] or [""])
        if not path:
            return False
        position = random.randrange(sizes[path])
        self.world.note(node, "damage", path, position)
        disk.flip_bit(path, position, random.randrange(8))
        self.damaged.add((node, topic, partition))
        return True

    def cut_off(self, node: int) -> None:
        """Partition `node` from the other brokers; clients still reach it."""
        self.world.note(-1, "cut", node)
        self.world.network.isolate(node, list(self.brokers))

    def cut_one_way(self, source: int, target: int) -> None:
        """Drop everything from `source` to `target`; the other direction works."""
        self.world.note(-1, "cut-one-way", source, target)
        self.world.network.cut(source, target)

    def cut_link(self, one: int, other: int) -> None:
        """Cut the link between two brokers."""
        self.cut_one_way(one, other)
        self.cut_one_way(other, one)

    def move_away(self, client: SimNetwork, round_trip_s: float) -> None:
        """Give the links between a client and all brokers this round trip."""
        one_way_us = round(round_trip_s * 500_000)
        for node in self.brokers:
            for ends in (client.address, node), (node, client.address):
                self.world.network.degrade(*ends, delay_min_us=one_way_us, delay_max_us=one_way_us)

    def heal(self) -> None:
        """Restore every link."""
        self.world.note(-1, "heal")
        self.world.network.heal()
