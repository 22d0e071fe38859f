"""Produces and fetches the record batches of partitions."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from partitions import wire
from partitions.client.client import Client
from partitions.client.errors import ClientError
from partitions.client.routing import LeaderDestination, TopicPartition, by_topic
from partitions.errors import ErrorCode
from partitions.records.header import LENGTH_PREFIX_BYTES
from raftlog.addresses import Address
from raftlog.types import Buffer

FETCH_BYTES: Final = 256 * 1024
_PRODUCE_VERSIONS: Final = range(3, 13)
"""The versions that identify a topic by name rather than by id."""
_FETCH_VERSIONS: Final = range(4, 14)


def produce_request(
    client: Client,
    partition: TopicPartition,
    batch: bytes,
    transactional_id: str | None = None,
    acks: int = -1,
) -> wire.produce.ProduceRequest:
    """Build a Produce request for one batch. `acks` is -1 (all) or 1."""
    part = wire.produce.PartitionProduceData(index=partition.partition, records=batch)
    return wire.produce.ProduceRequest(
        transactional_id=transactional_id,
        acks=acks,
        timeout=client.broker_timeout_ms,
        topic_data=[wire.produce.TopicProduceData(name=partition.topic, partition_data=[part])],
    )


async def produce(
    client: Client,
    partition: TopicPartition,
    batch: bytes,
    *,
    transactional_id: str | None = None,
    idempotent: bool = False,
    acks: int = -1,
) -> int:
    """Produce a batch, and return its base offset.

    Set `idempotent` if the batch has a producer id, so that it can be retried after an unknown
    outcome.
    """
    request = produce_request(client, partition, batch, transactional_id, acks)
    response = await client.request(
        LeaderDestination(*partition), request, version=_PRODUCE_VERSIONS, idempotent=idempotent
    )
    for topic in response.responses:
        for part in topic.partition_responses:
            return part.base_offset
    missing = "the response lacks the partition"
    raise ClientError(missing, code=ErrorCode.UNKNOWN_SERVER_ERROR, unknown=True)


async def committed_sequence(client: Client, partition: TopicPartition, producer_id: int) -> int:
    """Return the last sequence of an idempotent producer once that is committed, or -1."""
    request = wire.describe_committed_sequence.DescribeCommittedSequenceRequest(
        topic=partition.topic, partition=partition.partition, producer_id=producer_id
    )
    return (await client.request(LeaderDestination(*partition), request)).last_sequence


def whole(records: Buffer) -> memoryview:
    """Return the complete batches, without the partial one that may end a Kafka fetch response."""
    view, at = memoryview(records), 0
    while at + LENGTH_PREFIX_BYTES <= len(view):
        size = LENGTH_PREFIX_BYTES + int.from_bytes(view[at + 8 : at + LENGTH_PREFIX_BYTES])
        if at + size > len(view):
            break
        at += size
    return view[:at]


async def fetch(
    client: Client,
    partition: TopicPartition,
    offset: int,
    *,
    wait_ms: int = 0,
    max_bytes: int = FETCH_BYTES,
    committed: bool = False,
) -> wire.fetch.PartitionData:
    """Fetch batches, starting with the one that contains `offset`. Wait up to `wait_ms` for any.

    With `committed`, the batches end at the last stable offset.
    """
    part = wire.fetch.FetchPartition(
        partition=partition.partition, fetch_offset=offset, partition_max_bytes=max_bytes
    )
    topic = wire.fetch.FetchTopic(topic=partition.topic, partitions=[part])
    request = wire.fetch.FetchRequest(
        max_wait=wait_ms,
        min_bytes=1,
        max_bytes=max_bytes,
        isolation_level=int(committed),
        topics=[topic],
    )

    async def attempt() -> wire.fetch.PartitionData:
        leader = LeaderDestination(*partition)
        await client.look_up(leader)
        topic.topic_id = await client.topic_id(partition.topic)
        response = await client.send(leader, request, version=_FETCH_VERSIONS)
        parts = [part for each in response.responses for part in each.partitions]
        # a client that is over its quota gets no partitions
        code = response.error_code or (
            parts[0].error_code if parts else ErrorCode.THROTTLING_QUOTA_EXCEEDED
        )
        if code:
            raise ClientError.of(code, api=request.API_KEY)
        return parts[0]

    return await client.retrying(attempt)


async def fetch_all(
    client: Client, offsets: Mapping[TopicPartition, int], max_bytes: int, *, committed: bool
) -> dict[TopicPartition, wire.fetch.PartitionData | ClientError]:
    """Fetch from several partitions without waiting, with one request to each leader.

    `max_bytes` limits each response, so a partition may get nothing although it has records.
    """

    async def ask(
        leader: Address, own: list[TopicPartition]
    ) -> dict[TopicPartition, wire.fetch.PartitionData | ClientError]:
        topics = [
            wire.fetch.FetchTopic(
                topic=name,
                topic_id=await client.topic_id(name),
                partitions=[
                    wire.fetch.FetchPartition(
                        partition=number,
                        fetch_offset=offsets[TopicPartition(name, number)],
                        partition_max_bytes=max_bytes,
                    )
                    for number in numbers
                ],
            )
            for name, numbers in by_topic(own).items()
        ]
        request = wire.fetch.FetchRequest(
            max_wait=0, max_bytes=max_bytes, isolation_level=int(committed), topics=topics
        )
        response = await client.send(leader, request, version=_FETCH_VERSIONS)
        if response.error_code or not response.responses:  # none for a client over its quota
            code = response.error_code or ErrorCode.THROTTLING_QUOTA_EXCEEDED
            raise ClientError.of(code, api=request.API_KEY)
        names = {topic.topic_id: topic.topic for topic in topics}
        return {
            TopicPartition(topic.topic or names[topic.topic_id], part.partition_index): (
                ClientError.of(part.error_code, api=request.API_KEY) if part.error_code else part
            )
            for topic in response.responses
            for part in topic.partitions
        }

    return await client.per_leader(offsets, ask)
