"""Tests that replicas never silently diverge when a cluster is restored from disk snapshots, or
when a broker's machine is cloned.

Each of the two tests has a simulated cluster of its own, because it may end with brokers that
rightly refuse to run.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from random import Random
from typing import Final, NamedTuple

from jepsen.simulated.findings import Findings
from jepsen.simulated.mistakes import until
from jepsen.simulated.starts import any_call
from jepsen.simulated.swarm.old_groups import OldGroups
from partitions.broker.api.transactions import end_txn
from partitions.broker.assembly.rewound import START_AGAIN
from partitions.broker.recover import examine, restoring
from partitions.clients.kafka import ClientError
from partitions.protocol.records import Record, build_batch
from partitions.testing.broker import SimBroker
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import (
    SETTLE_US,
    Violation,
    check_copies,
    check_directories,
    fingerprint,
    settle,
)
from partitions.testing.network import US
from partitions.testing.reading import visible
from partitions.testing.transactions import TransactionalProducer
from raftlog.errors import CorruptLog
from raftlog.testing.disk import PowerCut, VirtualDisk

TOPIC: Final = "kept"
FORGOTTEN: Final = "forgotten"
"""A test that restores a cluster from disk snapshots creates this topic between two brokers'
snapshots, so that only some of the restored brokers know it."""
NEW: Final = "new"
"""A test that restores a cluster from disk snapshots creates this topic afterwards, on the restored
cluster."""
PARTITIONS: Final = 3
REPLICAS: Final = 3
SETTINGS: Final = {"log.retention.check.interval.ms": "500"}
EVENTS: Final = ("write", "restart", "topic", "trim", "commit metadata")
PROCEDURE: Final = "quorate cluster recover --restored-as"
CALLS_MAX: Final = 80
PATIENCE_US: Final = 4 * US
TRANSACTION_MS: Final = 60_000
LIMIT_US: Final = 600 * US

RecordId = tuple[str, int, int]
"""A record is identified by its topic, partition and offset."""


class _Story:
    """The base of the restore and clone tests: a cluster, and the acknowledged records that it must
    keep."""

    def __init__(self, cluster: SimCluster, random: Random) -> None:
        self.cluster, self._random = cluster, random
        self._promised: dict[RecordId, bytes] = {}

    async def _begin(self, configs: dict[str, str]) -> None:
        await self.cluster.all_alive()
        await self.cluster.client().create_topic(TOPIC, PARTITIONS, REPLICAS, configs)
        await self._write(TOPIC)

    async def _write(self, topic: str, *, is_promised: bool = True) -> None:
        """Write one record to each partition that accepts it. With `is_promised`, the cluster must
        keep the acknowledged ones."""
        for number in range(PARTITIONS):
            client, value = self.cluster.client(), self._random.randbytes(400)
            client.patience_us = PATIENCE_US
            batch = build_batch([Record(value=value)], base_timestamp=client.network.wall_ms())
            with suppress(ClientError):
                offset = await client.produce(topic, number, bytes(batch))
                if (
                    is_promised
                    and self._promised.setdefault((topic, number, offset), value) != value
                ):
                    raise Violation("lost", f"{topic}-{number} has used offset {offset} twice")

    async def _check_promises(self) -> None:
        """Raise Violation unless consumers get every acknowledged record that must have survived
        the test, at the offset with which it was acknowledged."""
        for topic, number in sorted({record_id[:2] for record_id in self._promised}):
            records = await visible(self.cluster.client(), topic, number)
            found = {(topic, number, each.offset): each.value for each in records}
            for record_id, value in self._promised.items():
                if record_id[:2] == (topic, number) and found.get(record_id) != value:
                    raise Violation(
                        "lost",
                        f"{topic}-{number} lacks the record that was acknowledged at offset "
                        f"{record_id[2]}",
                    )


class RestoreDraw(NamedTuple):
    """The random choices of one `RestoreScript`: when each broker's snapshot is taken, and how the
    brokers are restored."""

    order: tuple[int, ...] = (1, 2, 3)
    """The brokers' snapshots are taken in this order. Its length is the number of brokers."""
    between: tuple[tuple[str, ...], ...] = ((), ("write",))
    """The brokers' disks are snapshotted one after another. Each item names what happens between
    two snapshots, such as `write` or `restart`."""
    starts: tuple[int, ...] = (1, 2, 3)
    """After the restore, the brokers with these node ids are started in this order. Clients begin
    to write as soon as two of them run."""
    is_frozen: bool = True
    is_prepared: bool = True
    """If True, the operator prepares each restored disk with
    `quorate cluster recover --restored-as`, as the manual says. If False, they follow the outdated
    advice of release 0.4.0, and only delete `old-copy` and `peer-rounds`, the files that brokers
    use to detect and refuse an outdated copy of a data directory."""
    voters: int = 3
    down: int = 0
    """The broker with this node id is stopped before the first disk snapshot is taken. 0 means that
    all keep running."""
    producers: int = 0
    """The number of transactional producers that keep committing until the first snapshot."""
    gap_us: int = 2 * US
    """The upper limit of the pause before each snapshot."""
    is_old: bool = False
    """If True, the epochs of groups, of a queue and of the producers end around the restore. This
    needs `is_prepared`."""

    @classmethod
    def draw(cls, random: Random) -> RestoreDraw:
        """Choose the parameters of a restore test at random. In at least half of the cases the
        broker with the newest snapshot starts last. That is the hardest order, because the others
        may accept writes before it joins."""
        brokers = random.choice((3, 3, 4, 5))
        order = tuple(random.sample(range(1, brokers + 1), brokers))
        return cls(
            order=order,
            between=tuple(
                [tuple(random.sample(EVENTS, random.choice((0, 0, 1, 3)))) for _ in order[1:]]
            ),
            starts=order if random.random() < 0.5 else tuple(random.sample(order, brokers)),
            is_frozen=random.random() < 0.5,
            is_prepared=random.random() < 0.5,
            voters=random.choice((3, brokers)),
            down=random.choice((0, 0, random.choice(order))),
            producers=random.choice((0, 1, 4)),
            gap_us=random.choice((1, 2 * US)),
        )


