"""A consumer without a session costs little for its partitions that have no news."""

import pytest

from bench.counts.tally import CALLS, Tally
from partitions.clients.kafka import ANY, Client, TopicPartition, records, topics
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from raftlog.testing.network import PERFECT
from tests.kits.broker.requests import fetch

pytestmark = pytest.mark.sim
PARTITIONS, RECORDS, WRITERS = 300, 200, 4
CALLS_OF_A_QUIET_PARTITION = 10


@pytest.fixture
def cluster():
    cluster = SimCluster(1, nodes=1, whole_trace=False)
    cluster.world.network.set_quality(PERFECT)
    cluster.start()

    async def create():
        await topics.create(client_of(cluster), "t", PARTITIONS, 1)
        await cluster.sleep(5_000_000)

    cluster.run(create())
    return cluster


def client_of(cluster):
    return Client(cluster.network(), cluster.bootstrap)


async def poll(client, offsets, **fields):
    request = fetch(*[("t", *each) for each in enumerate(offsets)], isolation_level=1, **fields)
    (topic,) = (await client.request(ANY, request, version=12)).responses
    return [part.high_watermark for part in topic.partitions]


def test_a_partition_without_news_takes_few_calls(cluster):
    client, calls = client_of(cluster), {}
    for count in (1, 100, PARTITIONS):
        tally = Tally(is_broker=False)
        tally.start()
        try:
            cluster.run(poll(client, [0] * count, max_wait=0))
        finally:
            calls[count] = tally.stop()[CALLS]
    assert 1 < (calls[PARTITIONS] - calls[100]) / 200 <= CALLS_OF_A_QUIET_PARTITION


def test_a_trickle_is_read_with_few_fetches(cluster):
    network, fetches = cluster.network(), []
    batch = bytes(build_batch([Record(value=b"v")], base_timestamp=network.wall_ms()))

    async def write(first):
        client = client_of(cluster)
        for number in range(first, RECORDS, WRITERS):
            await records.produce(client, TopicPartition("t", number), batch)

    async def read():
        client, offsets = client_of(cluster), [0] * PARTITIONS
        while sum(offsets) < RECORDS:
            fetches.append(offsets := await poll(client, offsets))
            await network.sleep(0.001)

    cluster.run(network.gather([read(), *map(write, range(WRITERS))]))
    assert len(fetches) <= RECORDS / 20
