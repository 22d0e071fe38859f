"""Handles CompactTopic and DescribeCompaction, our own requests behind `quorate topic compact`.

The time of the last CompactTopic is stored among the topic's settings, so that the request also
reaches the replicas whose brokers are down.
"""

from typing import Final

from metadata.cluster.decisions import ConfigOperation
from metadata.cluster.quorum.controller_operations import ALTER_CONFIGS
from partitions.broker.api.admin.list_config_resources import ResourceKind
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.admin.tiering import known_topic
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.controller_calls import RequestItems
from partitions.broker.api.framework.gather import TIMEOUT_MS_MAX
from partitions.broker.security import Operation, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import compact_topic, describe_compaction

REQUESTED: Final = "compaction.requested.ms"
FAILURE_CHARACTERS_MAX: Final = 200


def compact(
    services: AdminServices, context: RequestContext, request: compact_topic.CompactTopicRequest
) -> Answer[compact_topic.CompactTopicResponse]:
    """Request a compaction of the topic, and respond once the request is committed to the
    metadata."""
    name = request.topic
    services.access.require(context, Operation.ALTER_CONFIGS, topic_resource(name))
    known_topic(services, name)
    policy = services.configs.of_topic(name)["cleanup.policy"].text or ""
    if "compact" not in policy:
        text = f"the topic is not compacted: its cleanup.policy is {policy}"
        raise KafkaError(ErrorCode.POLICY_VIOLATION, text)
    time_ms = min(max(services.reactor.wall_ms(), request.after_time + 1), 2**63 - 1)
    body = compact_topic.CompactTopicResponse(request_time=time_ms)
    changes = [[ConfigOperation.SET.value, REQUESTED, str(time_ms)]]
    item = {"type": int(ResourceKind.TOPIC), "name": name, "changes": changes, "replace": False}
    items = RequestItems[compact_topic.CompactTopicResponse]()
    items.ask(body, item, f"topic:{name} {REQUESTED}")
    extra = {"validate_only": False}
    return services.calls.forward(context, ALTER_CONFIGS, extra, items, body, TIMEOUT_MS_MAX)


def describe(
    services: AdminServices,
    context: RequestContext,
    request: describe_compaction.DescribeCompactionRequest,
) -> describe_compaction.DescribeCompactionResponse:
    """Report the progress of compaction for each of the topic's replicas on this broker."""
    services.access.require(context, Operation.DESCRIBE_CONFIGS, topic_resource(request.topic))
    topic_id = known_topic(services, request.topic)
    if services.configs.of_broker()["log.cleaner.enable"].text == "false":
        raise KafkaError(ErrorCode.POLICY_VIOLATION, "log.cleaner.enable is false on this broker")
    return describe_compaction.DescribeCompactionResponse(
        partitions=[
            describe_compaction.CompactedReplica(
                partition=each.replica.partition,
                dirty_ratio=each.dirty_ratio,
                ended_time=each.ended_ms,
                completed_time=each.completed_ms,
                failure=each.failure[:FAILURE_CHARACTERS_MAX] or None,
            )
            for each in services.configs.compactions(topic_id)
        ]
    )