class RestoreScript(_Story):
    """Tests restoring all brokers of a cluster from disk snapshots that were taken at different
    moments.

    If the operator runs `quorate cluster recover --restored-as` first, all brokers must run in the
    end, with equal replicas. If not, brokers may exit with a message that names this command, and
    those that keep running must have equal replicas. Either way, no write or transaction may be
    lost that was acknowledged before the first snapshot or after the restore.
    """

    def __init__(
        self, seed: int, random: Random, draw: RestoreDraw, settings: dict[str, str]
    ) -> None:
        voters = tuple(range(1, draw.voters + 1))
        cluster = SimCluster(
            seed, len(draw.order), voters=voters, settings=settings | SETTINGS, whole_trace=False
        )
        super().__init__(cluster, random)
        self._draw = draw
        self._snapshots: dict[int, VirtualDisk] = {}
        self._old = OldGroups(cluster, Random(f"old groups/{seed}")) if draw.is_old else None
        self._is_restored = False

    def run(self, findings: Findings) -> None:
        """Restore a simulated cluster from disk snapshots, and raise Violation if it loses a write,
        its replicas differ, or a broker exits when it should not."""
        self.cluster.start()
        self.cluster.run(self._story(findings), limit_us=LIMIT_US)
        findings.checked["restores" if self._draw.is_prepared else "unannounced restores"] += 1

    async def _story(self, findings: Findings) -> None:
        await self._begin({"segment.bytes": "1024"})
        tasks = []
        if self._old is not None:
            await self._old.create({}, [f"p{n}" for n in range(self._draw.producers)])
            tasks = [*map(self.cluster.spawn, self._old.activities(lambda: self._is_restored))]
        await self._take_snapshots()
        for node, disk in self._snapshots.items():
            broker = self.cluster.brokers[node]
            if broker.running:
                broker.kill()
            broker.find_disk(disk)
        self.cluster.world.rewind()
        if self._draw.is_prepared:
            await self._restore_as_the_manual_says()
            self._is_restored = True
            for task in tasks:
                await task
            if self._old is not None:
                await self._old.check(findings, is_restored=True)
            await self._check_restored()
            return
        for broker in self.cluster.brokers.values():
            for name in {"old-copy", "peer-rounds"} & {*broker.disk.listdir("")}:
                broker.disk.unlink(name)
        await self._start()
        await self._check_unannounced()

    async def _take_snapshots(self) -> None:
        draw, cluster = self._draw, self.cluster
        producers = [
            cluster.transactional_producer(f"p{n}", timeout_ms=TRANSACTION_MS)
            for n in range(draw.producers)
        ]
        for producer in producers:
            await producer.start()
        if draw.down:
            await cluster.brokers[draw.down].stop()
        committing = [cluster.spawn(self._keep_committing(each)) for each in producers[1:]]
        for producer in producers[:1]:  # The first snapshot may follow this commit at once.
            await self._commit(producer)
        for node, events in zip(draw.order, ((), *draw.between), strict=True):
            for event in events:
                with suppress(ClientError):
                    await self._events(node)[event]()
            await cluster.sleep(self._random.randrange(draw.gap_us))
            random = Random(self._random.random())
            self._snapshots[node] = cluster.brokers[node].disk.copy(random, frozen=draw.is_frozen)
        for task in committing:
            await task

    async def _keep_committing(self, producer: TransactionalProducer) -> None:
        with suppress(ClientError):
            while not self._snapshots:
                await self._commit(producer)

    async def _commit(self, producer: TransactionalProducer) -> None:
        """Write to all partitions in one transaction, and note what a restore must keep of it."""
        written: dict[RecordId, bytes] = {}
        for number in range(PARTITIONS):
            value = self._random.randbytes(40)
            batch = build_batch(
                [Record(value=value)],
                base_timestamp=producer.network.wall_ms(),
                producer_id=producer.identity.producer_id,
                producer_epoch=producer.identity.epoch,
                base_sequence=0,
                transactional=True,
            )
            await producer.add([(TOPIC, number)])
            written[TOPIC, number, await producer.produce(TOPIC, number, bytes(batch))] = value
        # At this time, a commit is acknowledged even without its markers.
        timeout_us = self.cluster.reactor.now_us() + end_txn.TIMEOUT_US
        await producer.end(commits=True)
        if not self._snapshots and self.cluster.reactor.now_us() < timeout_us:
            self._promised |= written

    def _events(self, node: int) -> dict[str, Callable[[], Awaitable[None]]]:
        cluster, client = self.cluster, self.cluster.client()
        client.patience_us = PATIENCE_US

        async def restart() -> None:
            if (broker := cluster.brokers[node]).running:
                await broker.stop()
                broker.start()
                await cluster.sleep(2 * US)

        async def topic() -> None:
            await client.create_topic(FORGOTTEN, PARTITIONS, REPLICAS)
            await self._write(FORGOTTEN, is_promised=False)

        async def trim() -> None:
            for _ in range(4):
                await self._write(TOPIC, is_promised=False)
            self._promised = {key: value for key, value in self._promised.items() if key[1]}
            await client.delete_records(TOPIC, 0)

        async def commit_metadata() -> None:
            await client.create_topic("passing", 1, REPLICAS)
            await client.delete_topic("passing")

        return {
            "write": lambda: self._write(TOPIC, is_promised=False),
            "restart": restart,
            "topic": topic,
            "trim": trim,
            "commit metadata": commit_metadata,
        }

    async def _start(self) -> None:
        """Start the restored brokers one by one. Clients write as soon as they can, before the last
        brokers have started."""
        cluster = self.cluster
        for node in self._draw.starts:
            cluster.brokers[node].start()
            await cluster.sleep(self._random.choice((0, US // 10, 3 * US)))
            if len(cluster.running()) >= 2:
                await self._write(TOPIC)
                client = cluster.client()
                client.patience_us = PATIENCE_US
                with suppress(ClientError):
                    await client.create_topic(NEW, PARTITIONS, REPLICAS)
                    await self._write(NEW)

    async def _restore_as_the_manual_says(self) -> None:
        cluster = self.cluster
        for broker in cluster.brokers.values():
            self._prepare(broker)
        await self._start()

        def all_serve() -> bool:
            """Return whether all brokers are registered. Like a supervisor, restart those that
            exited to fetch their metadata again."""
            for broker in cluster.brokers.values():
                if not broker.running and START_AGAIN in (broker.failure or ""):
                    broker.start()
            return all(each.running and each.broker.registered for each in cluster.brokers.values())

        if not await until(cluster, all_serve, SETTLE_US):
            raise Violation(
                "ended",
                "the restored brokers do not all run and register in time; these brokers have "
                f"exited: {cluster.world.endings}",
            )

    async def _check_restored(self) -> None:
        cluster = self.cluster
        await self._write(TOPIC)
        await settle(cluster, TOPIC, PARTITIONS)
        await until(
            cluster, lambda: not any(each.broker.manager.offline for each in cluster.running()), US
        )
        for topic in cluster.brokers[1].broker.metadata.image.topics.values():
            await settle(cluster, topic.name, len(topic.partitions))
            check_copies(cluster, topic.name, len(topic.partitions))
        await check_directories(cluster)
        await self._check_promises()
        if cluster.world.bad_messages:
            raise Violation("PeerFault", cluster.world.bad_messages[0][1])

    def _prepare(self, broker: SimBroker) -> None:
        """Do what `quorate cluster recover --restored-as` does to a disk that was restored from a
        snapshot: twice with a crash at a random disk call, and then to its end."""
        disk, part_bytes = broker.disk, int(broker.settings["wal.part.bytes"])
        for is_last in (False, False, True):
            plan = restoring.plan_restore(examine(disk, part_bytes), "drill")
            disk.cut_at_call = None if is_last else disk.calls + any_call(self._random, CALLS_MAX)
            with suppress(PowerCut):
                wall_ms = self.cluster.reactor.wall_ms()
                restoring.restore(disk, plan, wall_ms, part_bytes=part_bytes, random=self._random)
            self._random.choice((disk.kill, disk.crash))()

    async def _check_unannounced(self) -> None:
        cluster = self.cluster
        await cluster.sleep(5 * US)
        for _, reason in cluster.world.endings:
            if PROCEDURE not in reason:
                raise Violation(
                    "ended",
                    "a broker on a restored disk has exited without telling the operator the "
                    f"procedure for restores: {reason}",
                )
        for broker in cluster.running():
            for other in broker.mesh.connected():
                self._check_pair(broker, cluster.brokers[other])
        if len(cluster.running()) == len(cluster.brokers) and not any(
            each.mesh.identities.refusals() for each in cluster.running()
        ):
            # A transaction that was open in the snapshots hides later records until it times out.
            await until(cluster, self._has_no_open_transaction, TRANSACTION_MS * 1000 + SETTLE_US)
            await self._check_promises()
        for record_id, value in self._promised.items():
            if not any(_has(each, record_id, value) for each in cluster.brokers.values()):
                raise Violation("lost", f"all brokers have lost the record {record_id}")

    def _has_no_open_transaction(self) -> bool:
        return all(
            replica.last_stable_offset == replica.high_watermark
            for number in range(PARTITIONS)
            for replica in self.cluster.replicas(TOPIC, number).values()
        )

    def _check_pair(self, one: SimBroker, other: SimBroker) -> None:
        """Raise Violation if two brokers that are connected to each other have different data in a
        partition that both hold. Brokers whose logs have diverged should have refused the
        connection."""
        for group, mine in one.broker.manager.replicas.items():
            theirs = other.broker.manager.replicas.get(group)
            if theirs is None:
                continue
            name = f"{mine.topic}-{mine.partition}"
            if mine.topic_id != theirs.topic_id:
                raise Violation(
                    "divergent-replicas",
                    f"two brokers use the same Raft group for different topics: one for {name}, "
                    f"the other for {theirs.topic}",
                )
            first = 1 + max(each.log.snapshot().position.index for each in (mine, theirs))
            offset = max(each.local_start_offset for each in (mine, theirs))
            has_leader = mine.group_handle.node.confirmed and theirs.group_handle.node.confirmed
            prints = [fingerprint(each, first, offset)[1:] for each in (mine, theirs)]
            if has_leader and prints[0] != prints[1]:
                raise Violation("divergent-replicas", f"{name} differs on {one.node}, {other.node}")


def _has(broker: SimBroker, record_id: RecordId, value: bytes) -> bool:
    """Return whether the record's value is in the files of this broker, which need not be
    running."""
    disk = broker.disk.copy(Random(0))
    folders = [f"partitions/{name}" for name in disk.listdir("partitions") if record_id[0] in name]
    for folder in ("wal", *folders):
        for name in disk.listdir(folder):
            with suppress(IsADirectoryError, CorruptLog):
                path = f"{folder}/{name}"
                if value in disk.open(path).pread(disk.size(path), 0):
                    return True
    return False


class CloneScript(_Story):
    """Tests cloning the machine of a stopped broker, and starting both the original and the clone.
    The other brokers are running, or start at the same time.

    Exactly one of the two must remain in the cluster. No acknowledged write may be lost, even if
    for a while each of the two can reach only one of the other brokers.
    """

    def __init__(self, seed: int, random: Random, settings: dict[str, str]) -> None:
        super().__init__(SimCluster(seed, settings=settings, whole_trace=False), random)

    def run(self, findings: Findings) -> None:
        """Start a broker and its clone, and raise Violation unless exactly one stays in the cluster
        and no write is lost."""
        self.cluster.start()
        self.cluster.run(self._story(), limit_us=LIMIT_US)
        findings.checked["clones"] += 1

    async def _story(self) -> None:
        cluster, random = self.cluster, self._random
        await self._begin({})
        original, *others = cluster.brokers.values()
        # Peers that cannot tell each other which process they have met would fork the cluster.
        has_cuts = random.random() < 0.4
        stopped = [original, *[each for each in others if not has_cuts and random.random() < 0.7]]
        for broker in stopped:
            broker.kill()
        clone = original.clone(cluster.new_address())
        clone.find_disk(original.disk.copy(Random(random.random())), is_copy=True)
        if has_cuts:
            for process, peer in zip((original, clone), random.sample(others, 2), strict=True):
                cluster.cut_link(process.address, peer.address)
        for broker in random.sample([*stopped, clone], len(stopped) + 1):
            broker.start()
            await cluster.sleep(random.choice((0, random.randrange(US // 2))))
        await self._write(TOPIC)
        cluster.heal()
        await cluster.sleep(4 * US)
        await self._write(TOPIC)
        running = [each for each in (original, clone) if each.running]
        kept = [each for each in running if each.mesh.connected()]
        if len(kept) != 1:
            raise Violation(
                "ended",
                "a broker and a second process on a copy of its disk were both started, and "
                f"{len(kept)} of them are connected to the cluster instead of exactly one",
            )
        for broker in running:
            broker.kill()
        original.find_disk(kept[0].disk)  # Clients only reach this machine.
        original.start()
        await settle(cluster, TOPIC, PARTITIONS)
        check_copies(cluster, TOPIC, PARTITIONS)
        await self._check_promises()
