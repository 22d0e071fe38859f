"""Describes the cluster's Raft quorums, such as that of the metadata."""

from typing import Final

from metadata.cluster.feature_levels import LEVEL_FEATURE
from partitions.clients.kafka.client import Client
from partitions.clients.kafka.routing import ANY, Destination
from partitions.protocol import wire

QUORUM_TOPIC: Final = "__cluster_metadata"
STORE_TOPIC: Final = "__store"
LAGGING_TOPIC: Final = "__lagging"
NEEDING_TOPIC: Final = "__needing"


async def describe_quorum(
    client: Client,
    to: Destination = ANY,
    topic: str = QUORUM_TOPIC,
    partition: int = 0,
    *,
    timeout_s: float | None = None,
) -> wire.describe_quorum.DescribeQuorumResponse:
    """Return one broker's view of a Raft quorum, with error codes if the broker does not know it.

    Use this to find the real controller: a Metadata response may name any broker as controller.
    """
    part = wire.describe_quorum.RequestPartitionData(partition_index=partition)
    wanted = wire.describe_quorum.RequestTopicData(topic_name=topic, partitions=[part])
    request = wire.describe_quorum.DescribeQuorumRequest(topics=[wanted])
    return await client.send(to, request, timeout_s=timeout_s)


async def feature_level(client: Client) -> int:
    """Return the cluster's feature level, or 0 if it has none."""
    request = wire.api_versions.ApiVersionsRequest(
        client_software_name="quorate", client_software_version="1"
    )
    features = (await client.request(ANY, request, version=3)).finalized_features
    return next((each.max_version_level for each in features if each.name == LEVEL_FEATURE), 0)
