"""Handles ListConfigResources (74), which lists the resources that have settings.

Version 0 lists only subscriptions to client metrics, of which there are none.
"""

from collections.abc import Iterable
from enum import IntEnum

from metadata.cluster.records import ConfigResourceType
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import list_config_resources as schema


class ResourceKind(IntEnum):
    """The types of resources that have settings, numbered as in Kafka's `ConfigResource.Type`."""

    TOPIC = 2
    BROKER = 4
    BROKER_LOGGER = 8
    CLIENT_METRICS = 16
    GROUP = 32


def handle(
    services: AdminServices, context: RequestContext, request: schema.ListConfigResourcesRequest
) -> Answer[schema.ListConfigResourcesResponse]:
    """List the resources of the requested types, or of all types if none is named."""
    services.access.require(context, Operation.DESCRIBE_CONFIGS, CLUSTER)
    kinds = set(request.resource_types) if context.api_version else {ResourceKind.CLIENT_METRICS}
    unknown = kinds - set(ResourceKind)
    if unknown:
        text = f"resource_types: {min(unknown)} is unknown"
        raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, text)
    found = [
        schema.ConfigResource(resource_name=name, resource_type=int(kind))
        for kind in ResourceKind
        if not kinds or kind in kinds
        for name in _names(services, kind)
    ]
    return schema.ListConfigResourcesResponse(config_resources=found)


def _names(services: AdminServices, kind: ResourceKind) -> Iterable[str]:
    """Return the names of the resources of one type. Subscriptions to client metrics cannot be
    created, so there are none."""
    image = services.image()
    if kind is ResourceKind.TOPIC:
        return sorted(image.topic_ids)
    if kind in (ResourceKind.BROKER, ResourceKind.BROKER_LOGGER):
        return [str(node) for node in sorted(image.brokers)]
    if kind is ResourceKind.GROUP:
        return sorted(
            [each.name for each in image.configs if each.type is ConfigResourceType.GROUP]
        )
    return ()
