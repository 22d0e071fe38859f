"""Share groups in a new cluster, and on a broker whose image is behind."""

from contextlib import suppress
from typing import Any

import pytest

from jepsen.simulated.client import PARTITIONS, TOPIC
from jepsen.simulated.system import SimSystem
from metadata.cluster.quorum import position
from partitions.clients.kafka import ClientError, CoordinatorDestination
from partitions.clients.kafka.groups.share_consumer import ShareConsumer
from partitions.protocol import wire
from partitions.protocol.internal_topics import SHARE_GROUP_STATE
from partitions.testing import SimCluster
from partitions.testing.copies import settle
from tests.partitions.sim.share_groups import group_in, insist


async def ask(cluster: SimCluster, body: Any) -> Any:
    """The first answer of the coordinator of group `other`."""
    client = group_in(cluster).client()
    while True:
        with suppress(ClientError):
            address = await client.locate(CoordinatorDestination("other"))
            await cluster.sleep(500_000)  # it loads
            return await client.send(address, body, version=0)
        await cluster.sleep(50_000)


async def set_offset(cluster: SimCluster) -> int:
    """The partition's error code."""
    m = wire.alter_share_group_offsets
    part = m.AlterShareGroupOffsetsRequestPartition(partition_index=0, start_offset=0)
    topic = m.AlterShareGroupOffsetsRequestTopic(topic_name=TOPIC, partitions=[part])
    body = m.AlterShareGroupOffsetsRequest(group_id="other", topics=[topic])
    answer = await ask(cluster, body)
    return int(answer.responses[0].partitions[0].error_code)


@pytest.mark.parametrize("seed", range(3))
def test_offsets_are_set_in_a_new_cluster(seed: int) -> None:
    cluster = SimCluster(seed)
    cluster.start()

    async def story() -> None:
        await cluster.client().create_topic(TOPIC, PARTITIONS, 3)
        assert cluster.brokers[1].broker.metadata.image.topic(SHARE_GROUP_STATE) is None
        assert await set_offset(cluster) == 0

    cluster.run(story())


def first_offset_on_a_leader_that_is_behind() -> int:
    """The group's `earliest` is acknowledged, and not in the leader's image for a second."""
    cluster = SimCluster(1, voters=(1,), settings={"unsafe.kafka.defaults": "true"})
    system = SimSystem(cluster, 0)
    cluster.start()

    async def story() -> int:
        await cluster.client().create_topic(TOPIC, PARTITIONS, 3)
        await set_offset(cluster)  # the internal topics exist
        await settle(cluster, TOPIC, PARTITIONS)
        key = next(n for n in range(PARTITIONS) if cluster.leader(TOPIC, n).node != 1)
        worker = system.client("share", 0)
        await insist(cluster, worker, "send", [["send", key, 1]])
        metadata: Any = cluster.leader(TOPIC, key).broker.metadata
        apply, metadata.committed = metadata.committed, lambda index, offset: None
        await insist(cluster, worker, "subscribe", [key])
        poll, until_us = {"key": key, "count": 1, "done": []}, cluster.reactor.now_us() + 1_000_000
        while cluster.reactor.now_us() < until_us:
            assert not (await insist(cluster, worker, "poll", poll))["records"]
        metadata.committed = apply
        await cluster.client().create_topic("more", 1, 3)
        await insist(cluster, worker, "send", [["send", key, 2]])
        while not (records := (await insist(cluster, worker, "poll", poll))["records"]):
            pass
        return int(records[0][0])

    return cluster.run(story())


def test_a_leader_whose_image_is_behind_skips_no_records() -> None:
    assert first_offset_on_a_leader_that_is_behind() == 0


def test_and_would_if_it_went_by_that_image(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(position, "catch_up", lambda client, on_done: on_done(True))
    assert first_offset_on_a_leader_that_is_behind() == 1


def test_the_epoch_of_a_share_session_wraps() -> None:
    cluster, failures = SimCluster(1), []
    cluster.start()

    async def story() -> None:
        await cluster.client().create_topic(TOPIC, 1, 3)
        worker = ShareConsumer(group_in(cluster).client(), "g", "m", TOPIC, failures.append)
        while not any(each._epoch > 1 for each in worker._sessions.values()):
            await worker.fetch(1, 0.2)
        (session,) = worker._sessions.values()
        services = cluster.leader(TOPIC, 0).broker.services
        served = services.for_shares.share_sessions._sessions["g", "m"]
        session._epoch, served.epoch = 2**31 - 1, 2**31 - 2
        failures.clear()
        await worker.fetch(1, 0.2)
        assert (failures, served.epoch) == ([], 1)

    cluster.run(story())
