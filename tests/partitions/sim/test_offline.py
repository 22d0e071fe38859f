"""A partition's copy that cannot be trusted goes offline; its broker and the others go on."""

from random import Random
from typing import Any

import pytest
import structlog

from partitions.broker import recover
from partitions.broker.replicas.directories import partition_directories
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.testing import SimCluster
from partitions.testing.consumer import SimConsumer
from partitions.testing.copies import check_copies, settle
from raftlog.disk.segments import RaftSegment
from raftlog.errors import CorruptLog
from raftlog.types import METADATA_GROUP
from tests.kits.broker import recovery
from tests.kits.soak import first
from tests.partitions.sim.topic_kit import (
    BATCHES,
    SCRUBBING,
    SECOND_US,
    TOPIC,
    ask,
    fill,
    flip,
    leader_of,
    numbered,
    segments,
    started,
)


async def everything(cluster: SimCluster, count: int = BATCHES) -> None:
    """A consumer reads all that was acknowledged."""
    reader = SimConsumer(cluster.client(), TOPIC, 2)
    await reader.read_to_end()
    for values in reader.values.values():
        assert [int(value[:6]) for value in values if value is not None] == list(range(count))


async def described(cluster: SimCluster, node: int) -> Any:
    """Partition 0 as the broker's Metadata shows it."""
    m = wire.metadata
    wanted = m.MetadataRequestTopic(topic_id=bytes(16), name=TOPIC)
    body = m.MetadataRequest(topics=[wanted], allow_auto_topic_creation=False)
    answer = await ask(cluster, node, 12, body)
    return next(part for part in answer.topics[0].partitions if part.partition_index == 0)


async def errors(cluster: SimCluster, node: int) -> list[ErrorCode]:
    """What the broker says to Produce, Fetch and ListOffsets of partition 0."""
    m = wire.produce
    part = m.PartitionProduceData(index=0, records=numbered(0))
    topic = m.TopicProduceData(name=TOPIC, partition_data=[part])
    body = m.ProduceRequest(acks=-1, timeout=1000, topic_data=[topic])
    produced = await ask(cluster, node, 9, body)
    m = wire.fetch
    part = m.FetchPartition(
        partition=0,
        fetch_offset=0,
        partition_max_bytes=1000,
        current_leader_epoch=-1,
        last_fetched_epoch=-1,
    )
    wanted = m.FetchTopic(topic=TOPIC, partitions=[part])
    body = m.FetchRequest(max_wait=0, min_bytes=1, max_bytes=1000, topics=[wanted])
    fetched = await ask(cluster, node, 12, body)
    m = wire.list_offsets
    part = m.ListOffsetsPartition(partition_index=0, current_leader_epoch=-1, timestamp=-1)
    body = m.ListOffsetsRequest(
        replica_id=-1, topics=[m.ListOffsetsTopic(name=TOPIC, partitions=[part])]
    )
    listed = await ask(cluster, node, 7, body)
    return [
        ErrorCode(produced.responses[0].partition_responses[0].error_code),
        ErrorCode(fetched.responses[0].partitions[0].error_code),
        ErrorCode(listed.topics[0].partitions[0].error_code),
    ]


@pytest.mark.parametrize("seed", range(4))
def test_consumers_read_everything_from_the_next_leader(seed: int) -> None:
    cluster, client = started(seed)
    leader = leader_of(cluster)
    flip(leader)
    with structlog.testing.capture_logs() as logs:
        cluster.run(everything(cluster))
    assert cluster.offline(TOPIC, 0) == {leader.node}
    assert not cluster.offline(TOPIC, 1)
    assert leader_of(cluster) is not leader
    assert leader.running
    (line,) = [line for line in logs if line["event"] == "partition offline on this broker"]
    assert (line["log_level"], line["topic"], line["partition"]) == ("error", TOPIC, 0)
    assert line["directory"].startswith("/virtual/partitions/"), "which broker's it is"
    assert "CRC" in line["reason"]
    assert ".log at byte" in line["reason"]
    assert leader.broker.engine.statistics().offline == 1
    cluster.run(fill(client, first=BATCHES))
    cluster.run(everything(cluster, 2 * BATCHES))


