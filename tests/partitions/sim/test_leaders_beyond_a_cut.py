"""Five brokers are cut into three and two. A client that asks only one broker finds the leaders and
coordinators on the other side."""

import pytest

from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.testing import SimClient, SimCluster
from partitions.testing.leader_visibility import check_healed
from partitions.testing.network import address_of
from tests.kits.sim.clusters import batch_of

TOPIC = "words"
PARTITIONS = 5
SECOND_US = 1_000_000


async def made(cluster: SimCluster, topic: str = TOPIC) -> tuple[list[int], list[int]]:
    """(the three, the two); partition 0 of `topic` has its majority among the two."""
    await cluster.all_alive()
    await cluster.client().create_topic(TOPIC, PARTITIONS, 3)
    await check_healed(cluster, TOPIC, PARTITIONS)
    two = sorted(cluster.replicas(topic, 0))[:2]
    return [node for node in cluster.brokers if node not in two], two


async def cut(cluster: SimCluster, three: list[int], two: list[int]) -> None:
    for one in three:
        for other in two:
            cluster.cut_link(one, other)
    await cluster.sleep(10 * SECOND_US)


def client_of(cluster: SimCluster, node: int) -> SimClient:
    client = SimClient(cluster.network(), [node])
    client.patience_us = 8 * SECOND_US
    return client


@pytest.mark.parametrize("seed", range(2))
def test_every_partition_is_served_also_after_its_leader_has_changed(seed: int) -> None:
    cluster = SimCluster(seed, 5)
    cluster.start()

    async def story() -> None:
        three, two = await made(cluster)
        clients = [client_of(cluster, node) for node in (three[0], two[0])]
        await clients[0].produce(TOPIC, 0, batch_of(b"before"))  # it has seen the leader's epoch
        await cut(cluster, three, two)
        for client in clients:
            for number in range(PARTITIONS):
                await client.produce(TOPIC, number, batch_of(b"during"))
        for number in range(PARTITIONS):
            replicas, old = cluster.replicas(TOPIC, number), cluster.leader(TOPIC, number).node
            new = next(node for node in replicas if node != old and (node in two) == (old in two))
            replicas[old].group_handle.transfer(cluster.brokers[new].replica)
            await cluster.sleep(SECOND_US // 10)
            for client in clients:
                offset = await client.produce(TOPIC, number, batch_of(b"after"))
                assert (await client.fetch(TOPIC, number, offset)).node == new
        cluster.heal()
        await check_healed(cluster, TOPIC, PARTITIONS)

    cluster.run(story(), limit_us=300 * SECOND_US)


def test_a_broker_that_starts_without_a_controller_leaves_the_lead_to_one_that_serves() -> None:
    """It accepts no clients before it has registered."""
    cluster = SimCluster(5, 5)
    cluster.start()

    async def story() -> None:
        await made(cluster)
        topic = cluster.brokers[1].broker.metadata.image.topic(TOPIC)
        preferred, other, _ = topic.partitions[0].replicas
        two = [preferred.node, other.node]
        three = [node for node in cluster.brokers if node not in two]
        await cut(cluster, three, two)
        cluster.brokers[preferred.node].kill()
        await cluster.sleep(3 * SECOND_US)
        cluster.brokers[preferred.node].start()
        group = topic.partitions[0].group
        late, serving = [cluster.brokers[node].broker.manager.replicas[group] for node in two]
        while not late.is_leader:
            if serving.is_leader:  # an election can have either result
                serving.group_handle.transfer(preferred)
            await cluster.sleep(SECOND_US // 100)
        await cluster.sleep(5 * SECOND_US)
        assert serving.is_leader
        cluster.heal()
        await check_healed(cluster, TOPIC, PARTITIONS)
        assert not cluster.brokers[preferred.node].broker.draining.active

    cluster.run(story())


async def coordinator(client: SimClient, node: int, group: str) -> int:
    request = wire.find_coordinator.FindCoordinatorRequest(key=group, key_type=0)
    return (await client.send(address_of(node), request, version=3)).node_id


def test_a_coordinator_among_the_two_is_found_and_listed() -> None:
    cluster = SimCluster(3, 5)
    cluster.start()
    offsets = "__consumer_offsets"

    async def story() -> None:
        await cluster.all_alive()
        client = cluster.client()
        await coordinator(client, 1, "any")
        three, two = await made(cluster, offsets)
        partition_of = cluster.brokers[1].broker.services.coordinators.groups.partition_of
        group = next(name for name in "abcdefgh" if partition_of(name) == 0)
        await cut(cluster, three, two)
        named = set()
        for _ in range(3):
            named.add(await coordinator(client, three[0], group))
            await cluster.sleep(SECOND_US)
        assert named == set(two)
        listed = (await client.metadata(["unknown"], address_of(three[0]))).brokers
        assert {broker.node_id for broker in listed} == set(cluster.brokers)

    cluster.run(story())


def test_brokers_whose_processes_have_ended_are_not_named() -> None:
    cluster = SimCluster(4, 5)
    cluster.start()

    async def story() -> None:
        three, two = await made(cluster)
        for node in two:
            cluster.brokers[node].kill()
        await cluster.sleep(10 * SECOND_US)
        answer = await cluster.client().metadata([TOPIC], address_of(three[0]))
        assert answer.topics[0].partitions[0].error_code == ErrorCode.LEADER_NOT_AVAILABLE
        assert [broker.node_id for broker in answer.brokers] == three

    cluster.run(story())
