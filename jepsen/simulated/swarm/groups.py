"""Tests groups, on clusters of their own: on full disks, and while their topics are deleted under
open transactions."""

from collections.abc import Mapping
from random import Random
from typing import Final, NamedTuple

from jepsen.simulated.findings import Findings
from jepsen.simulated.mistakes import until
from jepsen.simulated.swarm.lone_faults import TOPIC, produce
from partitions.clients.kafka import (
    ClientError,
    CoordinatorDestination,
    TopicPartition,
    configs,
    offsets,
)
from partitions.clients.kafka.groups import descriptions, resets
from partitions.clients.kafka.groups.share_consumer import ACCEPT, ShareConsumer
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.protocol.records import Record, build_batch
from partitions.testing.broker import SimBroker
from partitions.testing.cluster import SimCluster
from partitions.testing.command import SimCommand
from partitions.testing.copies import Violation, settle
from partitions.testing.network import US
from partitions.testing.transactions import SimCommitter, TransactionalProducer

RESERVE_BYTES: Final = 2 * 1024 * 1024
WAL_SEGMENT_BYTES: Final = 64 * 1024
SETTINGS: Final = {
    "log.dirs.free.bytes.min": str(RESERVE_BYTES),
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
}
PATIENCE_US: Final = 15 * US
LIMIT_US: Final = 600 * US
PARTITION: Final = TopicPartition(TOPIC, 0)