def test_what_cannot_be_read_is_one_partitions_affair() -> None:
    """EIO from a segment: the medium is bad there, and nowhere else as far as is known."""
    cluster, client = started(4)
    leader = leader_of(cluster)
    leader.disk.make_unreadable(segments(leader, 0)[1])
    cluster.run(everything(cluster))
    assert leader_of(cluster) is not leader
    assert leader.running
    assert leader.broker.engine.statistics().offline == 1
    cluster.run(fill(client, first=BATCHES))
    cluster.run(everything(cluster, 2 * BATCHES))


def test_a_follower_that_is_behind_is_not_caught_up_from_bad_bytes() -> None:
    cluster, client = started(5)
    leader = leader_of(cluster)
    behind = next(broker for broker in cluster.running() if broker is not leader)
    behind.kill()

    async def story() -> None:
        await fill(client, first=BATCHES)
        await cluster.sleep(SECOND_US)
        first = len(segments(leader, 0)) // 2 + 2  # what the one that is away has not got
        flip(leader, number=first)
        behind.start()
        while cluster.offline(TOPIC, 0) != {leader.node}:
            await cluster.sleep(50_000)
        await cluster.sleep(2 * SECOND_US)
        await everything(cluster, 2 * BATCHES)
        replicas = cluster.replicas(TOPIC, 0)
        assert replicas[behind.node].log.last() == leader_of_log(cluster)

    cluster.run(story())


def leader_of_log(cluster: SimCluster) -> object:
    return cluster.replicas(TOPIC, 0)[leader_of(cluster).node].log.last()


