"""ListConfigResources (74): the resources that have settings.

Version 0 lists subscriptions to client metrics only, of which there are none.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import Any

from metadata.cluster.records import ResourceType
from partitions import wire
from partitions.api.admin.services import AdminServices
from partitions.api.framework.context import Answer, Body, RequestContext
from partitions.errors import ErrorCode, KafkaError
from partitions.security import CLUSTER, Operation


class ResourceKind(IntEnum):
    """Types of resources with settings, numbered as Kafka's ConfigResource.Type."""

    TOPIC = 2
    BROKER = 4
    BROKER_LOGGER = 8
    CLIENT_METRICS = 16
    GROUP = 32


_M = wire.messages(wire.ApiKey.LIST_CONFIG_RESOURCES)


def handle(services: AdminServices, context: RequestContext, request: Any) -> Answer:
    """The resources of the requested types; of all types if none is named."""
    services.access.require(context, Operation.DESCRIBE_CONFIGS, CLUSTER)
    kinds = set(request.resource_types) if context.api_version else {ResourceKind.CLIENT_METRICS}
    unknown = kinds - set(ResourceKind)
    if unknown:
        text = f"resource_types: {min(unknown)} is unknown"
        return refuse(context, request, KafkaError(ErrorCode.UNSUPPORTED_VERSION, text))
    found = [
        _M.ConfigResource(resource_name=name, resource_type=int(kind))
        for kind in ResourceKind
        if not kinds or kind in kinds
        for name in _names(services, kind)
    ]
    return _M.ListConfigResourcesResponse(config_resources=found)


def _names(services: AdminServices, kind: ResourceKind) -> Iterable[str]:
    """The names of the resources of one type. Metrics subscriptions cannot be created, so
    there are none."""
    image = services.image()
    if kind is ResourceKind.TOPIC:
        return sorted(image.topic_ids)
    if kind in (ResourceKind.BROKER, ResourceKind.BROKER_LOGGER):
        return [str(node) for node in sorted(image.brokers)]
    if kind is ResourceKind.GROUP:
        return sorted([each.name for each in image.configs if each.type is ResourceType.GROUP])
    return ()


def refuse(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error, without resources."""
    return _M.ListConfigResourcesResponse(error_code=error.code.value, config_resources=[])
