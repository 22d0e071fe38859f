"""Whole brokers on links that producers keep full, on virtual time."""

from unittest.mock import Mock

import pytest

from partitions.broker.ops import raft_metrics
from partitions.testing import SimCluster
from raftlog.core import send_budget
from tests.kits.sim.clusters import batch_of
from tests.kits.sim.reassignments import STEP_US, TOPIC, read, settled


async def create_led_by_broker_1(cluster, client):
    await client.create_topic(TOPIC, 1, 3)
    await client.create_topic("flood", 3, 3)
    placed = {(TOPIC, 0): [1, 2, 3]} | {("flood", n): [1, 2, 4] for n in range(3)}
    for where, nodes in placed.items():
        await client.reassign(*where, [1])
        while list(cluster.replicas(*where)) != [1]:
            await cluster.sleep(STEP_US)
        await client.reassign(*where, nodes)
    await settled(cluster, [1, 2, 3])
    for _ in range(10):
        await client.produce(TOPIC, 0, batch_of(bytes(10_000)))


@pytest.mark.parametrize("is_cold", [False, True])
def test_move_ends_beside_a_flood_and_no_replica_counts_as_offline(monkeypatch, is_cold):
    monkeypatch.setattr(send_budget, "UNSENT_BYTES", 10_000)
    cluster = SimCluster(1, 4, voters=(1, 2, 3), settings={"raft.max.append.bytes": "20000"})
    cluster.start()
    client, leader = cluster.client(), cluster.brokers[1]
    offline, waiting, is_over = set(), set(), False

    async def write(topic, partition, size):
        writer = cluster.client()
        while not is_over:
            await writer.produce(topic, partition, batch_of(bytes(size)))
            await cluster.sleep(5 * STEP_US)

    async def watch():
        manager, engine = leader.broker.manager, leader.broker.engine
        while not is_over:
            part = leader.broker.metadata.image.topic(TOPIC).partitions[0]
            everybody = part.replicas + part.removing
            offline.update(each for each in everybody if manager.is_offline(part.group, each))
            await cluster.sleep(STEP_US // 10)
        for name, rows in raft_metrics.rows(engine, Mock(), {4}):
            if name == "quorate_peer_waiting_groups":
                waiting.update(labels for labels, count in rows() if count)

    async def story():
        nonlocal is_over
        await create_led_by_broker_1(cluster, client)
        if is_cold:
            leader.disk.keeps_pages = False
            leader.disk.evict("partitions")
        cluster.world.network.degrade(1, 4, bytes_per_s=200_000)
        work = [watch(), write(TOPIC, 0, 10), *[write("flood", n, 10_000) for n in range(3)]]
        tasks = [cluster.spawn(each) for each in work]
        began_us = cluster.reactor.now_us()
        await client.reassign(TOPIC, 0, [1, 2, 4])
        await settled(cluster, [1, 2, 4])
        assert cluster.reactor.now_us() - began_us < 6_000_000
        is_over = True
        for task in tasks:
            await task
        assert len(await read(client)) > 10

    cluster.run(story())
    assert waiting == {("4",)}
    assert not offline
