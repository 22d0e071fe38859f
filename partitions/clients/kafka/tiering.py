"""Inspects and controls tiered storage: the object store's contents, and partitions' states."""

from collections.abc import Sequence
from typing import Any, Final

from partitions.clients.kafka.client import ALL_ERRORS, Client
from partitions.clients.kafka.errors import ClientError, unless_lacking
from partitions.clients.kafka.routing import ANY, Destination, TopicPartition
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

WAIT_S: Final = 20.0
"""A broker waits this many seconds for the object store before it reports a timeout."""


async def folders(client: Client, folder: str = "") -> list[str]:
    """List folders in the object store of tiered storage. Without `folder`, there is one for each
    cluster. If `folder` is a cluster's folder, there is one for each of its topics."""
    request = wire.list_stored_folders.ListStoredFoldersRequest(folder=folder)
    return list((await _from_object_store(client, request)).folders)


async def stored_partitions(
    client: Client, folder: str, numbers: Sequence[int]
) -> list[wire.describe_stored_topic.StoredPartition]:
    """Describe what tiered storage holds of the partitions `numbers` (at most 32) of the topic in
    the object store's `folder`. A partition without a manifest (its list of uploaded segments) is
    left out."""
    schema = wire.describe_stored_topic
    request = schema.DescribeStoredTopicRequest(folder=folder, partitions=numbers)
    return list((await _from_object_store(client, request)).partitions)


async def take_over(
    client: Client, *, validate_only: bool = False, force: bool = False
) -> wire.take_over_object_store.TakeOverObjectStoreResponse:
    """Make this cluster the owner of its objects in tiered storage, in place of another cluster
    with the same cluster id. The response tells whether that was done."""
    request = wire.take_over_object_store.TakeOverObjectStoreRequest(
        validate_only=validate_only, force=force
    )
    return await _from_object_store(client, request)


async def _from_object_store[
    R: (
        "wire.list_stored_folders.ListStoredFoldersResponse",
        "wire.describe_stored_topic.DescribeStoredTopicResponse",
        "wire.take_over_object_store.TakeOverObjectStoreResponse",
    )
](client: Client, request: wire.Request[R]) -> R:
    """Send a request for which the broker has to access the object store. If that access fails, the
    error is raised without a retry, because the broker has already retried."""
    response = await client.request(
        ANY, request, accept=[ErrorCode.KAFKA_STORAGE_ERROR], wait_s=WAIT_S
    )
    if response.error_code:
        raise ClientError.of(response.error_code, response.error_message)
    return response


async def states(
    client: Client, broker: Destination, topics: Sequence[str]
) -> dict[TopicPartition, dict[str, Any]]:
    """Return the tiering state of the partitions of these topics that one broker leads.

    Each state has the fields of DescribeTiers, with None for absent values. For Apache Kafka, the
    result is empty.
    """
    request = wire.describe_tiers.DescribeTiersRequest(topics=topics)
    response = await unless_lacking(client.request(broker, request, accept=ALL_ERRORS))
    if response is None:
        return {}
    return {
        TopicPartition(topic.name, each.partition): _values(each)
        for topic in response.topics
        for each in topic.partitions
    }


def _values(state: wire.describe_tiers.PartitionTiers) -> dict[str, Any]:
    values = {name: getattr(state, name) for name in state.__slots__ if name != "partition"}
    if state.open_transaction < 0:
        values["open_transaction"] = None
    if state.stop is not None:
        values["stop"] = {name: getattr(state.stop, name) for name in state.stop.__slots__}
    return values


async def resume(
    client: Client, leader: Destination, topic_partition: TopicPartition, stop_id: str
) -> None:
    """Make a partition's leader resume its uploads to the object store. It has stopped them on
    finding objects there that its log does not refer to, and now abandons those objects.

    `stop_id` comes from the partition's tiering state, and ensures that only the objects reported
    there are abandoned.
    """
    request = wire.resume_tiering.ResumeTieringRequest(
        topic=topic_partition.topic, partition=topic_partition.partition, stop_id=stop_id
    )
    await client.request(leader, request, idempotent=True)
