"""Wait for the move of a simulated partition, and read what it holds."""

from metadata.cluster.image import Topic
from partitions.protocol.records import iter_records, split_batches
from partitions.testing import SimCluster
from partitions.testing.client import SimClient

TOPIC = "words"
STEP_US = 10_000


async def settled(cluster: SimCluster, nodes: list[int]) -> None:
    """Until exactly these brokers have the partition, and all know that."""
    while not all(
        _is_settled(broker.broker.metadata.image.topic(TOPIC), nodes)
        for broker in cluster.running()
    ) or sorted(cluster.replicas(TOPIC, 0)) != sorted(nodes):
        await cluster.sleep(STEP_US)


def _is_settled(topic: Topic | None, nodes: list[int]) -> bool:
    assert topic is not None
    part = topic.partitions[0]
    return not part.former and [each.node for each in part.replicas] == nodes


async def read(client: SimClient) -> list[bytes]:
    """All values, from the leader."""
    found, offset = [], 0
    end = await client.list_offsets(TOPIC, 0)
    while offset < end:
        fetched = await client.fetch(TOPIC, 0, offset)
        for header, batch in split_batches(fetched.records):
            found += [record.value or b"" for record in iter_records(batch)]
            offset = header.next_offset
    return found
