"""The cluster as a whole: its quorums."""

from __future__ import annotations

from typing import Final

from partitions import wire
from partitions.client.client import Client
from partitions.client.routing import ANY, Destination

QUORUM_TOPIC: Final = "__cluster_metadata"
STORE_TOPIC: Final = "__store"
LAGGING_TOPIC: Final = "__lagging"
NEEDING_TOPIC: Final = "__needing"


async def describe_quorum(
    client: Client, to: Destination = ANY, topic: str = QUORUM_TOPIC, partition: int = 0
) -> wire.describe_quorum.DescribeQuorumResponse:
    """A quorum as one broker knows it, with error codes if it does not. This has the true
    controller: Metadata may name any broker."""
    part = wire.describe_quorum.RequestPartitionData(partition_index=partition)
    wanted = wire.describe_quorum.RequestTopicData(topic_name=topic, partitions=[part])
    return await client.send(to, wire.describe_quorum.DescribeQuorumRequest(topics=[wanted]))
