"""Reads and changes the record of which queue reads which topic.

Apache Kafka and clusters below feature level 13 have no such record. There, a queue that no worker
has joined counts as reading the topic of its group's name.
"""

from collections.abc import Collection
from typing import Final

from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import ClientError
from partitions.clients.kafka.routing import ANY, CONTROLLER
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.time_slices import slices

GROUPS_PER_REQUEST: Final = 100


async def recorded(client: Client, groups: Collection[str]) -> dict[str, dict[str, bytes]]:
    """Return the ids of the queues' topics, by group and topic name. A group is left out if nothing
    is recorded for it, or if the user may describe neither it nor its settings."""
    found = {}
    try:
        for some in slices(sorted(groups), GROUPS_PER_REQUEST):
            request = wire.describe_queues.DescribeQueuesRequest(group_ids=list(some))
            for queue in (await client.request(ANY, request)).queues:
                found[queue.group_id] = {topic.name: topic.topic_id for topic in queue.topics}
    except ClientError as error:
        if error.code is not ErrorCode.UNSUPPORTED_VERSION:
            raise
    return found


async def record(
    client: Client, group: str, added: Collection[str], removed: Collection[str] = ()
) -> None:
    """Add and remove topics of a group that has a dead-letter topic, if the cluster records any."""
    request = wire.alter_queue.AlterQueueRequest(
        group_id=group, added_topics=sorted(added), removed_topics=sorted(removed)
    )
    try:
        await client.request(CONTROLLER, request, idempotent=True)
    except ClientError as error:
        if error.code is not ErrorCode.UNSUPPORTED_VERSION:
            raise
