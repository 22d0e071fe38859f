"""Disks that are full for a while: a topic is created meanwhile, and brokers serve again."""

import errno

import pytest

from partitions.broker.assembly.operations import facts_of
from partitions.testing import SimCluster
from partitions.testing.client import SimClient
from tests.kits.sim.clusters import batch_of
from tests.kits.soak import first
from tests.partitions.sim.full_disks import (
    MIB,
    SECOND_US,
    SETTINGS,
    leave,
    make_space,
    refuse,
    started,
    unknown_disks,
)


async def written(client: SimClient, topic: str, partitions: int) -> None:
    for partition in range(partitions):
        await client.produce(topic, partition, batch_of(b"x"))
        assert await client.list_offsets(topic, partition) == 1


@pytest.mark.parametrize("free", first(2, [0, 50_000, 1, 100, 5_000, MIB]))
@pytest.mark.parametrize("full", [1, 3])
def test_a_topic_made_while_disks_are_full_serves_when_there_is_space(full: int, free: int) -> None:
    """Nearly without space a broker may end at its next write: never may it stand."""
    cluster, client = started(free)

    async def story() -> None:
        for broker in cluster.running()[:full]:
            leave(broker, free)
        await cluster.sleep(SECOND_US)
        made = cluster.spawn(client.create_topic("new", 6, 3))
        await cluster.sleep(5 * SECOND_US)
        if full == 1:
            assert made.done
            await written(cluster.client(), "new", 6)
        make_space(cluster)
        await cluster.sleep(3 * SECOND_US)
        assert made.done
        if full > 1:
            await written(client, "new", 6)
        await written(client, "old", 3)
        assert len(cluster.replicas("new", 5)) == 3
        assert not any(facts_of(broker.broker).postponed for broker in cluster.running())

    cluster.run(story())


@unknown_disks
def test_a_broker_without_space_for_partitions_says_so_and_lives() -> None:
    cluster, client = started(1, nodes=1)
    (broker,) = cluster.running()

    async def story() -> None:
        leave(broker, MIB)
        await cluster.sleep(SECOND_US)
        await client.create_topic("new", 3, 1)
        assert facts_of(broker.broker).postponed == 3
        assert cluster.leader("new", 0) is None
        await client.create_topic("gone", 1, 1)
        await client.delete_topic("gone")
        assert facts_of(broker.broker).postponed == 3
        await broker.stop()
        broker.start()
        while not facts_of(broker.broker).registered:
            await cluster.sleep(SECOND_US // 10)
        make_space(cluster)
        await written(client, "new", 3)
        assert facts_of(broker.broker).postponed == 0

    cluster.run(story())
    broker.kill()
    broker.start()
    assert cluster.run(client.list_offsets("new", 2)) == 1
    assert not any("gone" in name for name in broker.disk.listdir("partitions"))


@pytest.mark.parametrize("code", [errno.EMFILE, errno.ENOSPC, errno.EDQUOT])
def test_what_passes_by_itself_makes_a_partition_wait(code: int) -> None:
    """There is space, but no descriptor or no inode: nothing tells when there is one again."""
    cluster, client = started(2)
    broker = cluster.brokers[1]

    async def story() -> None:
        allow = refuse(broker, code)
        await client.create_topic("new", 3, 3)
        await cluster.sleep(3 * SECOND_US)
        assert broker.running and facts_of(broker.broker).postponed == 3
        await written(client, "new", 3)
        allow()
        await cluster.sleep(2 * SECOND_US)
        assert facts_of(broker.broker).postponed == 0
        assert broker.node in cluster.replicas("new", 0)

    cluster.run(story())


def test_a_broken_disk_ends_the_broker() -> None:
    cluster, client = started(3)
    broker = cluster.brokers[1]
    refuse(broker, errno.ENODEV)
    cluster.run(client.create_topic("new", 3, 3))
    assert not broker.running
    assert broker.failure is not None and "disk write failed" in broker.failure


def test_retention_makes_space_on_a_follower_that_takes_no_records() -> None:
    """What its leader decided lies behind records that it has no space for."""
    cluster = SimCluster(3, 3, settings={**SETTINGS, "log.retention.check.interval.ms": "1000"})
    cluster.start()
    client = cluster.client()
    topic = {"segment.bytes": str(MIB), "retention.ms": "60000"}
    cluster.run(client.create_topic("aging", 1, 3, topic))

    async def write(size: int) -> None:
        now_ms = cluster.reactor.wall_ms()
        await client.produce("aging", 0, batch_of(bytes(size), base_timestamp=now_ms))

    def copies() -> dict[int, tuple[int, int]]:
        found = cluster.replicas("aging", 0).items()
        return {node: (each.log_start_offset, each.end_offset) for node, each in found}

    async def story() -> None:
        for _ in range(12):
            await write(MIB * 9 // 10)
        await cluster.sleep(SECOND_US)
        full = next(b for b in cluster.running() if b is not cluster.leader("aging", 0))
        leave(full, MIB)
        await cluster.sleep(2 * SECOND_US)
        await write(1)
        assert copies()[full.node] == (0, 12)
        await cluster.sleep(62 * SECOND_US)
        await write(1)
        await cluster.sleep(2 * SECOND_US)
        assert set(copies().values()) == {(13, 14)}
        full.kill()
        full.start()
        await cluster.sleep(5 * SECOND_US)
        await write(1)
        await cluster.sleep(SECOND_US)
        assert set(copies().values()) == {(13, 15)}

    cluster.run(story())
