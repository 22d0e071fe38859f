"""Handles our own request DescribeCoordinators, which names the leaders of a coordinators' topic.

It needs no permission, like the list of brokers: it reveals no group and no transactional id.
"""

from __future__ import annotations

from partitions.api.discovery.services import DiscoveryServices
from partitions.api.framework.context import RequestContext
from partitions.errors import ErrorCode, KafkaError
from partitions.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE
from partitions.wire import describe_coordinators as schema


def handle(
    services: DiscoveryServices,
    context: RequestContext,
    request: schema.DescribeCoordinatorsRequest,
) -> schema.DescribeCoordinatorsResponse:
    """Name the leader of each partition. Unlike Metadata, this never guesses one."""
    if request.topic not in (CONSUMER_OFFSETS, TRANSACTION_STATE):
        text = f"topic must be {CONSUMER_OFFSETS} or {TRANSACTION_STATE}"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    topic, live = services.image().topic(request.topic), services.leadership.live_replicas()
    partitions = () if topic is None else topic.partitions
    leaders = [services.leadership.partition_state(live, each).leader for each in partitions]
    return schema.DescribeCoordinatorsResponse(
        leaders=[-1 if each is None else each.node for each in leaders]
    )
