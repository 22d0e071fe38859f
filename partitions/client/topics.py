"""Creating, growing and deleting topics, and moving their partitions."""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence

from partitions import wire
from partitions.client.client import Client
from partitions.client.routing import CONTROLLER, TopicPartition, by_topic
from partitions.errors import ErrorCode


async def create(
    client: Client,
    name: str,
    partitions: int = -1,
    replication_factor: int = -1,
    configs: Mapping[str, str] | None = None,
    *,
    exist_ok: bool = False,
    validate_only: bool = False,
) -> None:
    """Create a topic. -1 is the cluster's default."""
    topic = wire.create_topics.CreatableTopic(
        name=name,
        num_partitions=partitions,
        replication_factor=replication_factor,
        configs=[
            wire.create_topics.CreatableTopicConfig(name=key, value=value)
            for key, value in (configs or {}).items()
        ],
    )
    request = wire.create_topics.CreateTopicsRequest(
        topics=[topic], timeout=client.broker_timeout_ms, validate_only=validate_only
    )
    accept = [ErrorCode.TOPIC_ALREADY_EXISTS] if exist_ok else []
    await client.request(CONTROLLER, request, accept=accept, idempotent=exist_ok or validate_only)


async def delete(client: Client, name: str, *, missing_ok: bool = False) -> None:
    """Delete a topic."""
    request = wire.delete_topics.DeleteTopicsRequest(
        topic_names=[name],
        topics=[wire.delete_topics.DeleteTopicState(name=name)],
        timeout=client.broker_timeout_ms,
    )
    accept = [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION] if missing_ok else []
    await client.request(CONTROLLER, request, accept=accept, idempotent=missing_ok)


async def grow(client: Client, name: str, count: int) -> None:
    """Add partitions, so that the topic has `count`."""
    topic = wire.create_partitions.CreatePartitionsTopic(name=name, count=count, assignments=None)
    request = wire.create_partitions.CreatePartitionsRequest(
        topics=[topic], timeout=client.broker_timeout_ms
    )
    await client.request(CONTROLLER, request)


async def reassign(
    client: Client,
    plan: Mapping[TopicPartition, Sequence[int] | None],
    accept: Container[int] = (),
) -> wire.alter_partition_reassignments.AlterPartitionReassignmentsResponse:
    """Begin to move partitions to these nodes, the preferred leader first. None cancels a move."""
    topics = [
        wire.alter_partition_reassignments.ReassignableTopic(
            name=name,
            partitions=[
                wire.alter_partition_reassignments.ReassignablePartition(
                    partition_index=number, replicas=plan[TopicPartition(name, number)]
                )
                for number in numbers
            ],
        )
        for name, numbers in by_topic(plan).items()
    ]
    request = wire.alter_partition_reassignments.AlterPartitionReassignmentsRequest(
        topics=topics, timeout=client.broker_timeout_ms
    )
    return await client.request(CONTROLLER, request, accept=accept, idempotent=True)


async def reassignments(
    client: Client,
) -> dict[TopicPartition, wire.list_partition_reassignments.OngoingPartitionReassignment]:
    """The partitions that are moving."""
    request = wire.list_partition_reassignments.ListPartitionReassignmentsRequest(
        topics=None, timeout=client.broker_timeout_ms
    )
    return {
        TopicPartition(topic.name, part.partition_index): part
        for topic in (await client.request(CONTROLLER, request)).topics
        for part in topic.partitions
    }
