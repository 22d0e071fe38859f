"""Tests that, with automatic balancing and no operator, a cluster regains its full replication
factor after faults.

Of five brokers, one is lost permanently, one gets a full disk, and one gets a corrupted replica, in
random order and while clients write.
"""

from collections.abc import Callable
from random import Random
from typing import Final

from jepsen.simulated.findings import Findings
from jepsen.simulated.mistakes import until
from jepsen.simulated.swarm.commands import newest_image
from metadata.cluster.image import Partition
from partitions.clients.kafka import ClientError
from partitions.protocol.records import Record, build_batch
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import Violation, check_copies, settle
from partitions.testing.network import US

BROKERS: Final = 5
TOPIC: Final = "healing"
PARTITIONS: Final = 5
REPLICAS: Final = 3
SETTINGS: Final = {
    "auto.replica.rebalance.enable": "true",
    "auto.replica.rebalance.broker.failure.threshold.ms": "2000",
    "log.scrub.interval.ms": "1000",
}
QUIET_US: Final = 3 * US
HEAL_US: Final = 90 * US


class Healing:
    """Tests that automatic balancing restores full redundancy after a lost broker, a full disk and
    a corrupted replica.

    The test has a cluster of its own, because the other checks of a run need all brokers back.
    """

    def __init__(self, seed: int, random: Random, settings: dict[str, str]) -> None:
        self._random = random
        self._cluster = SimCluster(
            seed, BROKERS, voters=(1, 2, 3), settings=settings | SETTINGS, whole_trace=False
        )
        self._lost, self._full, self._rotten = random.sample(sorted(self._cluster.brokers), 3)
        self._acknowledged: dict[tuple[int, int], bytes] = {}
        self._is_writing = True

    def run(self, findings: Findings) -> None:
        """Raise Violation unless the cluster heals, keeps all acknowledged records, and moves no
        replicas while it is healthy."""
        self._cluster.start()
        self._cluster.run(self._story(), limit_us=4 * HEAL_US)
        findings.checked["healings"] += 1

    async def _story(self) -> None:
        cluster = self._cluster
        await cluster.all_alive()
        await cluster.client().create_topic(TOPIC, PARTITIONS, REPLICAS, {"segment.bytes": "1024"})
        writers = [cluster.spawn(self._write(number)) for number in range(PARTITIONS)]
        await self._require_rest()
        for fault in self._random.sample([self._lose, self._fill, self._rot], 3):
            await fault()
            await cluster.sleep(self._random.randrange(2 * US))
        await self._require(self._is_healed)
        self._is_writing = False
        for writer in writers:
            await writer
        await settle(cluster, TOPIC, PARTITIONS)
        await self._require_rest()
        check_copies(cluster, TOPIC, PARTITIONS)
        client = cluster.client()
        for (number, offset), value in self._acknowledged.items():
            found = await client.fetch(TOPIC, number, offset)
            if value not in bytes(found.records):
                raise Violation("lost", f"{TOPIC}-{number} lacks the record of offset {offset}")

    async def _write(self, number: int) -> None:
        client = self._cluster.client()
        while self._is_writing:
            value = self._random.randbytes(600)
            batch = build_batch([Record(value=value)], base_timestamp=client.network.wall_ms())
            try:
                offset = await client.produce(TOPIC, number, bytes(batch))
                self._acknowledged[number, offset] = value
            except ClientError as error:
                if not error.retriable:
                    raise
            await self._cluster.sleep(US // 2)

    def _partitions(self) -> tuple[Partition, ...]:
        topic = newest_image(self._cluster).topic(TOPIC)
        assert topic is not None
        return topic.partitions

    async def _require(self, condition: Callable[[], bool]) -> None:
        if not await until(self._cluster, condition, HEAL_US):
            stuck = [
                x for b in self._cluster.running() for x in b.broker.control.reconciler.stuck()
            ]
            nodes = [[replica.node for replica in each.replicas] for each in self._partitions()]
            faults = f"lost {self._lost}, full {self._full}, rotten {self._rotten}"
            raise Violation("unsettled", f"no healing ({faults}): {nodes} {stuck}")

    async def _require_rest(self) -> None:
        """Raise Violation if any partition's set of replicas changes within QUIET_US. Its preferred
        leader may change."""
        before = [set(each.replicas) for each in self._partitions()]

        def has_moved() -> bool:
            return before != [set(each.replicas) for each in self._partitions()]

        if await until(self._cluster, has_moved, QUIET_US):
            raise Violation(
                "growth-at-rest",
                "a healthy cluster moves replicas between brokers, although no fault requires it",
            )

    async def _lose(self) -> None:
        if (broker := self._cluster.brokers[self._lost]).running:
            await self._require(self._may_lose)
            broker.crash()

    def _may_lose(self) -> bool:
        """Return whether the broker that the test is going to crash permanently can be lost now,
        without costing any partition its majority.

        It cannot if, for example, a reassignment has put it in the same partition as the replica
        that the test has corrupted.
        """
        return not any(
            self._cluster.offline(TOPIC, number) or len(each.former or each.replicas) < REPLICAS
            for number, each in enumerate(self._partitions())
            if any(replica.node == self._lost for replica in each.replicas + each.former)
        )

    async def _fill(self) -> None:
        """Fill a disk so that its broker refuses clients' writes, even after its small replicas
        have moved away."""
        broker = self._cluster.brokers[self._full]
        free = broker.broker.manager.disk_space().minimum * 9 // 10
        broker.disk.capacity_bytes = broker.disk.root.used_bytes() + free

    def _may_rot(self) -> list[tuple[int, int]]:
        """Return the (node, partition) pairs of the replicas that the test may corrupt.

        Partitions with a replica on the broker that the test crashes permanently are left out,
        because a second failed replica would cost them their majority.
        """
        return [
            (replica.node, number)
            for number, each in enumerate(self._partitions())
            if all(replica.node != self._lost for replica in each.replicas + each.former)
            for replica in each.replicas
            if replica.node != self._full and replica not in each.adding
        ]

    async def _rot(self) -> None:
        cluster = self._cluster
        if not self._may_rot():  # The broker to lose is in every partition.
            await self._lose()
            await self._require(lambda: bool(self._may_rot()))
        self._rotten, number = self._random.choice(self._may_rot())
        victim = cluster.replicas(TOPIC, number)[self._rotten]
        group, path = victim.group_handle, victim.log.path
        disk = cluster.brokers[self._rotten].disk
        first = min(name for name in disk.listdir(path) if name.endswith(".log"))
        disk.flip_bit(f"{path}/{first}", self._random.randrange(100, 600), 0)
        # The replica may go offline and be replaced between two looks, so this asks the old one.
        await self._require(lambda: bool(group.offline))

    def _is_healed(self) -> bool:
        cluster, image = self._cluster, newest_image(self._cluster)
        healthy = cluster.brokers.keys() - {self._lost, self._full}
        has_votes = self._lost not in image.voters and len(image.voters) == REPLICAS
        return (has_votes and not image.wishes) and all(
            not each.former and cluster.replicas(TOPIC, number).keys() == healthy
            for number, each in enumerate(self._partitions())
        )
