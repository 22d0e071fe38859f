"""Handles DescribeGroupActivity, our own request for what may keep a group from advancing."""

from __future__ import annotations

from itertools import islice

from partitions.api.consumer_groups.services import GroupServices
from partitions.api.framework.context import RequestContext
from partitions.security import Operation, group_resource, topic_resource
from partitions.wire import describe_group_activity as schema

PENDING_MAX = 1000


def handle(
    services: GroupServices, context: RequestContext, request: schema.DescribeGroupActivityRequest
) -> schema.DescribeGroupActivityResponse:
    """Return a group's recent rebalances, and its offsets in open transactions."""
    services.access.require(context, Operation.DESCRIBE, group_resource(request.group_id))
    coordinator = services.groups.find(request.group_id)
    count, window_us, last, causes = coordinator.rebalance_log.recent(request.group_id)
    response = schema.DescribeGroupActivityResponse(rebalances=count, window_ms=window_us // 1000)
    response.causes = [
        schema.RebalanceCount(cause=cause.value, times=n) for cause, n in causes.most_common()
    ]
    if last is not None:
        response.last_age_ms = (services.reactor.now_us() - last.at_us) // 1000
        response.cause, response.client_reason = last.cause.value, last.client_reason
        response.member_id, response.client_id = last.member, last.client_id
        response.client_host = last.client_host
    response.pending_offsets = [
        schema.PendingGroupOffset(topic=key.topic, partition=key.partition, producer_id=producer)
        for key, producer in islice(coordinator.pending_offsets(request.group_id), PENDING_MAX)
        if services.access.is_allowed(context, Operation.DESCRIBE, topic_resource(key.topic))
    ]
    return response
