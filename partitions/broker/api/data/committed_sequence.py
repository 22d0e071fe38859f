"""Handles DescribeCommittedSequence, our own request with which an interrupted producer learns
whether its last batch was committed."""

from partitions.broker.api.data.services import DataServices
from partitions.broker.api.framework.context import Answer, RequestContext, guarded
from partitions.broker.api.framework.gather import Gather
from partitions.broker.api.framework.leader_confirmation import not_confirmed
from partitions.broker.replicas.interface import Replica
from partitions.broker.security import Operation, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import describe_committed_sequence as schema

TIMEOUT_US = 10_000_000


def handle(
    services: DataServices,
    context: RequestContext,
    request: schema.DescribeCommittedSequenceRequest,
) -> Answer[schema.DescribeCommittedSequenceResponse]:
    """Handle DescribeCommittedSequence, which returns a producer's last sequence number in a
    partition, so that the producer learns whether its last batch was committed.

    A majority first confirms that this broker still leads, because a deposed leader may lack that
    batch. A batch that is appended but not committed gives an error, because it may still be lost.
    """
    services.access.require(context, Operation.WRITE, topic_resource(request.topic))
    topic = services.image().topic(request.topic)
    replica = services.leadership.leading_replica(topic, request.partition)
    body = schema.DescribeCommittedSequenceResponse(error_code=ErrorCode.REQUEST_TIMED_OUT.value)
    gather = Gather[schema.DescribeCommittedSequenceResponse]()

    def confirmed(leads: bool) -> None:
        try:
            body.last_sequence = _last_sequence(replica, request.producer_id, leads=leads)
            body.error_code = ErrorCode.NONE.value
        except KafkaError as error:
            body.error_code, body.error_message = error.code.value, error.message
        gather.arrived()

    gather.expect()
    replica.confirm(guarded(context, confirmed))
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)


def _last_sequence(replica: Replica, producer_id: int, *, leads: bool) -> int:
    if not leads:
        raise not_confirmed()
    if replica.last_batch_of(producer_id) >= replica.high_watermark:
        text = "the producer's last batch is not committed yet"
        raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE, text)
    return replica.last_sequence_of(producer_id)