def test_metadata_shows_it_and_the_broker_says_storage_error() -> None:
    cluster, _ = started(6)
    leader = leader_of(cluster)
    replica = cluster.replicas(TOPIC, 0)[leader.node]

    async def story() -> None:
        assert (await described(cluster, leader.node)).offline_replicas == []
        replica.group_handle.take_offline("test")
        while cluster.leader(TOPIC, 0) is None:
            await cluster.sleep(10_000)
        await cluster.sleep(SECOND_US // 10)
        for broker in cluster.running():
            shown = await described(cluster, broker.node)
            assert shown.offline_replicas == [leader.node]
            assert leader.node not in shown.isr_nodes
            assert len(shown.isr_nodes) == 2
            assert shown.leader_id == leader_of(cluster).node
        assert await errors(cluster, leader.node) == [ErrorCode.KAFKA_STORAGE_ERROR] * 3

    cluster.run(story())


def test_it_stays_offline_after_a_restart_and_goes_with_its_topic() -> None:
    cluster, client = started(7)
    leader = leader_of(cluster)
    leader.broker.engine.checkpoint(cluster.replicas(TOPIC, 0)[leader.node].group_handle)
    cluster.reactor.run_until(cluster.reactor.now_us() + SECOND_US // 5)
    flip(leader)
    cluster.run(everything(cluster))
    assert cluster.offline(TOPIC, 0) == {leader.node}
    leader.kill()
    leader.start()
    cluster.run(fill(client, first=BATCHES))
    assert cluster.offline(TOPIC, 0) == {leader.node}
    cluster.run(everything(cluster, 2 * BATCHES))

    async def delete() -> None:
        assert segments(leader, 0)
        await client.delete_topic(TOPIC)
        while partition_directories(leader.disk):
            await cluster.sleep(50_000)

    cluster.run(delete())
    assert not leader.broker.manager.offline
    leader.kill()
    leader.start()
    assert not leader.broker.manager.offline


@pytest.mark.parametrize("end", ["kill", "crash", "stop"])
@pytest.mark.parametrize("suffix", [".log", ".raft"])
def test_damage_done_while_a_broker_is_down_is_one_partitions_affair(suffix: str, end: str) -> None:
    cluster, client = started(8, **SCRUBBING)
    broker = leader_of(cluster)

    async def story() -> None:
        broker.broker.engine.checkpoint(cluster.replicas(TOPIC, 0)[broker.node].group_handle)
        await cluster.sleep(SECOND_US // 5)
        if end == "stop":
            await broker.stop()
        else:
            (broker.kill if end == "kill" else broker.crash)()
        flip(broker, suffix=suffix)
        broker.start()
        assert not cluster.offline(TOPIC, 0), "a start reads no sealed segment"
        await fill(client, first=BATCHES)
        assert TOPIC in {replica.topic for replica in broker.broker.manager.replicas.values()}
        await everything(cluster, 2 * BATCHES)
        while cluster.offline(TOPIC, 0) != {broker.node}:
            await cluster.sleep(SECOND_US // 10)

    cluster.run(story())
    cluster.run(everything(cluster, 2 * BATCHES))


def test_a_preferred_replica_that_is_offline_is_not_given_the_leadership() -> None:
    cluster, client = started(9, **{"leader.imbalance.check.interval.seconds": "1"})
    leader = leader_of(cluster)
    cluster.replicas(TOPIC, 0)[leader.node].group_handle.take_offline("test")

    async def story() -> None:
        await cluster.sleep(5 * SECOND_US)
        for number in range(20):
            before = cluster.reactor.now_us()
            await client.produce(TOPIC, 0, numbered(number))
            assert cluster.reactor.now_us() - before < 300_000, "no transfer stops the writes"
            await cluster.sleep(SECOND_US // 5)

    cluster.run(story())


def test_with_all_copies_offline_there_is_no_leader_to_name() -> None:
    cluster, _ = started(10)
    for replica in cluster.replicas(TOPIC, 0).values():
        replica.group_handle.take_offline("test")

    async def story() -> None:
        await cluster.sleep(6 * SECOND_US)  # a new topic without leaders is shown after five
        shown = await described(cluster, 1)
        assert shown.error_code == ErrorCode.LEADER_NOT_AVAILABLE
        assert shown.leader_id == -1
        assert shown.offline_replicas == shown.replica_nodes

    cluster.run(story())


def test_a_broker_whose_copy_of_the_metadata_is_damaged_ends(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster, client = started(11)
    victim = next(b for b in cluster.running() if b is not cluster.controller())
    group = victim.broker.engine.groups[METADATA_GROUP]

    read = type(group.log).read

    def rotten(self: RaftSegment, low: int, high: int, max_bytes: int) -> Any:
        if self is not group.log:
            return read(self, low, high, max_bytes)
        raise CorruptLog("entry 7 changed on disk since it was written")

    def has_not_applied_all() -> bool:
        return group.log.last().index > victim.broker.metadata.applied

    cluster.spawn(client.create_topic("another", 1, 3))
    limit_us = cluster.reactor.now_us() + 10 * SECOND_US
    assert cluster.reactor.run_until(has_not_applied_all, limit_us=limit_us)
    group.log._tail.clear()  # type: ignore[attr-defined]
    with monkeypatch.context() as patch:
        patch.setattr(type(group.log), "read", rotten)
        assert cluster.reactor.run_until(lambda: not victim.running, limit_us=limit_us)
    assert victim.failure is not None
    assert "copy of the metadata: entry 7" in victim.failure


@pytest.mark.parametrize(
    "interrupted_us", first(2, [None, 10_000, 0, 5_000, 20_000, 50_000, 100_000])
)
def test_an_offline_replica_is_removed_and_added_again_while_clients_write(
    interrupted_us: int | None,
) -> None:
    """What `quorate broker re-replicate` does, also after a first attempt that was interrupted. The
    new replica has everything."""
    cluster, client = started(9)
    damaged = leader_of(cluster)
    nodes = sorted(cluster.brokers)
    others = [node for node in nodes if node != damaged.node]

    async def write(first: int) -> None:
        """Leaders change, so only an idempotent producer's retries leave no duplicates."""
        producer_id, epoch = await client.init_producer_id()
        for sequence in range(BATCHES):
            batch = numbered(
                first + sequence,
                producer_id=producer_id,
                producer_epoch=epoch,
                base_sequence=sequence,
            )
            for partition in range(2):
                await client.produce(TOPIC, partition, batch)

    async def story() -> None:
        flip(damaged)
        await everything(cluster)
        assert cluster.offline(TOPIC, 0) == {damaged.node}
        if interrupted_us is not None:
            await client.reassign(TOPIC, 0, others)
            await cluster.sleep(interrupted_us)
            await client.reassign(TOPIC, 0, nodes)
            await cluster.sleep(SECOND_US)
        await client.reassign(TOPIC, 0, others)
        await write(first=BATCHES)
        while cluster.offline(TOPIC, 0):
            await cluster.sleep(SECOND_US // 100)
        await client.reassign(TOPIC, 0, nodes)
        await write(first=2 * BATCHES)
        while damaged.node not in cluster.replicas(TOPIC, 0) or not is_voter(cluster, damaged.node):
            await cluster.sleep(SECOND_US // 100)
        cluster.brokers[others[0]].crash()  # the new replica is needed for a majority
        await write(first=3 * BATCHES)
        await everything(cluster, 4 * BATCHES)

    cluster.run(story())


def is_voter(cluster: SimCluster, node: int) -> bool:
    """Does the replica on `node` know that it may vote?"""
    return not cluster.replicas(TOPIC, 0)[node].group_handle.node.is_learner


def test_with_all_copies_damaged_one_is_salvaged_and_the_others_never_return() -> None:
    cluster, client = started(12)
    for node, replica in cluster.replicas(TOPIC, 0).items():
        cluster.brokers[node].broker.engine.checkpoint(replica.group_handle)
    cluster.reactor.run_until(cluster.reactor.now_us() + SECOND_US)
    forced, *others = cluster.running()
    for broker in (forced, *others):
        cluster.replicas(TOPIC, 0)[broker.node].group_handle.take_offline("test")
    cluster.reactor.run_until(cluster.reactor.now_us() + SECOND_US)
    for broker in (forced, *others):
        broker.crash()
        flip(broker)
    here = recovery.look(forced.disk)
    copies = recovery.named(here, f"{TOPIC}:0")
    salvages = recover.plan_salvages(
        forced.disk, copies, recover.Bucket(), recovery.WAL_SEGMENT_BYTES
    )
    survivors = [recovery.look(broker.disk).properties.replica for broker in others]
    plan = recover.plan(
        here.properties,
        copies,
        survivors,
        accept_worse=False,
        digits=recovery.DIGITS,
        salvages=salvages,
    )
    recovery.force(forced.disk, plan)
    report = recover.RecoveryReport(plan.properties, here.copies, (copies[0].group,))
    for broker in others:
        wanted = recover.plan_follow(recovery.look(broker.disk), report)
        recover.follow(
            broker.disk, wanted, report, 0, part_bytes=recovery.WAL_SEGMENT_BYTES, random=Random(1)
        )
        flip(broker)  # whole again, and a majority of the former voters
    for broker in (forced, *others):
        broker.start()
    assert cluster.offline(TOPIC, 0) == {broker.node for broker in others}

    async def story() -> None:
        for nodes in [forced.node], sorted(cluster.brokers):
            await client.reassign(TOPIC, 0, nodes)
            await cluster.sleep(3 * SECOND_US)
        assert await client.produce(TOPIC, 0, numbered(BATCHES)) == BATCHES
        await settle(cluster, TOPIC, 2)
        check_copies(cluster, TOPIC, 2)
        assert len(cluster.replicas(TOPIC, 0)) == 3

    cluster.run(story())
