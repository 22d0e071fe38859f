"""AddPartitionsToTxn (24) and AddOffsetsToTxn (25): what a transaction is going to write to."""

from __future__ import annotations

from partitions import wire
from partitions.api.framework.context import Answer, RequestContext, guarded
from partitions.api.framework.gather import Gather
from partitions.api.transactions.errors import OPEN, shown
from partitions.api.transactions.services import TransactionServices
from partitions.coordinators.runtime.open_changes import Producer
from partitions.errors import ErrorCode, KafkaError
from partitions.internal_topics import CONSUMER_OFFSETS, INTERNAL_TOPICS
from partitions.security import Operation, group_resource, topic_resource, transaction_resource

TIMEOUT_US = 5_000_000
FENCED_VERSION = 2
"""First version of both with PRODUCER_FENCED."""
ABORTABLE_VERSION = 4


def add(
    services: TransactionServices,
    context: RequestContext,
    request: wire.add_partitions_to_txn.AddPartitionsToTxnRequest,
) -> Answer[wire.add_partitions_to_txn.AddPartitionsToTxnResponse]:
    """Add partitions: all, or none if there is an error with one."""
    name = request.v3_and_below_transactional_id
    services.access.require(context, Operation.WRITE, transaction_resource(name))
    coordinator = services.transactions.find(name)
    faults = {
        (topic.name, number): _fault(services, context, topic.name, number)
        for topic in request.v3_and_below_topics
        for number in topic.partitions
    }
    if any(faults.values()):
        return _body(
            request, {k: v or ErrorCode.OPERATION_NOT_ATTEMPTED for k, v in faults.items()}
        )
    producer = Producer(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch)
    body = _body(request, dict.fromkeys(faults, OPEN))
    gather: Gather[wire.add_partitions_to_txn.AddPartitionsToTxnResponse] = Gather()

    def done(error: ErrorCode) -> None:
        error = shown(error, context.api_version, ABORTABLE_VERSION, FENCED_VERSION)
        for topic in body.results_by_topic_v3_and_below:
            for part in topic.results_by_partition:
                part.partition_error_code = error.value
        gather.arrived()

    gather.expect()
    coordinator.add_partitions(name, producer, faults, guarded(context, done))
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)


def _fault(
    services: TransactionServices, context: RequestContext, name: str, number: int
) -> ErrorCode:
    allowed = services.access.may_access(context, Operation.WRITE, topic_resource(name))
    if not allowed or name in INTERNAL_TOPICS:
        return ErrorCode.TOPIC_AUTHORIZATION_FAILED
    topic = services.image().topic(name)
    if topic is None or not 0 <= number < len(topic.partitions):
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return ErrorCode.NONE


def _body(
    request: wire.add_partitions_to_txn.AddPartitionsToTxnRequest,
    errors: dict[tuple[str, int], ErrorCode],
) -> wire.add_partitions_to_txn.AddPartitionsToTxnResponse:
    return wire.add_partitions_to_txn.AddPartitionsToTxnResponse(
        results_by_topic_v3_and_below=[
            wire.add_partitions_to_txn.AddPartitionsToTxnTopicResult(
                name=topic.name,
                results_by_partition=[
                    wire.add_partitions_to_txn.AddPartitionsToTxnPartitionResult(
                        partition_index=number,
                        partition_error_code=errors[topic.name, number].value,
                    )
                    for number in topic.partitions
                ],
            )
            for topic in request.v3_and_below_topics
        ]
    )


def refuse_add(
    context: RequestContext,
    request: wire.add_partitions_to_txn.AddPartitionsToTxnRequest,
    error: KafkaError,
) -> wire.add_partitions_to_txn.AddPartitionsToTxnResponse:
    """The error for every partition."""
    code = shown(error.code, context.api_version, ABORTABLE_VERSION, FENCED_VERSION)
    topics = request.v3_and_below_topics
    return _body(request, {(t.name, number): code for t in topics for number in t.partitions})


def add_offsets(
    services: TransactionServices,
    context: RequestContext,
    request: wire.add_offsets_to_txn.AddOffsetsToTxnRequest,
) -> Answer[wire.add_offsets_to_txn.AddOffsetsToTxnResponse]:
    """Add a consumer group, whose offsets the transaction is going to commit."""
    name = request.transactional_id
    services.access.require(context, Operation.WRITE, transaction_resource(name))
    services.access.require(context, Operation.READ, group_resource(request.group_id))
    services.transactions.find(name)
    services.groups.partition_of(request.group_id)  # checks the id
    producer = Producer(request.producer_id, request.producer_epoch)
    gather: Gather[wire.add_offsets_to_txn.AddOffsetsToTxnResponse] = Gather()
    body = wire.add_offsets_to_txn.AddOffsetsToTxnResponse(error_code=OPEN.value)

    def done(error: ErrorCode) -> None:
        error = shown(error, context.api_version, ABORTABLE_VERSION, FENCED_VERSION)
        body.error_code = error.value
        gather.arrived()

    def add_partition() -> None:
        partition = services.groups.partition_of(request.group_id)
        if partition is None or gather.done:
            done(ErrorCode.COORDINATOR_NOT_AVAILABLE)
            return
        try:
            coordinator = services.transactions.find(name)
            places = [(CONSUMER_OFFSETS, partition)]
            coordinator.add_partitions(name, producer, places, guarded(context, done))
        except KafkaError as error:
            done(error.code)

    gather.expect()
    # A producer looks for the group's coordinator after this, and there may be no consumer yet.
    services.offsets_topic.ensure(guarded(context, add_partition))
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)
