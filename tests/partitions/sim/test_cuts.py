"""Whole brokers on a network with cuts: who is told of which leader, and how soon it heals."""

from itertools import combinations

import pytest

from partitions.clients.kafka import ClientError
from partitions.clients.kafka.offsets import LATEST
from partitions.protocol import wire
from partitions.testing import SimClient, SimCluster
from partitions.testing.leader_visibility import check_healed, check_leaders
from partitions.testing.network import address_of
from tests.kits.sim.clusters import batch_of
from tests.kits.soak import first
from tests.partitions.sim.voters import caught_up

TOPIC = "words"
PARTITIONS = 6
SECOND_US = 1_000_000


async def made(cluster: SimCluster, partitions: int = PARTITIONS) -> None:
    """The topic, with three copies of everything, and all brokers in touch."""
    await cluster.all_alive()
    await cluster.client().create_topic(TOPIC, partitions, 3)
    await check_healed(cluster, TOPIC, partitions)


@pytest.mark.soak
def test_with_any_one_link_cut_every_broker_names_the_leaders_that_serve() -> None:
    """Two of the five do not vote, so they hear of the cluster from whoever does."""
    cluster = SimCluster(1, 5, voters=(1, 2, 3))
    cluster.start()

    async def story() -> None:
        await made(cluster)
        for one, other in combinations(cluster.brokers, 2):
            cluster.cut_link(one, other)
            await cluster.sleep(5 * SECOND_US)
            for _ in range(3):
                await check_leaders(cluster, TOPIC, PARTITIONS)
                await cluster.sleep(SECOND_US)
            cluster.heal()
            await check_healed(cluster, TOPIC, PARTITIONS)

    cluster.run(story(), limit_us=1000 * SECOND_US)


@pytest.mark.parametrize("voters", [(1, 2, 3), (1, 2, 3, 4, 5)])
def test_a_voter_that_the_controller_does_not_reach_follows_another(
    voters: tuple[int, ...],
) -> None:
    cluster = SimCluster(2, len(voters))
    cluster.start()

    async def story() -> None:
        await cluster.all_alive()
        controller = cluster.controller()
        assert controller is not None
        lost = next(node for node in cluster.brokers if node != controller.node)
        cluster.cut_link(controller.node, lost)
        await cluster.sleep(10 * SECOND_US)
        client = SimClient(cluster.network(), [lost])
        await client.create_topic(TOPIC, PARTITIONS, 3)
        await caught_up(cluster)
        await check_leaders(cluster, TOPIC, PARTITIONS)

    cluster.run(story())


async def shown(client: SimClient, node: int) -> int:
    """The high watermark of partition 0 that `node` tells a reader who knows nothing; -1: none."""
    m = wire.list_offsets
    part = m.ListOffsetsPartition(partition_index=0, current_leader_epoch=-1, timestamp=LATEST)
    topics = [m.ListOffsetsTopic(name=TOPIC, partitions=[part])]
    body = m.ListOffsetsRequest(replica_id=-1, topics=topics)
    try:
        return (await client.send(address_of(node), body)).topics[0].partitions[0].offset
    except ClientError:
        return -1


@pytest.mark.parametrize("seed", first(1, range(5)))
def test_a_leader_that_is_cut_off_shows_no_end_that_has_been_passed(seed: int) -> None:
    """The others may have chosen another and gone on before it gives up."""
    cluster = SimCluster(seed)
    cluster.start()
    writing = True

    async def write(client: SimClient) -> None:
        while writing:
            await client.produce(TOPIC, 0, batch_of(b"more"))
            await cluster.sleep(5_000)

    async def story() -> None:
        nonlocal writing
        await made(cluster, partitions=1)
        leader = cluster.leader(TOPIC, 0)
        assert leader is not None
        cluster.cut_off(leader.node)
        writer, reader = cluster.spawn(write(cluster.client())), cluster.client()
        seen, stop = 0, cluster.reactor.now_us() + 6 * SECOND_US
        while cluster.reactor.now_us() < stop:
            for node in cluster.brokers:
                end = await shown(reader, node)
                assert end == -1 or end >= seen, f"{end} at {node} after {seen}"
                seen = max(seen, end)
            await cluster.sleep(1_000)
        writing = False
        cluster.heal()
        await writer
        assert seen > 20, "nobody led"

    cluster.run(story())


def test_a_leader_that_lost_its_majority_is_named_by_nobody() -> None:
    """Its broker lives, and so does the controller; writes would be refused."""
    cluster = SimCluster(4, 5)
    cluster.start()

    async def story() -> None:
        await made(cluster, partitions=1)
        leader = cluster.leader(TOPIC, 0)
        assert leader is not None
        others = [cluster.brokers[node] for node in cluster.replicas(TOPIC, 0)]
        for other in others:
            if other is not leader:
                other.crash()
        topic = leader.broker.metadata.image.topic(TOPIC)
        assert topic is not None
        group = topic.partitions[0].group
        await cluster.sleep(3 * SECOND_US)
        told = {broker.broker.partitions.leader(group) for broker in cluster.running()}
        assert told == {None}
        cluster.start()
        await check_healed(cluster, TOPIC, 1)

    cluster.run(story())


def test_a_handshake_with_a_broker_that_loses_power_has_an_end() -> None:
    """Its kernel has taken the hello, so no retransmission shows that the connection is lost."""
    cluster = SimCluster(1)
    cluster.start()

    async def story() -> None:
        await cluster.all_alive()
        paused = cluster.brokers[3]
        assert paused.process is not None
        paused.process.pause(cluster.reactor.now_us() + 1000 * SECOND_US)
        for node in (1, 2):
            cluster.brokers[node].mesh.disconnect(3)
        await cluster.sleep(SECOND_US)
        paused.crash()
        paused.start()
        while any(len(broker.mesh.connected()) < 2 for broker in cluster.running()):
            await cluster.sleep(SECOND_US // 10)

    cluster.run(story(), limit_us=60 * SECOND_US)
