"""Creates, grows, trims and deletes topics, and reassigns their partitions."""

from collections.abc import Container, Iterable, Mapping, Sequence

from partitions.clients.kafka import batches
from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import ClientError, missing_permission
from partitions.clients.kafka.routing import CONTROLLER, TopicPartition, by_topic
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.addresses import Address

_Results = Sequence[
    "wire.create_topics.CreatableTopicResult | wire.delete_topics.DeletableTopicResult"
]


async def create(
    client: Client,
    name: str,
    partitions: int = -1,
    replication_factor: int = -1,
    configs: Mapping[str, str] | None = None,
    *,
    exist_ok: bool = False,
    validate_only: bool = False,
    or_minimum: bool = False,
) -> None:
    """Create a topic. -1 for `partitions` or `replication_factor` means the cluster's default.

    With `or_minimum`, a factor below the cluster's `min.replication.factor` is raised to it. That
    is for factors that a tool has chosen, and not its user.
    """
    request = _creation(client, [name], partitions, replication_factor, configs or {})
    request.validate_only = validate_only
    accept = [ErrorCode.TOPIC_ALREADY_EXISTS] if exist_ok else []
    if or_minimum:
        await request_with_minimum(client, request, accept, idempotent=exist_ok or validate_only)
    else:
        await client.request(
            CONTROLLER, request, accept=accept, idempotent=exist_ok or validate_only
        )


async def request_with_minimum(
    client: Client,
    request: wire.create_topics.CreateTopicsRequest,
    accept: Sequence[ErrorCode],
    *,
    idempotent: bool,
) -> wire.create_topics.CreateTopicsResponse:
    """Send a request for one topic. If its replication factor is refused, raise the factor in
    `request` to the cluster's minimum, and send it again.

    The refusal has the minimum, so the user needs no permission to read the cluster's settings.
    """
    refused = ErrorCode.INVALID_REPLICATION_FACTOR
    response = await client.request(
        CONTROLLER, request, accept=[*accept, refused], idempotent=idempotent
    )
    (topic,), (result,) = request.topics, response.topics
    if result.error_code != refused:
        return response
    topic.replication_factor = max(topic.replication_factor, result.replication_factor)
    return await client.request(CONTROLLER, request, accept=accept, idempotent=idempotent)


async def create_all(
    client: Client,
    names: Iterable[str],
    partitions: int,
    replication_factor: int,
    configs: Mapping[str, str],
    *,
    idempotent: bool,
) -> dict[str, ClientError | None]:
    """Create several topics together, and return each one's error, or None for success.

    Set `idempotent` to retry after an unknown outcome. A topic that an earlier attempt created is
    then reported as existing already.
    """

    async def send(some: list[str]) -> dict[str, ClientError | None]:
        request = _creation(client, some, partitions, replication_factor, configs)
        return _errors((await client.send(CONTROLLER, request, idempotent=idempotent)).topics)

    return await batches.send(client, names, send, idempotent=idempotent)


def _creation(
    client: Client,
    names: Iterable[str],
    partitions: int,
    replication_factor: int,
    configs: Mapping[str, str],
) -> wire.create_topics.CreateTopicsRequest:
    given = [wire.create_topics.CreatableTopicConfig(name=k, value=v) for k, v in configs.items()]
    topics = [
        wire.create_topics.CreatableTopic(
            name=name,
            num_partitions=partitions,
            replication_factor=replication_factor,
            configs=given,
        )
        for name in names
    ]
    return wire.create_topics.CreateTopicsRequest(topics=topics, timeout=client.broker_timeout_ms)


async def delete(client: Client, name: str, *, missing_ok: bool = False) -> None:
    """Delete a topic. With `missing_ok`, a topic that does not exist is not an error."""
    accept = [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION] if missing_ok else []
    await client.request(
        CONTROLLER, _deletion(client, [name]), accept=accept, idempotent=missing_ok
    )


