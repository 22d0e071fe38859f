"""Requests a share group's delivery state in one partition, such as its number of unfinished
records, from the partition's leader."""

from __future__ import annotations

from partitions.client.client import Client
from partitions.client.routing import LeaderDestination, TopicPartition
from partitions.wire import describe_share_partition as schema


async def describe(
    client: Client, group: str, topic_partition: TopicPartition
) -> schema.DescribeSharePartitionResponse:
    """Ask a partition's leader for a share group's state in that partition.

    Raise UNSUPPORTED_VERSION if the leader or the share coordinator runs too old a release.
    """
    request = schema.DescribeSharePartitionRequest(
        group_id=group, topic=topic_partition.topic, partition=topic_partition.partition
    )
    return await client.request(LeaderDestination(*topic_partition), request)
