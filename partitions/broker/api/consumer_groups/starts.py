"""Handles DescribeGroupStarts and ImportGroupStarts, our own requests with which a backup or a
mirror copies where groups start without a commit (`coordinators.groups.starts`)."""

from functools import partial
from typing import Final

from partitions.broker.api.consumer_groups.membership import find_coordinator
from partitions.broker.api.consumer_groups.offset_commit import TIMEOUT_US
from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.coroutines import run_part
from partitions.broker.api.framework.gather import Gather
from partitions.broker.api.framework.request_slices import ITEM_COST, RequestSlices
from partitions.broker.security import Operation, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.partition_masks import encode_mask
from partitions.protocol.wire import describe_group_starts as describing
from partitions.protocol.wire import import_group_starts as importing
from raftlog.tasks import Call

TOPICS_MAX: Final = 100


def describe(
    services: GroupServices, context: RequestContext, request: describing.DescribeGroupStartsRequest
) -> Answer[describing.DescribeGroupStartsResponse]:
    """Handle DescribeGroupStarts. A group that is named twice gets one result."""
    gather: Gather[describing.DescribeGroupStartsResponse] = Gather()
    slices = RequestSlices(services.groups.request_slices, context, gather)

    def fill_in(result: describing.DescribedGroupStarts) -> None:
        try:
            coordinator = find_coordinator(services, context, result.group_id, Operation.DESCRIBE)
        except KafkaError as error:
            result.error_code = error.code.value
            return
        names = coordinator.begun_topics(result.group_id)
        slices.spent += len(names)
        result.error_code = ErrorCode.NONE.value
        result.topics = [
            describing.DescribedTopicStart(
                name=name, from_start=encode_mask(coordinator.from_start(result.group_id, name))
            )
            for name in names
            if services.access.is_allowed(context, Operation.DESCRIBE, topic_resource(name))
        ]

    unanswered = ErrorCode.COORDINATOR_NOT_AVAILABLE.value
    results = [
        describing.DescribedGroupStarts(group_id=name, error_code=unanswered)
        for name in dict.fromkeys(request.group_ids)
    ]
    for result in results:
        slices.run(ITEM_COST, partial(fill_in, result))
    response = describing.DescribeGroupStartsResponse(groups=results)
    return gather.start(response, services.timeouts, context.received_us + TIMEOUT_US)


def import_starts(
    services: GroupServices, context: RequestContext, request: importing.ImportGroupStartsRequest
) -> Answer[importing.ImportGroupStartsResponse]:
    """Handle ImportGroupStarts, which needs the permissions of OffsetCommit."""
    coordinator = find_coordinator(services, context, request.group_id, Operation.READ)
    if len(request.topics) > TOPICS_MAX:
        text = f"a request may name at most {TOPICS_MAX} topics"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    for topic in request.topics:
        services.access.require(context, Operation.READ, topic_resource(topic.name))
    masks = {topic.name: int.from_bytes(topic.from_start) for topic in request.topics}
    gather: Gather[importing.ImportGroupStartsResponse] = Gather()
    unanswered = ErrorCode.COORDINATOR_NOT_AVAILABLE.value
    response = importing.ImportGroupStartsResponse(error_code=unanswered)

    async def write() -> None:
        # The topics may just have been created or grown.
        if await Call[bool](services.catch_up) and not gather.done:
            copy = partial(coordinator.copy_starts, request.group_id, masks)
            response.error_code = (await Call[ErrorCode](copy)).value

    run_part(context, gather, write())
    return gather.start(response, services.timeouts, context.received_us + TIMEOUT_US)
