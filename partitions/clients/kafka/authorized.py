"""Asks brokers which operations the user may perform (KIP-430).

Brokers log each refused request as a denial, which operators watch for. So a command that can do
without a permission asks here first, instead of trying. A broker that does not tell is assumed to
allow the operation. Only a user who may describe a resource is told.
"""

from collections.abc import Iterable
from functools import partial
from typing import Final

from metadata.cluster.acls import AclOperation
from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import ClientError, unless_lacking
from partitions.clients.kafka.routing import ANY, CoordinatorDestination, Destination
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

_METADATA_VERSIONS: Final = range(8, 14)
_GROUP_VERSIONS: Final = range(3, 6)
"""These versions of DescribeGroups also answer for a group that is missing, or not a classic
one."""


class AuthorizedTopics:
    """The metadata of some topics, with the user's operations on them."""

    def __init__(self, described: Iterable[wire.metadata.MetadataResponseTopic]) -> None:
        self.described = {each.name: each for each in described if each.name}

    def allows(self, name: str, *operations: AclOperation) -> bool:
        """Return whether the user may describe the topic, and perform these operations on it."""
        topic = self.described.get(name)
        if topic is None or topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            return False
        return all(_allows(topic.topic_authorized_operations, each) for each in operations)


async def on_topics(client: Client, names: Iterable[str] | None = None) -> AuthorizedTopics:
    """Ask about these topics, or about all that the user may describe.

    Naming a topic that the user may not describe is itself a denial.
    """
    wanted = None if names is None else list(names)
    response = await unless_lacking(client.retrying(partial(_metadata, client, wanted)))
    if response is None:
        response = await client.metadata(wanted)
    return AuthorizedTopics(response.topics)


async def _metadata(client: Client, names: list[str] | None) -> wire.metadata.MetadataResponse:
    request = wire.metadata.MetadataRequest(
        topics=None, allow_auto_topic_creation=False, include_topic_authorized_operations=True
    )
    if names is not None:
        request.topics = [wire.metadata.MetadataRequestTopic(name=name) for name in names]
    response = await client.send(ANY, request, version=_METADATA_VERSIONS)
    if response.error_code:
        raise ClientError.of(response.error_code)
    client.routes.learn(response)
    return response


async def on_topic(client: Client, name: str, operation: AclOperation) -> bool:
    """Return whether the user may describe the topic, and perform the operation on it."""
    return (await on_topics(client, [name])).allows(name, operation)


async def on_cluster(client: Client, operation: AclOperation, to: Destination = ANY) -> bool:
    """Return False if the user is known to lack this operation on the cluster."""
    request = wire.describe_cluster.DescribeClusterRequest(
        include_cluster_authorized_operations=True
    )
    response = await unless_lacking(client.send(to, request))
    return response is None or _allows(response.cluster_authorized_operations, operation)


async def on_group(client: Client, group: str, operation: AclOperation) -> bool:
    """Return False if the user is known to lack this operation on the group. Raises ClientError if
    it may not describe the group."""
    request = wire.describe_groups.DescribeGroupsRequest(
        groups=[group], include_authorized_operations=True
    )
    response = await client.request(CoordinatorDestination(group), request, version=_GROUP_VERSIONS)
    return all(_allows(each.authorized_operations, operation) for each in response.groups)


def _allows(operations: int, operation: AclOperation) -> bool:
    is_unknown = operations <= 0
    return is_unknown or bool(operations & (1 << operation))
