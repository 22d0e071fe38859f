"""Creates topics and partitions through one broker."""

from typing import Any

from partitions.protocol import wire
from partitions.testing import SimCluster
from tests.partitions.sim.topic_kit import ask

TIMEOUT_MS = 20_000


async def create(cluster: SimCluster, name: str, partitions: int = 6, *, through: int = 1) -> None:
    """Send one request to one broker, and take no error for an answer."""
    m = wire.create_topics
    topic = m.CreatableTopic(
        name=name, num_partitions=partitions, replication_factor=3, assignments=[], configs=[]
    )
    body = m.CreateTopicsRequest(topics=[topic], timeout=TIMEOUT_MS, validate_only=False)
    (made,) = (await ask(cluster, through, 5, body)).topics
    assert made.error_code == 0, made


async def grow(cluster: SimCluster, name: str, count: int) -> None:
    m = wire.create_partitions
    topic = m.CreatePartitionsTopic(name=name, count=count, assignments=None)
    body = m.CreatePartitionsRequest(topics=[topic], timeout=TIMEOUT_MS, validate_only=False)
    (grown,) = (await ask(cluster, 1, 1, body)).results
    assert grown.error_code == 0, grown


def missing(cluster: SimCluster, name: str, partitions: int) -> dict[int, Any]:
    """By running broker, the partitions whose leader it could not name at this moment."""
    found = {}
    for broker in cluster.running():
        topic = broker.broker.metadata.image.topic(name)
        known = () if topic is None else topic.partitions
        leader = broker.broker.partitions.leader
        led = [number for number, part in enumerate(known) if leader(part.group) is not None]
        found[broker.node] = set(range(partitions)).difference(led)
    return {node: numbers for node, numbers in found.items() if numbers}
