"""Handles our own request DescribeCoordinators, which names the leaders of a coordinators' topic.

It needs no permission on that topic. It is for whoever may see some group or transactional id, and
has to know whether a list of those is complete.
"""

from typing import Final

from partitions.broker.api.discovery.services import DiscoveryServices
from partitions.broker.api.framework.context import RequestContext
from partitions.broker.security import CLUSTER, Operation, ResourceKind
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE
from partitions.protocol.wire import describe_coordinators as schema

_KINDS: Final = {
    CONSUMER_OFFSETS: ResourceKind.GROUP,
    TRANSACTION_STATE: ResourceKind.TRANSACTIONAL_ID,
}


def handle(
    services: DiscoveryServices,
    context: RequestContext,
    request: schema.DescribeCoordinatorsRequest,
) -> schema.DescribeCoordinatorsResponse:
    """Name the leader of each partition. Unlike Metadata, this never guesses one."""
    if request.topic not in _KINDS:
        text = f"topic must be {CONSUMER_OFFSETS} or {TRANSACTION_STATE}"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    access = services.access
    sees_some = access.is_any_allowed(context, Operation.DESCRIBE, _KINDS[request.topic])
    if not (sees_some or access.is_allowed(context, Operation.DESCRIBE, CLUSTER)):
        return schema.DescribeCoordinatorsResponse(leaders=[])  # Its empty lists lack nothing.
    topic, live = services.image().topic(request.topic), services.leadership.live_replicas()
    partitions = () if topic is None else topic.partitions
    leaders = [services.leadership.partition_state(live, each).leader for each in partitions]
    return schema.DescribeCoordinatorsResponse(
        leaders=[-1 if each is None else each.node for each in leaders]
    )
