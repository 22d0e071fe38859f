"""Requests the compaction of a topic, and reads its progress."""

from collections.abc import Sequence

from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import unless_lacking
from partitions.clients.kafka.routing import CONTROLLER, Destination
from partitions.protocol import wire


async def request(client: Client, topic: str, after_ms: int = 0) -> int:
    """Ask all replicas to compact a topic, and return the request's timestamp, later than
    `after_ms`."""
    wanted = wire.compact_topic.CompactTopicRequest(topic=topic, after_time=after_ms)
    return (await client.request(CONTROLLER, wanted, idempotent=True)).request_time


async def replicas(
    client: Client, broker: Destination, topic: str
) -> Sequence[wire.describe_compaction.CompactedReplica] | None:
    """Return how far a broker has compacted its replicas of a topic, or None if it lacks this
    API."""
    wanted = wire.describe_compaction.DescribeCompactionRequest(topic=topic)
    response = await unless_lacking(client.request(broker, wanted))
    return None if response is None else response.partitions
