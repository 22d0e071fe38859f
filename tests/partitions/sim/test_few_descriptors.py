"""Brokers with many more partitions than descriptors."""

import pytest

from partitions.testing import SimCluster
from tests.kits.sim.clusters import batch_of

TOPIC = "wide"
PARTITIONS = 60


@pytest.mark.parametrize("end", ["crash", "kill", "stop"])
def test_all_partitions_are_written_and_read_across_a_restart(end: str) -> None:
    cluster = SimCluster(1, 1)
    broker = cluster.brokers[1]
    broker.spare_descriptors = 10
    cluster.start()

    async def story() -> None:
        client = cluster.client()
        await client.create_topic(TOPIC, PARTITIONS, 1)
        for turn in range(2):
            for number in range(PARTITIONS):  # together more than a segment of the write-ahead log
                assert await client.produce(TOPIC, number, batch_of(bytes(12_000))) == turn
        assert broker.disk.descriptors_max < PARTITIONS
        if end == "stop":
            await broker.stop()
        else:
            getattr(broker, end)()
        broker.start()
        for number in range(PARTITIONS):
            fetched = await client.fetch(TOPIC, number, 0)
            assert (fetched.high_watermark, fetched.records.count(bytes(12_000))) == (2, 2)

    cluster.run(story())
    assert broker.failure is None
