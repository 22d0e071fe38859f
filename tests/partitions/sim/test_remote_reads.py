"""Whole brokers whose old records are only in the store. The test does the uploads itself."""

import pytest

from jepsen.simulated.client import PARTITIONS, TOPIC
from jepsen.simulated.system import SimSystem
from metadata.cluster.settings.tiering import ENABLE, URL
from partitions.broker.api.data.list_offsets import EARLIEST, MAX_TIMESTAMP
from partitions.broker.storage.remote.downloads import STALLED_US
from partitions.broker.storage.remote.folders import partition_prefix
from partitions.broker.storage.remote.objects import Packer
from partitions.broker.storage.remote.reader import RETRY_US
from partitions.clients.kafka import NodeDestination, configs
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.object_stores.seam import ObjectStoreUnavailable
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import split_batches
from partitions.testing import SimCluster
from partitions.testing.broker import CLUSTER_ID
from partitions.testing.copies import check_copies, settle
from partitions.testing.network import US
from partitions.testing.object_store import Fate
from tests.kits.broker.requests import fetch
from tests.kits.broker.storage import batch
from tests.partitions.sim.share_groups import insist

SETTINGS = {ENABLE: "true", "remote.log.copy.disable": "true", "segment.bytes": "20000"}


async def move_all(cluster):
    """Upload the sealed segments of partition 0, and remove their copies."""
    leader, named = cluster.leader(TOPIC, 0), []
    replica, objects = cluster.replicas(TOPIC, 0)[leader.node], cluster.world.bucket.objects
    prefix = partition_prefix(CLUSTER_ID, replica.topic_id, 0)
    while (plan := replica.next_upload()) is not None:
        packer = Packer(leader.disk, plan, prefix, replica.leader_epoch, 0)
        objects[packer.data_key] = packer.read(0, packer.size)
        segment, objects[segment.index_key] = packer.finish()
        replica.name_uploaded([segment], named.append)
        while not named:
            await cluster.sleep(1000)
        assert named.pop()
    replica.trim_local(replica.tiered_end_offset)
    while replica.local_start_offset < replica.tiered_end_offset:
        await cluster.sleep(1000)
    return replica


async def started(cluster, client):
    await cluster.all_alive()
    await configs.alter(client, ConfigOwnerType.BROKER, {"": {URL: "s3://b"}})
    await client.create_topic(TOPIC, PARTITIONS, 3, SETTINGS)


def test_consumers_read_both_tiers_from_any_replica_also_after_a_snapshot():
    cluster = SimCluster(1)
    cluster.start()
    client, now = cluster.client(), cluster.reactor.wall_ms()

    async def first_on(node, offset):
        request = fetch((TOPIC, 0, offset), rack_id="any", part_bytes=5000)
        address = await client.locate(NodeDestination(node))
        consumer = cluster.client()  # A connection from before a crash would break at its next use.
        (part,) = (await consumer.send(address, request, version=12)).responses[0].partitions
        return part.error_code or split_batches(part.records)[0][0].base_offset

    async def story():
        await started(cluster, client)
        await settle(cluster, TOPIC, 1)
        away = cluster.brokers[cluster.leader(TOPIC, 0).node % 3 + 1]
        away.crash()
        for at in range(40):
            time = now + (100 if at == 3 else at)
            await client.produce(TOPIC, 0, batch(-1, -1, value=bytes(1500), timestamp=time))
        await move_all(cluster)
        away.start()
        await settle(cluster, TOPIC, 1)
        assert cluster.replicas(TOPIC, 0)[away.node].local_start_offset == 36
        cluster.world.bucket.fail(ObjectStoreUnavailable("the store is away"))
        assert await first_on(away.node, 30) == ErrorCode.KAFKA_STORAGE_ERROR
        assert await first_on(away.node, 37) == 37
        cluster.world.bucket.fail(None)
        await cluster.sleep(2 * RETRY_US)
        assert [await first_on(node, 7) for node in cluster.brokers] == [7, 7, 7]
        asked = (EARLIEST, now + 2, MAX_TIMESTAMP)
        assert [await client.list_offsets(TOPIC, 0, time) for time in asked] == [0, 2, 3]
        assert await client.delete_records(TOPIC, 0, 25) == 25
        await settle(cluster, TOPIC, 1)
        assert [x.log.tier.segments.start for x in cluster.replicas(TOPIC, 0).values()] == [24] * 3

    cluster.run(story())
    check_copies(cluster, TOPIC, 1)


@pytest.mark.parametrize(
    ("first_s", "others_s", "most_s", "most_requests"), [(30, 0.01, 3, 3), (7, 7, 15, 4)]
)
def test_a_lookup_outlasts_a_stall_or_a_slow_store_and_local_readers_do_not_wait(
    first_s, others_s, most_s, most_requests
):
    cluster = SimCluster(1)
    cluster.start()
    client, now, now_us = cluster.client(), cluster.reactor.wall_ms(), cluster.reactor.now_us
    downloads = []

    def fate(operation, key, random):
        if operation != "get" or not key.endswith((".log", ".index")):
            return Fate()
        downloads.append(key)
        return Fate(int((first_s if len(downloads) == 1 else others_s) * US))

    async def look_up(address):
        schema = wire.list_offsets
        part = schema.ListOffsetsPartition(partition_index=0, timestamp=now + 2)
        topics = [schema.ListOffsetsTopic(name=TOPIC, partitions=[part])]
        request = schema.ListOffsetsRequest(replica_id=-1, topics=topics)
        response = await cluster.client().send(address, request, timeout_s=30)
        (answer,) = response.topics[0].partitions
        return answer.error_code, answer.offset

    async def story():
        await started(cluster, client)
        await settle(cluster, TOPIC, 1)
        for at in range(40):
            await client.produce(TOPIC, 0, batch(-1, -1, value=bytes(1500), timestamp=now + at))
        await move_all(cluster)
        address = await client.locate(NodeDestination(cluster.leader(TOPIC, 0).node))
        cluster.world.bucket.fate, began_us = fate, now_us()
        lookup = cluster.spawn(look_up(address))
        await cluster.sleep(STALLED_US // 2)
        response = await client.send(address, fetch((TOPIC, 0, 37)), version=12)
        assert response.responses[0].partitions[0].records
        assert len(downloads) == 1 and now_us() - began_us < STALLED_US
        assert await lookup == (0, 2)
        assert now_us() - began_us < most_s * US and len(downloads) <= most_requests

    cluster.run(story())


def test_a_share_group_gets_remote_records():
    cluster = SimCluster(1)
    system = SimSystem(cluster, 0)
    cluster.start()

    async def story():
        await started(cluster, cluster.client())
        worker = system.client("share", 0)
        await insist(cluster, worker, "send", [["send", 0, 1]])
        await settle(cluster, TOPIC, 1)
        for replica in cluster.replicas(TOPIC, 0).values():
            replica.log.roll()
        assert (await move_all(cluster)).local_start_offset == 1
        await insist(cluster, worker, "subscribe", [0])
        poll = {"key": 0, "count": 1, "done": []}
        while not (records := (await insist(cluster, worker, "poll", poll))["records"]):
            pass
        assert list(records[0][:2]) == [0, 1]

    cluster.run(story())
