"""Asks brokers which replicas are behind, and whether the cluster can do without a broker."""

from typing import Final, NamedTuple

from partitions.clients.kafka import ANY, Address, Client, ClientError, Destination, NodeDestination
from partitions.clients.kafka.cluster import LAGGING_TOPIC, NEEDING_TOPIC, describe_quorum
from partitions.clients.tools.admin.cluster_description import brokers
from partitions.clients.tools.admin.configs import no_broker
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.notices import note
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import describe_quorum as schema

LOOK_S: Final = 0.5
TOO_FEW_REPLICAS: Final = "too_few_replicas"
CAUSES: Final[dict[int, str]] = {
    ErrorCode.NOT_ENOUGH_REPLICAS: "others_behind",
    ErrorCode.INVALID_REPLICATION_FACTOR: TOO_FEW_REPLICAS,
    ErrorCode.LEADER_NOT_AVAILABLE: "no_leader",
    ErrorCode.UNSUPPORTED_VERSION: "earlier_release",
}


class LaggingGroup(NamedTuple):
    """A partition or a quorum, with the brokers whose replicas lag behind its leader."""

    topic: str
    partition: int
    behind: tuple[int, ...]


class Risk(NamedTuple):
    """A partition or a quorum that may stop accepting writes if a given broker stops."""

    topic: str
    partition: int
    cause: str
    reason: str
    brokers: list[int]
    """The brokers that hold other replicas of the partition or quorum, and are down or lagging."""


async def lagging(client: Client, address: Address) -> tuple[LaggingGroup, ...] | None:
    """Return the lagging replicas of the Raft groups that the broker at `address` leads, or None if
    its release cannot report them."""
    found = await _ask(client, address, LAGGING_TOPIC, 0)
    if found is None:
        return None
    return tuple(
        [
            LaggingGroup(
                topic, part.partition_index, tuple([each.replica_id for each in part.observers])
            )
            for topic, part in found
        ]
    )


async def risks(client: Client, broker: int, wait_s: float, *, strict: bool) -> list[Risk]:
    """Wait up to `wait_s` until `broker` can stop safely. Return the partitions and quorums that
    might still stop accepting writes without it.

    Those that have too few replicas to ever do without the broker are not waited for. With
    `strict`, finding one of them ends the wait at once.
    """
    if broker not in (there := await brokers(client)):
        raise no_broker(broker, there)
    due, told = client.network.now_s() + wait_s, 0
    while True:
        found = await _risks(client, broker)
        passing = sum(risk.cause != TOO_FEW_REPLICAS for risk in found)
        if not passing or (strict and passing < len(found)) or client.network.now_s() >= due:
            return found
        if passing != told:
            told = passing
            note(f"quorate: partitions and quorums that still need broker {broker}: {passing}")
        await client.network.sleep(LOOK_S)


async def _risks(client: Client, broker: int) -> list[Risk]:
    """Ask which partitions and quorums might stop accepting writes if `broker` stopped. A running
    broker is asked about itself, because it certainly knows all its replicas."""
    to: Destination = NodeDestination(broker) if broker in await client.brokers() else ANY
    try:
        found = await _ask(client, to, NEEDING_TOPIC, broker)
    except ClientError as error:
        if error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED or to is ANY:
            raise
        found = await _ask(client, ANY, NEEDING_TOPIC, broker)
    if found is None:
        raise Failed(
            "this broker cannot tell whether a stop is safe: it is Apache Kafka, or an earlier "
            "release of quorate. Stop a broker only while `quorate cluster status` exits with 0"
        )
    return [
        Risk(
            topic,
            part.partition_index,
            CAUSES.get(part.error_code, "unknown"),
            part.error_message or "",
            [each.replica_id for each in part.observers],
        )
        for topic, part in found
    ]


async def _ask(
    client: Client, to: Destination, name: str, number: int
) -> list[tuple[str, schema.ResponsePartitionData]] | None:
    """Send DescribeQuorum with a special topic `name`, which quorate's brokers take as a query
    about several Raft groups, and return the partitions in the response.

    Return None if the broker does not know that query. It then treats `name` as a topic, and echoes
    it in the response.
    """
    answer = await describe_quorum(client, to, name, number)
    if answer.error_code:
        raise ClientError.of(answer.error_code, answer.error_message or "it cannot be described")
    if any(topic.topic_name == name for topic in answer.topics):
        return None
    return [(topic.topic_name, part) for topic in answer.topics for part in topic.partitions]
