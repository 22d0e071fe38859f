"""Produces and fetches the record batches of partitions."""

from collections.abc import Mapping
from typing import Final

from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import ClientError, results
from partitions.clients.kafka.routing import (
    Destination,
    LeaderDestination,
    TopicPartition,
    by_topic,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import BatchHeader, whole, with_visibility
from raftlog.addresses import Address

FETCH_BYTES: Final = 256 * 1024
_PRODUCE_VERSIONS: Final = range(3, 13)
"""The versions that identify a topic by name rather than by id."""
_FETCH_VERSIONS: Final = range(4, 14)
_FETCH_BY_NAME_VERSIONS: Final = range(4, 13)

FetchedBatch = tuple[BatchHeader, memoryview, bool]
"""A batch's header and bytes, and whether consumers get its records, as `with_visibility` says."""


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


def aborted_in(part: wire.fetch.PartitionData) -> list[tuple[int, int]]:
    """Return the aborted transactions of a response, as (first offset, producer id)."""
    return [(each.first_offset, each.producer_id) for each in part.aborted_transactions or ()]


def batches_in(part: wire.fetch.PartitionData) -> list[FetchedBatch]:
    """Return the complete batches of a response. Raises KafkaError."""
    return list(with_visibility(whole(part.records or b""), aborted_in(part)))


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
    request = wire.fetch.FetchRequest(
        max_wait=wait_ms, min_bytes=1, max_bytes=max_bytes, isolation_level=int(committed)
    )

    async def attempt() -> wire.fetch.PartitionData:
        leader = LeaderDestination(*partition)
        await client.look_up(leader)
        topic_ids = {partition.topic: await client.topic_id(partition.topic)}
        parts = await fetch_from(client, leader, request, {partition: part}, topic_ids)
        return results(parts)[partition]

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
        request = wire.fetch.FetchRequest(
            max_wait=0, max_bytes=max_bytes, isolation_level=int(committed)
        )
        asked = {
            each: wire.fetch.FetchPartition(
                partition=each.partition, fetch_offset=offsets[each], partition_max_bytes=max_bytes
            )
            for each in own
        }
        topic_ids = {name: await client.topic_id(name) for name in by_topic(own)}
        return await fetch_from(client, leader, request, asked, topic_ids)

    return await client.per_leader(offsets, ask)


async def fetch_from(
    client: Client,
    broker: Destination,
    request: wire.fetch.FetchRequest,
    asked: Mapping[TopicPartition, wire.fetch.FetchPartition],
    topic_ids: Mapping[str, bytes],
) -> dict[TopicPartition, wire.fetch.PartitionData | ClientError]:
    """Put the partitions `asked` into `request`, send it once, and return their results."""
    response = await send_fetch(client, broker, request, asked, topic_ids)
    # A client that is over its quota gets no partitions.
    if not any(topic.partitions for topic in response.responses):
        raise ClientError.of(ErrorCode.THROTTLING_QUOTA_EXCEEDED, api=request.API_KEY)
    return parts_of(response, {topic.topic_id: topic.topic for topic in request.topics})


async def send_fetch(
    client: Client,
    broker: Destination,
    request: wire.fetch.FetchRequest,
    asked: Mapping[TopicPartition, wire.fetch.FetchPartition],
    topic_ids: Mapping[str, bytes],
    *,
    by_name: bool = False,
) -> wire.fetch.FetchResponse:
    """Put the partitions `asked` into `request`, and send it once. Raises the error of the whole
    response. Topics go `by_name` also if one of them has no id, as before Kafka 2.8."""
    request.topics = [
        wire.fetch.FetchTopic(
            topic=name,
            topic_id=topic_ids[name],
            partitions=[asked[TopicPartition(name, number)] for number in numbers],
        )
        for name, numbers in by_topic(asked).items()
    ]
    by_name = by_name or not all(any(topic.topic_id) for topic in request.topics)
    versions = _FETCH_BY_NAME_VERSIONS if by_name else _FETCH_VERSIONS
    response = await client.send(broker, request, version=versions, wait_s=request.max_wait / 1000)
    if response.error_code:
        raise ClientError.of(response.error_code, api=request.API_KEY)
    return response


def parts_of(
    response: wire.fetch.FetchResponse, names: Mapping[bytes, str]
) -> dict[TopicPartition, wire.fetch.PartitionData | ClientError]:
    """Return the result of each partition in a response. `names` has the topics by their ids."""
    return {
        TopicPartition(name, part.partition_index): (
            ClientError.of(part.error_code, api=wire.ApiKey.FETCH) if part.error_code else part
        )
        for topic in response.responses
        if (name := topic.topic or names.get(topic.topic_id))
        for part in topic.partitions
    }