class _Script:
    """A cluster of three brokers whose disks can be shrunk."""

    def __init__(self, seed: int, settings: Mapping[str, str]) -> None:
        self.cluster = SimCluster(seed, 3, settings={**settings, **SETTINGS}, whole_trace=False)
        for broker in self.cluster.brokers.values():
            broker.unchecked_settings["wal.part.bytes"] = WAL_SEGMENT_BYTES
        self.cluster.start()
        self.client = self.cluster.client()
        self.client.patience_us = PATIENCE_US

    async def _leave(self, shares: tuple[float | None, ...]) -> None:
        """Leave each broker its share of the reserve, or unlimited space, and let it notice."""
        for broker, share in zip(self.cluster.brokers.values(), shares, strict=True):
            disk = broker.disk
            used = disk.root.used_bytes()
            disk.capacity_bytes = None if share is None else used + int(share * RESERVE_BYTES)
        await self.cluster.sleep(US + US // 10)

    async def _open_transaction(self, group: str, offset: int) -> TransactionalProducer:
        nodes = list(self.cluster.brokers)
        producer = TransactionalProducer(self.cluster.network(), nodes, group, version=1)
        producer.patience_us = PATIENCE_US
        await producer.start()
        await producer.commit_offsets(SimCommitter(group), {PARTITION: offset})
        return producer

    async def _offset(self, group: str, *, stable: bool = True) -> int:
        found = await offsets.committed(self.client, group, [PARTITION], stable=stable)
        return found[PARTITION].offset


class FullDisksDraw(NamedTuple):
    """How full the disks get, and what exists by then."""

    shares: tuple[float | None, ...]
    """The part of the reserve that stays free on each broker, or None for a large disk."""
    has_transaction: bool
    """Whether a transaction is open when the disks fill. Otherwise no internal topic exists."""

    @classmethod
    def draw(cls, random: Random) -> FullDisksDraw:
        """Draw disks of which some may be too full to replicate."""
        shares = tuple(random.choice((0.48, 0.48, 0.6, 0.9, None)) for _ in range(3))
        return cls(shares, random.random() < 0.5)


class FullDisks(_Script):
    """Groups of every protocol must work on full disks, and leave the brokers what they need."""

    def run(self, draw: FullDisksDraw, findings: Findings) -> None:
        """Add `unavailable-majority` to the findings if a client is stopped, or a broker harmed."""
        try:
            self.cluster.run(self._story(draw, findings), limit_us=LIMIT_US)
        except ClientError as error:
            findings.add("unavailable-majority", f"a group is stopped by {draw}: {error}")

    async def _story(self, draw: FullDisksDraw, findings: Findings) -> None:
        cluster, client = self.cluster, self.client
        await cluster.all_alive()
        await client.create_topic(TOPIC, 1, 3)
        await produce(client, 0, 10)
        operator, earliest = (
            SimCommand(cluster).client(cluster),
            {"share.auto.offset.reset": "earliest"},
        )
        await configs.alter(operator, configs.ConfigOwnerType.GROUP, {"share": earliest})
        producer = None
        if draw.has_transaction:
            producer = await self._open_transaction("open", 1)
            await producer.add([PARTITION])
            batch = build_batch(
                [Record()],
                base_timestamp=cluster.reactor.wall_ms(),
                producer_id=producer.identity.producer_id,
                producer_epoch=producer.identity.epoch,
                base_sequence=0,
                transactional=True,
            )
            await producer.produce(TOPIC, 0, bytes(batch))
        await settle(cluster, TOPIC, 1)
        await self._leave(draw.shares)
        await self._join()
        await self._share()
        producer = producer or await self._open_transaction("open", 1)
        await producer.end(commits=True)
        await producer.start()  # It waits for the markers.
        if await self._offset("open") != 1:
            findings.add("lost-write", f"a transaction's offset is missing with {draw}")
        findings.checked["groups on full disks"] += 1
        if None not in draw.shares:
            await self._flood(draw, findings)

    async def _join(self) -> None:
        """Join a classic, a consumer and a streams group, and commit as the member of each."""
        protocol = wire.join_group.JoinGroupRequestProtocol(name="range", metadata=b"")
        joined = await self.client.request(
            CoordinatorDestination("classic"),
            wire.join_group.JoinGroupRequest(
                group_id="classic",
                session_timeout=30_000,
                rebalance_timeout=1_000,
                protocol_type="consumer",
                protocols=[protocol],
            ),
            version=3,
        )
        member, epoch = joined.member_id, joined.generation_id
        sync = wire.sync_group.SyncGroupRequest(
            group_id="classic", generation_id=epoch, member_id=member
        )
        await self.client.request(CoordinatorDestination("classic"), sync, version=3)
        consumer = wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(
            group_id="consumer",
            member_id=member,
            rebalance_timeout=60_000,
            subscribed_topic_names=[TOPIC],
            topic_partitions=[],
        )
        part = wire.streams_group_heartbeat.Subtopology(subtopology_id="0", source_topics=[TOPIC])
        streams = wire.streams_group_heartbeat.StreamsGroupHeartbeatRequest(
            group_id="streams",
            member_id=member,
            process_id=member,
            rebalance_timeout=60_000,
            topology=wire.streams_group_heartbeat.Topology(subtopologies=[part]),
            active_tasks=[],
            standby_tasks=[],
            warmup_tasks=[],
        )
        request = self.client.request
        epochs = {
            "classic": epoch,
            "consumer": (await request(CoordinatorDestination("consumer"), consumer)).member_epoch,
            "streams": (await request(CoordinatorDestination("streams"), streams)).member_epoch,
        }
        for group, epoch in epochs.items():
            who = offsets.CommittingMember(member=member, generation=epoch)
            commit = offsets.commit_request(group, {PARTITION: 1}, who)
            await request(CoordinatorDestination(group), commit, version=9)

    async def _share(self) -> None:
        """Get the topic's record in a share group, and accept it."""
        client = SimCommand(self.cluster).client(self.cluster)
        worker = ShareConsumer(client, "share", "member", TOPIC, lambda error: None)
        due_us = self.cluster.reactor.now_us() + PATIENCE_US
        while self.cluster.reactor.now_us() < due_us:
            for record in await worker.fetch(1, 0.2):
                if await worker.acknowledge(record, ACCEPT) is None:
                    return await worker.close()
        raise ClientError.of(ErrorCode.REQUEST_TIMED_OUT, "the share group accepts no record")

    async def _flood(self, draw: FullDisksDraw, findings: Findings) -> None:
        """Commit until it is refused. Brokers must then still start, and delete a topic."""
        cluster, client = self.cluster, self.cluster.client()
        client.patience_us = US
        try:
            for number in range(RESERVE_BYTES // 4000):
                await offsets.commit(client, f"{number:04000}", {PARTITION: 1})
        except ClientError:
            findings.checked["floods of commits"] += 1
        for broker in cluster.running():
            if broker.disk.free_bytes() < RESERVE_BYTES // 4:
                findings.add("unavailable-majority", f"commits have filled a disk with {draw}")
            broker.kill()
        cluster.start()
        await self.client.delete_topic(TOPIC)


class DeletionDraw(NamedTuple):
    """One deletion while a transaction has a pending offset."""

    deleted: str
    """`topic`, `group` or `offset`."""
    has_committed: bool
    ends_first: bool
    """Whether the transaction commits before the topic is created again."""
    fault: str
    """What hits the coordinator: `kill` before the deletion, `failover` after it, or `full` disks
    that refuse its tombstones, with a `failover` too in `full failover`."""

    @classmethod
    def draw(cls, random: Random) -> DeletionDraw:
        """Draw mostly deletions of the topic. The others are refused on full disks."""
        deleted = random.choice(("topic", "topic", "topic", "group", "offset"))
        faults = ["", "kill", "failover", *(("full", "full failover") * (deleted == "topic"))]
        return cls(deleted, random.random() < 0.5, random.random() < 0.5, random.choice(faults))


class Deletions(_Script):
    """An offset that was deleted, or whose topic was, must not come back with a transaction."""

    def run(self, draws: list[DeletionDraw], findings: Findings) -> None:
        """Add `revived-offset` to the findings if one does."""
        self.cluster.run(self.cluster.all_alive())
        for number, draw in enumerate(draws):
            self.cluster.run(self._story(f"group-{number}", draw, findings), limit_us=LIMIT_US)
            findings.checked["deletions under transactions"] += 1

    async def _story(self, group: str, draw: DeletionDraw, findings: Findings) -> None:
        cluster, client = self.cluster, self.client

        async def expect(offset: int, when: str, *, stable: bool = True) -> None:
            try:
                found: object = await self._offset(group, stable=stable)
            except ClientError as error:
                found = error
            if found != offset:
                anomaly = "revived-offset" if offset < 0 else "lost-write"
                findings.add(anomaly, f"{when}, {draw} gives {found} for {offset}")

        await client.create_topic(TOPIC, 1, 3)
        await settle(cluster, TOPIC, 1)
        if draw.has_committed:
            await offsets.commit(client, group, {PARTITION: 20})
        producer = await self._open_transaction(group, 50)
        await self._delete(group, draw, findings)
        if draw.ends_first:
            await producer.end(commits=True)
        await client.create_topic(TOPIC, 1, 3)
        # Without its tombstone, a pending offset makes stable fetches wait for its transaction.
        await expect(-1, "after the deletion", stable="full" not in draw.fault)
        await producer.end(commits=True)
        await expect(-1, "after the transaction")
        cluster.start()
        await settle(cluster, TOPIC, 1)
        await offsets.commit(client, group, {PARTITION: 3})
        (await self._coordinator()).kill()
        await expect(3, "after a new commit")
        cluster.start()

    async def _delete(self, group: str, draw: DeletionDraw, findings: Findings) -> None:
        cluster, client = self.cluster, self.client
        if "full" in draw.fault:
            await self._leave((0.3,) * 3)
        elif draw.fault == "kill":
            (await self._coordinator()).kill()
        if draw.deleted == "topic":
            await client.delete_topic(TOPIC)
        elif draw.deleted == "offset":
            await resets.delete_offsets(client, group, [PARTITION])
        elif error := (await descriptions.delete(client, [group]))[group]:
            findings.add("revived-offset", f"{draw} is refused: {error}")
        if "failover" in draw.fault:
            (await self._coordinator()).kill()
            cluster.start()
            await self._coordinator()
        if "full" in draw.fault:
            await cluster.sleep(US)
            await self._leave((None,) * 3)

    async def _coordinator(self) -> SimBroker:
        await until(self.cluster, lambda: self.cluster.leader(CONSUMER_OFFSETS, 0), PATIENCE_US)
        leader = self.cluster.leader(CONSUMER_OFFSETS, 0)
        if leader is None:
            raise Violation("unavailable-majority", f"{CONSUMER_OFFSETS} has no leader")
        return leader
