"""New replicas are filled at a limited rate, and a few at a time, on virtual time."""

import pytest

from partitions.testing import SimCluster
from partitions.testing.client import SimClient
from tests.kits.sim.clusters import batch_of
from tests.kits.sim.reassignments import settled
from tests.partitions.sim.settings_kit import BROKER, SETTLE_US, succeed
from tests.partitions.sim.settings_kit import TOPIC as TOPICS

TOPIC = "words"
SIZE, COUNT = 50_000, 40
RATE = 200_000
WINDOW = {"raft.max.inflight.bytes": "100000", "raft.max.append.bytes": "50000"}
STEP_US = 10_000
LEADER = "leader.replication.throttled"
FOLLOWER = "follower.replication.throttled"


async def fill(client: SimClient, partitions: int, count: int) -> None:
    await client.create_topic(TOPIC, partitions, 3)
    for partition in range(partitions):
        for _ in range(count):
            await client.produce(TOPIC, partition, batch_of(bytes(SIZE)))


def moved_us(cluster: SimCluster) -> int:
    """The time that it takes to move a partition of 2 MB from broker 3 to 4."""
    client = cluster.client()

    async def story() -> int:
        await client.reassign(TOPIC, 0, [1, 2, 3])
        await settled(cluster, [1, 2, 3])
        start = cluster.reactor.now_us()
        await client.reassign(TOPIC, 0, [1, 2, 4])
        await settled(cluster, [1, 2, 4])
        return cluster.reactor.now_us() - start

    return cluster.run(story())


@pytest.mark.parametrize("name", [LEADER, FOLLOWER])
def test_the_settings_of_kafkas_tool_limit_the_copy(name: str) -> None:
    """`kafka-reassign-partitions.sh --throttle` sets a rate for each broker, and names replicas."""
    cluster = SimCluster(1, 4, voters=(1, 2, 3), settings=WINDOW)
    cluster.start()
    cluster.run(fill(cluster.client(), 1, COUNT))
    for node in cluster.brokers:
        succeed(cluster, BROKER, str(node), ("set", f"{name}.rate", str(RATE)))
    listed = "0:1,0:2,0:3" if name == LEADER else "0:4"
    succeed(cluster, TOPICS, TOPIC, ("set", f"{name}.replicas", listed))
    expected_us = SIZE * COUNT * 1_000_000 // RATE
    assert 0.8 * expected_us <= moved_us(cluster) <= 1.2 * expected_us

    taken = {node: each.broker.manager.catch_up for node, each in cluster.brokers.items()}
    assert taken[4].bytes_in >= SIZE * COUNT
    assert sum(each.bytes_out for each in taken.values()) >= SIZE * COUNT

    succeed(cluster, TOPICS, TOPIC, ("set", f"{name}.replicas", "1:1,1:2,1:3,1:4"))
    assert moved_us(cluster) < expected_us / 4, "another partition is throttled"


def test_a_rate_alone_limits_all_new_replicas_and_no_others() -> None:
    cluster = SimCluster(1, 4, voters=(1, 2, 3), settings={**WINDOW, f"{LEADER}.rate": str(RATE)})
    cluster.start()
    start = cluster.reactor.now_us()
    cluster.run(fill(cluster.client(), 1, COUNT))
    expected_us = SIZE * COUNT * 1_000_000 // RATE
    assert cluster.reactor.now_us() - start < expected_us / 2
    assert 0.8 * expected_us <= moved_us(cluster) <= 1.2 * expected_us


def filling(cluster: SimCluster, node: int) -> int:
    """Number of learners that broker `node` has, as their leaders see it."""
    return sum(
        any(each.node == node for each in replica.group_handle.node.configuration.learners)
        for broker in cluster.running()
        for replica in broker.broker.manager.running()
        if replica.is_leader
    )


def test_a_broker_fills_a_few_partitions_at_a_time() -> None:
    partitions, most = 12, 2
    settings = {**WINDOW, f"{FOLLOWER}.rate": str(10 * SIZE)}
    settings["follower.catch.up.partitions.max"] = str(most)
    cluster = SimCluster(1, 5, voters=(1, 2, 3), settings=settings)
    cluster.start()
    client = cluster.client()
    cluster.run(fill(client, partitions, 4))
    cluster.run(move(cluster, client, partitions, most))


async def move(cluster: SimCluster, client: SimClient, partitions: int, most: int) -> None:
    """Broker 5 is down: the partitions that need it do not hold up the others."""
    for number in range(partitions):
        await client.reassign(TOPIC, number, [1, 2, 3])
    while len(held(cluster, partitions)) < partitions:
        await cluster.sleep(STEP_US)
    cluster.brokers[5].crash()
    await cluster.sleep(SETTLE_US)
    seen = 0
    for number in range(partitions):
        await client.reassign(TOPIC, number, [1, 4, 5] if number < partitions // 2 else [1, 2, 4])
    while len(done := held(cluster, partitions)) < partitions // 2:
        seen = max(seen, filling(cluster, 4))
        assert seen <= most
        await cluster.sleep(STEP_US)
    assert done == set(range(partitions // 2, partitions))
    assert seen == most
    cluster.brokers[5].start()
    while len(held(cluster, partitions)) < partitions:
        assert filling(cluster, 4) <= most
        await cluster.sleep(STEP_US)


def held(cluster: SimCluster, partitions: int) -> set[int]:
    """The partitions whose reassignment is complete."""
    topic = cluster.brokers[1].broker.metadata.image.topic(TOPIC)
    assert topic is not None
    return {number for number in range(partitions) if not topic.partitions[number].former}


def test_a_place_is_used_at_once_and_passed_on() -> None:
    partitions = 40
    cluster = SimCluster(1, 4, voters=(1, 2, 3), settings={"follower.catch.up.partitions.max": "4"})
    cluster.start()
    client = cluster.client()

    async def move_all(nodes: list[int]) -> int:
        start = cluster.reactor.now_us()
        for number in range(partitions):
            await client.reassign(TOPIC, number, nodes)
        while len(held(cluster, partitions)) < partitions:
            await cluster.sleep(STEP_US)
        return cluster.reactor.now_us() - start

    async def story() -> None:
        await client.create_topic(TOPIC, partitions, 3)
        await move_all([1, 2, 3])
        assert await move_all([1, 2, 4]) < 3 * SETTLE_US

    cluster.run(story())
