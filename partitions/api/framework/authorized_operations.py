"""A caller's authorized operations on a resource, as the bit field of Kafka's responses
(KIP-430)."""

from __future__ import annotations

from collections.abc import Iterable

from partitions.api.framework.authorization import is_allowed
from partitions.api.framework.context import RequestContext
from partitions.api.framework.services import Services
from partitions.security import CLUSTER, Operation, Resource, group_resource, topic_resource

NOT_ASKED = -(2**31)

_CLUSTER_OPERATIONS = (
    Operation.CREATE,
    Operation.ALTER,
    Operation.DESCRIBE,
    Operation.CLUSTER_ACTION,
    Operation.DESCRIBE_CONFIGS,
    Operation.ALTER_CONFIGS,
    Operation.IDEMPOTENT_WRITE,
)
_TOPIC_OPERATIONS = (
    Operation.READ,
    Operation.WRITE,
    Operation.CREATE,
    Operation.DELETE,
    Operation.ALTER,
    Operation.DESCRIBE,
    Operation.DESCRIBE_CONFIGS,
    Operation.ALTER_CONFIGS,
)
_GROUP_OPERATIONS = (
    Operation.READ,
    Operation.DELETE,
    Operation.DESCRIBE,
    Operation.DESCRIBE_CONFIGS,
    Operation.ALTER_CONFIGS,
)


def on_cluster(services: Services, context: RequestContext) -> int:
    """Bits of the operations allowed on the cluster; 0 if the caller may not describe it."""
    if not is_allowed(services, context, Operation.DESCRIBE, CLUSTER):
        return 0
    return _bits(services, context, CLUSTER, _CLUSTER_OPERATIONS)


def on_topic(services: Services, context: RequestContext, name: str) -> int:
    """Bits of the operations allowed on a topic."""
    return _bits(services, context, topic_resource(name), _TOPIC_OPERATIONS)


def on_group(services: Services, context: RequestContext, group_id: str) -> int:
    """Bits of the operations allowed on a group."""
    return _bits(services, context, group_resource(group_id), _GROUP_OPERATIONS)


def _bits(
    services: Services, context: RequestContext, resource: Resource, operations: Iterable[Operation]
) -> int:
    allowed = [each for each in operations if is_allowed(services, context, each, resource)]
    return sum(1 << each for each in allowed)
