"""The voters of the metadata quorum change while the cluster serves."""

import pytest

from metadata.cluster.quorum import client as registering
from metadata.cluster.quorum import controller
from metadata.cluster.quorum.controller_operations import REMOVE_BROKER
from partitions.broker.api import ControllerReply
from partitions.protocol.errors import ErrorCode
from partitions.testing import SimCluster
from raftlog.types import Configuration
from tests.kits.metadata.samples import FORMER_FEATURES
from tests.kits.sim.clusters import batch_of
from tests.kits.soak import first
from tests.partitions.sim.voters import members, until_voters


def test_a_quorum_of_one_grows_to_three_and_five_and_loses_its_initial_voter() -> None:
    cluster = SimCluster(1, 5, voters=(1,))
    cluster.start()
    client = cluster.client()

    async def story() -> None:
        await cluster.all_alive()
        await client.create_topic("words", 1, 1)
        for node in (2, 3, 4, 5):
            await client.change_voter(cluster.brokers[node].replica, vote=True)
        await until_voters(cluster, 1, 2, 3, 4, 5)
        await client.change_voter(cluster.brokers[1].replica, vote=False)
        await until_voters(cluster, 2, 3, 4, 5)
        while (controller := cluster.controller()) is None:
            await cluster.sleep(10_000)
        assert controller.node != 1
        controller.crash()
        await client.create_topic("more", 3, 1)

    cluster.run(story())


def test_the_cluster_goes_on_and_restarts_without_any_of_its_initial_voters() -> None:
    cluster = SimCluster(2, 6, voters=(1, 2, 3))
    cluster.start()
    client = cluster.client()

    async def story() -> None:
        await cluster.all_alive()
        for initial_voter in (1, 2, 3):
            await client.change_voter(cluster.brokers[initial_voter + 3].replica, vote=True)
            await client.change_voter(cluster.brokers[initial_voter].replica, vote=False)
        await until_voters(cluster, 4, 5, 6)
        for initial_voter in (1, 2, 3):
            cluster.brokers[initial_voter].crash()
        while len(cluster.brokers[4].broker.metadata.image.unfenced()) > 3:
            await cluster.sleep(10_000)
        await client.create_topic("words", 1, 3)
        for other in (4, 5, 6):
            cluster.brokers[other].crash()
        for other in (4, 5, 6):
            cluster.brokers[other].start()
        assert await client.produce("words", 0, batch_of(b"1")) == 0

    cluster.run(story())


def test_a_voter_with_a_new_disk_votes_again() -> None:
    cluster = SimCluster(3, 3)
    cluster.start()
    client = cluster.client()
    lost = cluster.brokers[3]

    async def story() -> None:
        await client.create_topic("words", 1, 3)
        lost.crash()
        lost.lose_disk()
        lost.format([cluster.brokers[1], cluster.brokers[2]])
        lost.start()
        await until_voters(cluster, 1, 2, 3)
        while lost.replica not in (members(cluster) or Configuration(())).voters:
            await cluster.sleep(10_000)
        cluster.brokers[1].crash()
        await client.create_topic("more", 1, 1)

    cluster.run(story())


@pytest.mark.parametrize("seed", first(2, range(10)))
def test_a_change_is_completed_whoever_dies(seed: int) -> None:
    cluster = SimCluster(seed, 5, voters=(1, 2, 3))
    cluster.start()
    client = cluster.client()
    random = cluster.world.random

    async def kill_some() -> None:
        for _ in range(10):
            await cluster.sleep(random.randrange(500_000))
            victim = cluster.controller() or random.choice(cluster.running())
            victim.crash()
            await cluster.sleep(random.randrange(1_000_000))
            victim.start()

    async def story() -> None:
        await cluster.all_alive()
        await client.create_topic("words", 1, 3)
        killing = cluster.spawn(kill_some())
        await client.change_voter(cluster.brokers[4].replica, vote=True)
        await client.change_voter(cluster.brokers[1].replica, vote=False)
        await client.change_voter(cluster.brokers[5].replica, vote=True)
        await client.change_voter(cluster.brokers[2].replica, vote=False)
        await killing
        await until_voters(cluster, 3, 4, 5)
        assert await client.produce("words", 0, batch_of(b"1")) == 0

    cluster.run(story())


@pytest.fixture
def upgraded(monkeypatch: pytest.MonkeyPatch) -> SimCluster:
    """A cluster that is still at feature level 1: the metadata cannot have its voters."""
    with monkeypatch.context() as former:
        former.setattr(controller, "LEVEL_MAX", 1)
        former.setattr(registering, "FEATURES", FORMER_FEATURES)
        cluster = SimCluster(1, 4, voters=(1, 2, 3))
        cluster.start()
        cluster.run(cluster.all_alive())
    return cluster


def test_before_the_end_of_an_upgrade_a_voter_with_a_new_disk_votes_again(
    upgraded: SimCluster,
) -> None:
    lost = upgraded.brokers[3]

    async def story() -> None:
        lost.crash()
        lost.lose_disk()
        lost.format([upgraded.brokers[1], upgraded.brokers[2]])
        lost.start()
        while lost.replica not in (members(upgraded) or Configuration(())).voters:
            await upgraded.sleep(10_000)

    upgraded.run(story())


def test_before_the_end_of_an_upgrade_no_voter_is_removed(upgraded: SimCluster) -> None:
    upgraded.brokers[3].kill()
    replies: list[ControllerReply] = []

    async def story() -> None:
        await upgraded.sleep(5_000_000)
        access = upgraded.brokers[1].broker.control.access
        access.call(REMOVE_BROKER, {"items": [{"node": 3}]}, replies.append)
        while not replies:
            await upgraded.sleep(10_000)

    upgraded.run(story())
    assert replies[0].items[0].error is ErrorCode.POLICY_VIOLATION


def test_the_controller_moves_to_where_an_observer_is_reached() -> None:
    cluster = SimCluster(1, 5, voters=(1, 2, 3))
    cluster.start()
    client, observer = cluster.client(), cluster.brokers[5]

    async def story() -> None:
        await cluster.all_alive()
        first = cluster.controller()
        assert first is not None
        cluster.cut_link(first.node, observer.node)
        while cluster.controller() in (None, first):
            await cluster.sleep(10_000)
        await client.create_topic("words", 10, 1)
        for partition in range(10):
            await client.produce("words", partition, batch_of(b"1"))
        observer.kill()
        observer.start()
        while not observer.broker.registered:
            await cluster.sleep(10_000)

    cluster.run(story())
