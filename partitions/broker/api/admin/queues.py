"""Handles AlterQueue and DescribeQueues, our own requests for the record of which queue reads which
topic (`metadata.cluster.decisions.queues`)."""

from typing import Final

from metadata.cluster.codec import QUEUE_TOPICS_MAX
from metadata.cluster.quorum.controller_operations import ALTER_QUEUE
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.controller_calls import RequestItems
from partitions.broker.api.framework.gather import TIMEOUT_MS_MAX
from partitions.broker.security import Operation, group_resource, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import alter_queue, describe_queues

GROUPS_MAX: Final = 100
_SEEING: Final = (Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS)
"""Whoever may reset a group's offsets must learn that it is a queue, or would create a consumer
group in its place."""


def alter(
    services: AdminServices, context: RequestContext, request: alter_queue.AlterQueueRequest
) -> Answer[alter_queue.AlterQueueResponse]:
    """Handle AlterQueue.

    Holding back a topic's retention takes a permission with which the client could do that anyway.
    The topic of the group's name needs none, so that an account may set up queues without reading.
    """
    group, added, removed = request.group_id, request.added_topics, request.removed_topics
    services.access.require(context, Operation.ALTER_CONFIGS, group_resource(group))
    if len(added) + len(removed) > QUEUE_TOPICS_MAX:
        text = f"a request may name at most {QUEUE_TOPICS_MAX} topics"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    for name in added:
        topic = topic_resource(name)
        if name != group and not services.access.is_allowed(context, Operation.READ, topic):
            services.access.require(context, Operation.ALTER_CONFIGS, topic)
    body = alter_queue.AlterQueueResponse()
    items = RequestItems[alter_queue.AlterQueueResponse]()
    item = {"group": group, "added": list(added), "removed": list(removed)}
    changes = [f"+{name}" for name in added] + [f"-{name}" for name in removed]
    items.ask(body, item, " ".join([f"group:{group}", *changes]))
    return services.calls.forward(context, ALTER_QUEUE, {}, items, body, TIMEOUT_MS_MAX)


def describe(
    services: AdminServices, context: RequestContext, request: describe_queues.DescribeQueuesRequest
) -> describe_queues.DescribeQueuesResponse:
    """Handle DescribeQueues."""
    if len(request.group_ids) > GROUPS_MAX:
        text = f"a request may name at most {GROUPS_MAX} groups"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    image, is_allowed, queues = services.image(), services.access.is_allowed, []
    for group in dict.fromkeys(request.group_ids):
        may_see = any(is_allowed(context, each, group_resource(group)) for each in _SEEING)
        if not may_see or group not in image.queues:
            continue
        existing = [image.topics[each] for each in image.queues[group].ids if each in image.topics]
        topics = [
            describe_queues.QueueTopic(name=topic.name, topic_id=topic.topic_id)
            for topic in existing
            if is_allowed(context, Operation.DESCRIBE, topic_resource(topic.name))
        ]
        queues.append(describe_queues.DescribedQueue(group_id=group, topics=topics))
    return describe_queues.DescribeQueuesResponse(queues=queues)
