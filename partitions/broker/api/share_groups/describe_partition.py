"""Handles DescribeSharePartition, quorate's own request that reports a share group's backlog in one
partition, for `quorate queue list`.

The partition's leader serves it, since only the leader knows both where the log begins and which
records are in flight. It only reads the group's stored state, and does not load it for delivery,
because that would set the start offset of a group that has none yet.
"""

from partitions.broker.api.framework.context import Answer, RequestContext, guarded
from partitions.broker.api.framework.gather import Gather
from partitions.broker.api.share_groups.services import ShareServices
from partitions.broker.coordinators.groups.share import bounds
from partitions.broker.coordinators.groups.share.share_partition import DurableState
from partitions.broker.coordinators.groups.share.state_records import (
    NO_OFFSET,
    ShareKey,
    ShareSnapshot,
)
from partitions.broker.security import Operation, group_resource, topic_resource
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import SHARE_GROUP_STATE
from partitions.protocol.wire import describe_share_partition as schema

TIMEOUT_US = 10_000_000


def handle(
    services: ShareServices, context: RequestContext, request: schema.DescribeSharePartitionRequest
) -> Answer[schema.DescribeSharePartitionResponse]:
    """Count the offsets that a share group has yet to process in a partition, and those deleted
    before it did. A group that has not started counts from offset 0."""
    services.access.require(context, Operation.DESCRIBE, group_resource(request.group_id))
    services.access.require(context, Operation.DESCRIBE, topic_resource(request.topic))
    image, leader = services.image(), services.share_groups
    replica = services.leadership.leading_replica(image.topic(request.topic), request.partition)
    key = ShareKey(request.group_id, replica.topic_id, replica.partition)
    body = schema.DescribeSharePartitionResponse(error_code=ErrorCode.REQUEST_TIMED_OUT.value)
    gather = Gather[schema.DescribeSharePartitionResponse]()

    def found(error: ErrorCode, stored: ShareSnapshot | None) -> None:
        body.limit = bounds.reached_by(leader, key)
        body.dead_letter_problem = services.stuck_dead_letters().get(key, "")
        if error is ErrorCode.POLICY_VIOLATION:
            error, body.limit = ErrorCode.NONE, bounds.STORED_STATE
        if stored is None or stored.state.start == NO_OFFSET:
            stored = ShareSnapshot(DurableState(0))
        stored = stored.surviving(replica.histories)
        unnoticed = stored.state.open_before(replica.log_start_offset)
        body.deleted_offsets = stored.deleted + unnoticed
        body.open_offsets = max(0, stored.state.open_before(replica.high_watermark) - unnoticed)
        body.error_code = error.value
        gather.arrived()

    gather.expect()
    if image.topic(SHARE_GROUP_STATE) is None:
        found(ErrorCode.NONE, None)
    else:
        leader.states.look(key, guarded(context, found))
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)
