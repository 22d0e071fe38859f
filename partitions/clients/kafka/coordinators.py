"""Tells whether the brokers' answers about groups or transactional ids can be complete.

A broker answers only for the partitions of the coordinators' topic that it leads. If one of these
has no leader, no broker reports an error, and its groups look as if they were deleted.
"""

from typing import Final

from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import ClientError, unless_lacking
from partitions.clients.kafka.routing import ANY
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

NO_LEADER: Final = -1
"""In errors by broker id, the key for partitions without a leader, as in Metadata."""
_ATTEMPTS: Final = 6
_PAUSE_S: Final = 0.2


async def leaders(
    client: Client, metadata: wire.metadata.MetadataResponse, topic: str, *, guesses: bool = True
) -> list[int] | None:
    """Return the leader of each partition of a coordinators' topic, which may not exist yet.

    If `metadata` lacks the topic, it may be hidden from the user, so a broker is asked. The result
    is None if that cannot tell: it is Kafka, or an earlier release. Without `guesses`, a leader
    without an epoch counts as none.
    """
    if found := [part for x in metadata.topics if x.name == topic for part in x.partitions]:
        return [x.leader_id if guesses or x.leader_epoch >= 0 else NO_LEADER for x in found]
    request = wire.describe_coordinators.DescribeCoordinatorsRequest(topic=topic)
    response = await unless_lacking(client.request(ANY, request))
    return None if response is None else list(response.leaders)


async def wait_for_leaders(client: Client, topic: str) -> dict[int, ClientError]:
    """Wait about a second for all partitions of `topic` to have leaders, and return `leaderless`.

    It asks for all topics: a request by name would be logged as a denial for most users. If that
    fails, the error is returned in the same way, so that the caller still lists what it can.
    """
    errors: dict[int, ClientError] = {}
    for attempt in range(_ATTEMPTS):
        if attempt:
            await client.network.sleep(_PAUSE_S)
        try:
            errors = leaderless(await leaders(client, await client.metadata(), topic) or [], topic)
        except ClientError as error:
            return {NO_LEADER: error}
        if not errors:
            break
    return errors


async def may_exist(client: Client, topic: str) -> bool:
    """Return whether the topic exists, or this user may not know."""
    found = (await client.metadata([topic])).topics
    return any(each.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION for each in found)


def leaderless(nodes: list[int], topic: str) -> dict[int, ClientError]:
    """Return an error under the key `NO_LEADER` if that is among `nodes`, the topic's leaders."""
    if NO_LEADER not in nodes:
        return {}
    text = f"{topic} has no leader for {nodes.count(NO_LEADER)} of {len(nodes)} partitions"
    return {NO_LEADER: ClientError.of(ErrorCode.COORDINATOR_NOT_AVAILABLE, text)}
