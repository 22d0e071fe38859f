"""Refuses the requests with which Kafka's brokers store the state of share groups (83 to 87).

Our brokers have their own protocol for that. The requests are advertised anyway, because tools take
a broker without them for one older than Kafka 4.1.
"""

from typing import NoReturn

from partitions.broker.api.framework.context import RequestContext
from partitions.broker.api.share_groups.services import ShareServices
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire.messages import message_classes

_Request = (
    wire.initialize_share_group_state.InitializeShareGroupStateRequest
    | wire.read_share_group_state.ReadShareGroupStateRequest
    | wire.write_share_group_state.WriteShareGroupStateRequest
    | wire.delete_share_group_state.DeleteShareGroupStateRequest
    | wire.read_share_group_state_summary.ReadShareGroupStateSummaryRequest
)


def handle(services: ShareServices, context: RequestContext, request: _Request) -> NoReturn:
    """Refuse one of the requests with which Kafka's brokers store the state of share groups, even
    if the client has a broker's permission (CLUSTER_ACTION)."""
    services.access.require(context, Operation.CLUSTER_ACTION, CLUSTER)
    raise KafkaError(
        ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
        "clients may not access the state of share groups directly",
    )


def refuse(context: RequestContext, request: _Request, error: KafkaError) -> wire.Response:
    """Build a response in which every partition has this error. It serves all five of Kafka's
    APIs for the state of share groups (83 to 87), whose responses differ only in fields that
    stay empty."""
    schema = request.SCHEMA
    classes = message_classes(schema.name)
    (results,) = schema.structs[schema.response]
    topic_result = getattr(classes, results.element)
    return request.RESPONSE(
        results=[
            topic_result(
                topic_id=topic.topic_id,
                partitions=[
                    classes.PartitionResult(partition=part.partition, error_code=error.code.value)
                    for part in topic.partitions
                ],
            )
            for topic in request.topics
        ]
    )