async def delete_all(
    client: Client, names: Iterable[str], *, idempotent: bool
) -> dict[str, ClientError | None]:
    """Delete several topics together, and return each one's error, or None for success.

    Set `idempotent` to retry after an unknown outcome. A topic that an earlier attempt deleted is
    then reported as unknown.
    """

    async def send(some: list[str]) -> dict[str, ClientError | None]:
        return _errors((await client.send(CONTROLLER, _deletion(client, some))).responses)

    return await batches.send(client, names, send, idempotent=idempotent)


def _deletion(client: Client, names: list[str]) -> wire.delete_topics.DeleteTopicsRequest:
    return wire.delete_topics.DeleteTopicsRequest(
        topic_names=names,
        topics=[wire.delete_topics.DeleteTopicState(name=name) for name in names],
        timeout=client.broker_timeout_ms,
    )


def _errors(results: _Results) -> dict[str, ClientError | None]:
    return {
        each.name or "": (
            batches.write_error(each.error_code, each.error_message) if each.error_code else None
        )
        for each in results
    }


async def trim(
    client: Client, offsets: Mapping[TopicPartition, int]
) -> dict[TopicPartition, int | ClientError]:
    """Delete the records before these offsets, or all for -1, and return the new log start
    offsets."""

    async def ask(
        leader: Address, partitions: list[TopicPartition]
    ) -> dict[TopicPartition, int | ClientError]:
        topics = [
            wire.delete_records.DeleteRecordsTopic(
                name=name,
                partitions=[
                    wire.delete_records.DeleteRecordsPartition(
                        partition_index=number, offset=offsets[TopicPartition(name, number)]
                    )
                    for number in numbers
                ],
            )
            for name, numbers in by_topic(partitions).items()
        ]
        request = wire.delete_records.DeleteRecordsRequest(
            topics=topics, timeout=client.broker_timeout_ms
        )
        return {
            TopicPartition(topic.name, part.partition_index): (
                batches.write_error(
                    part.error_code, missing_permission(request.API_KEY, part.error_code), leader
                )
                if part.error_code
                else part.low_watermark
            )
            for topic in (await client.send(leader, request)).topics
            for part in topic.partitions
        }

    return await client.per_leader(offsets, ask)


async def grow(
    client: Client, name: str, count: int, *, validate_only: bool = False, idempotent: bool = False
) -> None:
    """Add partitions to a topic, so that it has `count` in total.

    Set `idempotent` to retry after an unknown outcome. If an earlier attempt has succeeded, the
    error is then INVALID_PARTITIONS.
    """
    topic = wire.create_partitions.CreatePartitionsTopic(name=name, count=count, assignments=None)
    request = wire.create_partitions.CreatePartitionsRequest(
        topics=[topic], timeout=client.broker_timeout_ms, validate_only=validate_only
    )
    await client.request(CONTROLLER, request, idempotent=idempotent or validate_only)


async def reassign(
    client: Client,
    plan: Mapping[TopicPartition, Sequence[int] | None],
    accept: Container[int] = (),
) -> wire.alter_partition_reassignments.AlterPartitionReassignmentsResponse:
    """Start reassigning partitions to these brokers, preferred leader first. None cancels a
    move."""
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
    cancels = None in plan.values()  # a second time, that would be refused
    return await client.request(CONTROLLER, request, accept=accept, idempotent=not cancels)


async def reassignments(
    client: Client,
) -> dict[TopicPartition, wire.list_partition_reassignments.OngoingPartitionReassignment]:
    """Return the partition reassignments that are in progress."""
    request = wire.list_partition_reassignments.ListPartitionReassignmentsRequest(
        topics=None, timeout=client.broker_timeout_ms
    )
    return {
        TopicPartition(topic.name, part.partition_index): part
        for topic in (await client.request(CONTROLLER, request)).topics
        for part in topic.partitions
    }
