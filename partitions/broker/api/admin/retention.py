"""Handles DescribeRetention, our own request that shows the limits and holds of retention
(`partitions.broker.replicas.partition_retention`)."""

from typing import Final

from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import RequestContext
from partitions.broker.security import Operation, group_resource, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import describe_retention as schema

TOPICS_MAX: Final = 200


def describe(
    services: AdminServices, context: RequestContext, request: schema.DescribeRetentionRequest
) -> schema.DescribeRetentionResponse:
    if len(request.topics) > TOPICS_MAX:
        text = f"a request may name at most {TOPICS_MAX} topics"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    is_allowed, image = services.access.is_allowed, services.image()
    held: dict[str, list[schema.HeldPartition]] = {
        name: []
        for name in request.topics
        if image.topic(name)
        and is_allowed(context, Operation.DESCRIBE_CONFIGS, topic_resource(name))
    }
    for each in services.configs.held_partitions():
        if each.topic in held:
            hold = each.hold
            names_group = is_allowed(context, Operation.DESCRIBE, group_resource(hold.group))
            held[each.topic].append(
                schema.HeldPartition(
                    partition=each.partition,
                    reason=hold.reason.value,
                    group_id=hold.group if hold.group and names_group else None,
                    first_offset=hold.offset,
                    end_offset=each.retention.wanted,
                    explanation=hold.explained(each.topic, names_group=names_group),
                )
            )
    topics = []
    for name, partitions in held.items():
        age, size = services.configs.retention_limits(name)
        topics.append(
            schema.TopicRetention(
                name=name,
                retention_ms=age.value,
                retention_ms_source=age.source.value,
                retention_bytes=size.value,
                retention_bytes_source=size.source.value,
                held=partitions,
            )
        )
    return schema.DescribeRetentionResponse(topics=topics)
