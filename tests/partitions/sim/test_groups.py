"""Consumer groups in simulation: moments that random faults hit too rarely."""

from collections.abc import Callable
from typing import Any

import pytest

from metadata.cluster.quorum import position
from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.coordinators.groups.coordinators import GroupCoordinators
from partitions.clients.kafka import NO_RETRY, ClientError, TopicPartition, offsets
from partitions.protocol.errors import KafkaError
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.testing import SimBroker, SimClient, SimCluster
from partitions.testing.copies import settle

SHORT_US = 20_000
ONE_PARTITION = {"offsets.topic.num.partitions": "1"}


async def commit(client: SimClient, topic: str, offset: int) -> None:
    await offsets.commit(client, "g", {TopicPartition(topic, 0): offset})


async def begun(cluster: SimCluster) -> tuple[SimClient, SimBroker]:
    """A client that has committed offset 10, and the broker that coordinates."""
    client = cluster.client()
    await client.create_topic("t", 1, 3)
    await commit(client, "t", 10)
    await settle(cluster, CONSUMER_OFFSETS, 1)
    leader = cluster.leader(CONSUMER_OFFSETS, 0)
    assert leader is not None
    return client, leader


def hand_over(cluster: SimCluster, leader: SimBroker) -> None:
    """Have one of the others take the leadership."""
    replica = cluster.replicas(CONSUMER_OFFSETS, 0)[leader.node]
    target = next(broker for broker in cluster.running() if broker is not leader)
    replica.group_handle.node.transfer(target.replica)
    replica.group_handle.mark_dirty()


async def until_led_by_another(cluster: SimCluster, former: SimBroker) -> SimBroker:
    while True:
        leader = cluster.leader(CONSUMER_OFFSETS, 0)
        if leader is not None and leader is not former:
            return leader
        await cluster.sleep(1_000)


def coordinator_on(broker: SimBroker) -> GroupCoordinator | None:
    """The one that has loaded there, if it has."""
    try:
        return broker.broker.services.coordinators.groups.find("g")
    except KafkaError:
        return None


async def until_loaded_by_another(cluster: SimCluster, former: SimBroker) -> GroupCoordinator:
    leader = await until_led_by_another(cluster, former)
    while (coordinator := coordinator_on(leader)) is None:
        await cluster.sleep(1_000)
    return coordinator


@pytest.mark.parametrize("voters", [(1, 2, 3), (1,)])
def test_a_coordinator_drops_offsets_in_topics_that_were_deleted_before_its_time(
    voters: tuple[int, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    """With one voter, two of the brokers have their image and its position from it."""
    monkeypatch.setattr(GroupCoordinators, "image_changed", lambda self, delta: None)
    cluster = SimCluster(7, 3, voters=voters, settings=ONE_PARTITION)
    cluster.start()

    async def work() -> None:
        client, former = await begun(cluster)
        await client.create_topic("kept", 1, 3)
        await client.delete_topic("t")
        coordinator = coordinator_on(former)
        if coordinator is not None:
            assert list(coordinator.offsets("g")) == [("t", 0)], "nobody has heard"
        hand_over(cluster, former)
        coordinator = await until_loaded_by_another(cluster, former)
        while coordinator.offsets("g"):
            await cluster.sleep(SHORT_US)
        assert coordinator.knows_topics

    cluster.run(work())


def behind_the_former_coordinator() -> None:
    """A broker comes to coordinate before it hears of a topic that the former one knew."""
    cluster = SimCluster(8, 3, voters=(1,), settings=ONE_PARTITION)
    cluster.start()

    async def work() -> None:
        client, former = await begun(cluster)
        behind = next(b for b in cluster.running() if b is not former and b.node != 1)
        metadata: Any = behind.broker.metadata
        apply, metadata.committed = metadata.committed, lambda index, offset: None
        await client.create_topic("new", 1, 3)
        assert behind.broker.metadata.image.topic("new") is None
        await commit(client, "new", 5)
        replica = cluster.replicas(CONSUMER_OFFSETS, 0)[former.node]
        replica.group_handle.node.transfer(behind.replica)
        replica.group_handle.mark_dirty()
        coordinator = await until_loaded_by_another(cluster, former)
        assert coordinator is coordinator_on(behind)
        await cluster.sleep(1_000_000)
        metadata.committed = apply
        await client.create_topic("more", 1, 3)
        while not coordinator.knows_topics:
            await cluster.sleep(SHORT_US)
        await cluster.sleep(1_000_000)
        assert sorted(coordinator.offsets("g")) == [("new", 0), ("t", 0)]

    cluster.run(work())


def test_a_coordinator_whose_image_is_behind_drops_no_offsets() -> None:
    behind_the_former_coordinator()


def test_and_would_if_it_went_by_that_image(monkeypatch: pytest.MonkeyPatch) -> None:
    def at_once(client: Any, on_done: Callable[[bool], None]) -> None:
        on_done(True)

    monkeypatch.setattr(position, "catch_up", at_once)
    with pytest.raises(AssertionError):
        behind_the_former_coordinator()


def test_the_log_is_compacted_and_the_next_coordinator_knows_everything() -> None:
    cluster = SimCluster(9, 3, settings=ONE_PARTITION)
    cluster.start()

    async def work() -> None:
        client, former = await begun(cluster)
        client.retry = NO_RETRY
        for offset in range(11, 300):
            await commit(client, "t", offset)
        replicas = cluster.replicas(CONSUMER_OFFSETS, 0).values()
        while max(replica.log.size_bytes for replica in replicas) > 10_000:  # 30 kB were written
            await cluster.sleep(SHORT_US)
        hand_over(cluster, former)
        coordinator = await until_loaded_by_another(cluster, former)
        assert coordinator.offsets("g")["t", 0].offset == 299

    cluster.run(work())


def test_a_coordinator_that_has_not_heard_of_a_deletion_yet_returns_no_offset() -> None:
    cluster = SimCluster(8, 3, voters=(1,), settings=ONE_PARTITION)
    cluster.start()

    async def work() -> None:
        client, former = await begun(cluster)
        behind = next(b for b in cluster.running() if b is not former and b.node != 1)
        replica = cluster.replicas(CONSUMER_OFFSETS, 0)[former.node]
        replica.group_handle.node.transfer(behind.replica)
        replica.group_handle.mark_dirty()
        await until_loaded_by_another(cluster, former)
        assert await offsets.committed(client, "g")
        metadata: Any = behind.broker.metadata
        apply, metadata.committed = metadata.committed, lambda index, offset: None
        admin = SimClient(cluster.network(), [1])
        await admin.delete_topic("t")
        await admin.create_topic("t", 1, 3)
        client.patience_us = 3_000_000
        with pytest.raises(ClientError, match="COORDINATOR_LOAD_IN_PROGRESS"):
            await offsets.committed(client, "g")
        metadata.committed = apply
        await admin.create_topic("more", 1, 3)
        assert not await offsets.committed(client, "g")

    cluster.run(work())
