"""Handles AddPartitionsToTxn (24) and AddOffsetsToTxn (25), which register the partitions that a
transaction is going to write to."""

from collections.abc import Callable, Sequence
from functools import partial

from partitions.broker.api.framework.context import Answer, RequestContext, guarded
from partitions.broker.api.framework.coroutines import run_part
from partitions.broker.api.framework.gather import Gather
from partitions.broker.api.transactions.errors import OPEN, shown
from partitions.broker.api.transactions.services import TransactionServices
from partitions.broker.coordinators.runtime.open_changes import Producer
from partitions.broker.replicas.producer_connections import RequestConnection
from partitions.broker.security import (
    CLUSTER,
    Operation,
    group_resource,
    topic_resource,
    transaction_resource,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import CONSUMER_OFFSETS, INTERNAL_TOPICS
from partitions.protocol.wire import add_partitions_to_txn as adding
from raftlog.tasks import Call

TIMEOUT_US = 5_000_000
FENCED_VERSION = 2
"""From this version of AddPartitionsToTxn and AddOffsetsToTxn, clients know PRODUCER_FENCED."""
ABORTABLE_VERSION = 4
ADDING_ABORTABLE_VERSION = 5
"""Clients know TRANSACTION_ABORTABLE from version 4 of AddOffsetsToTxn, and from version 5 of
AddPartitionsToTxn."""
BROKERS_VERSION = 4
"""From this version, AddPartitionsToTxn has several transactions, and is meant for Kafka's
brokers."""


def add(
    services: TransactionServices,
    context: RequestContext,
    request: adding.AddPartitionsToTxnRequest,
) -> Answer[adding.AddPartitionsToTxnResponse]:
    """Add the requested partitions to each transaction. If one partition has an error, none of that
    transaction's is added."""
    gather: Gather[adding.AddPartitionsToTxnResponse] = Gather()
    if context.api_version >= BROKERS_VERSION:
        services.access.require(context, Operation.CLUSTER_ACTION, CLUSTER)
        results = [
            adding.AddPartitionsToTxnResult(
                transactional_id=each.transactional_id,
                topic_results=_add(services, context, each, gather),
            )
            for each in request.transactions
        ]
        body = adding.AddPartitionsToTxnResponse(results_by_transaction=results)
    else:
        one = adding.AddPartitionsToTxnTransaction(
            transactional_id=request.v3_and_below_transactional_id,
            producer_id=request.v3_and_below_producer_id,
            producer_epoch=request.v3_and_below_producer_epoch,
            topics=request.v3_and_below_topics,
        )
        resource = transaction_resource(one.transactional_id)
        services.access.require(context, Operation.WRITE, resource)
        topics = _add(services, context, one, gather)
        body = adding.AddPartitionsToTxnResponse(results_by_topic_v3_and_below=topics)
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)


def _add(
    services: TransactionServices,
    context: RequestContext,
    wanted: adding.AddPartitionsToTxnTransaction,
    gather: Gather[adding.AddPartitionsToTxnResponse],
) -> list[adding.AddPartitionsToTxnTopicResult]:
    """Start to add one transaction's partitions, and return their results, which are final when
    `gather` completes."""
    name, version = wanted.transactional_id, context.api_version
    try:
        coordinator = services.transactions.find(name)
    except KafkaError as error:
        code = error.code
        return _results(wanted.topics, lambda partition: code)
    faults = {
        (topic.name, number): _fault(services, context, topic.name, number)
        for topic in wanted.topics
        for number in topic.partitions
    }
    if any(faults.values()):
        return _results(wanted.topics, lambda at: faults[at] or ErrorCode.OPERATION_NOT_ATTEMPTED)
    results = _results(wanted.topics, lambda partition: OPEN)

    def done(error: ErrorCode) -> None:
        error = shown(error, version, ADDING_ABORTABLE_VERSION, FENCED_VERSION)
        for topic in results:
            for part in topic.results_by_partition:
                part.partition_error_code = error.value
        gather.arrived()

    gather.expect()
    producer, answer = Producer(wanted.producer_id, wanted.producer_epoch), guarded(context, done)
    if wanted.verify_only:
        coordinator.check_partitions(name, producer, faults, answer)
    else:
        connection = RequestConnection(context.connection_id, context.connected_us)
        coordinator.add_partitions(name, producer, faults, connection, answer)
    return results


def _fault(
    services: TransactionServices, context: RequestContext, name: str, number: int
) -> ErrorCode:
    allowed = context.api_version >= BROKERS_VERSION or services.access.may_access(
        context, Operation.WRITE, topic_resource(name)
    )
    if not allowed or name in INTERNAL_TOPICS:
        return ErrorCode.TOPIC_AUTHORIZATION_FAILED
    topic = services.image().topic(name)
    if topic is None or not 0 <= number < len(topic.partitions):
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return ErrorCode.NONE


def _results(
    topics: Sequence[adding.AddPartitionsToTxnTopic], error: Callable[[tuple[str, int]], ErrorCode]
) -> list[adding.AddPartitionsToTxnTopicResult]:
    return [
        adding.AddPartitionsToTxnTopicResult(
            name=topic.name,
            results_by_partition=[
                adding.AddPartitionsToTxnPartitionResult(
                    partition_index=number, partition_error_code=error((topic.name, number)).value
                )
                for number in topic.partitions
            ],
        )
        for topic in topics
    ]


def refuse_add(
    context: RequestContext, request: adding.AddPartitionsToTxnRequest, error: KafkaError
) -> adding.AddPartitionsToTxnResponse:
    """Build a response with this error in every partition or, from version 4, at the top level."""
    code = shown(error.code, context.api_version, ADDING_ABORTABLE_VERSION, FENCED_VERSION)
    results = _results(request.v3_and_below_topics, lambda partition: code)
    return adding.AddPartitionsToTxnResponse(
        error_code=code.value, results_by_topic_v3_and_below=results
    )


def add_offsets(
    services: TransactionServices,
    context: RequestContext,
    request: wire.add_offsets_to_txn.AddOffsetsToTxnRequest,
) -> Answer[wire.add_offsets_to_txn.AddOffsetsToTxnResponse]:
    """Add a consumer group's partition of `__consumer_offsets` to the transaction, which is going
    to commit the group's offsets."""
    name = request.transactional_id
    services.access.require(context, Operation.WRITE, transaction_resource(name))
    services.access.require(context, Operation.READ, group_resource(request.group_id))
    services.transactions.find(name)
    services.groups.partition_of(request.group_id)  # checks the id
    producer = Producer(request.producer_id, request.producer_epoch)
    gather: Gather[wire.add_offsets_to_txn.AddOffsetsToTxnResponse] = Gather()
    body = wire.add_offsets_to_txn.AddOffsetsToTxnResponse(error_code=OPEN.value)

    async def add() -> None:
        # The topic may not exist yet: there may be no consumer, and the producer looks for the
        # group's coordinator only after this request.
        await Call[None](lambda done: services.offsets_topic.ensure(partial(done, None)))
        partition = services.groups.partition_of(request.group_id)
        error = ErrorCode.COORDINATOR_NOT_AVAILABLE
        if partition is not None and not gather.done:
            try:
                coordinator = services.transactions.find(name)
                added = [(CONSUMER_OFFSETS, partition)]
                connection = RequestConnection(context.connection_id, context.connected_us)
                error = await Call(
                    partial(coordinator.add_partitions, name, producer, added, connection)
                )
            except KafkaError as refusal:
                error = refusal.code
        body.error_code = shown(error, context.api_version, ABORTABLE_VERSION, FENCED_VERSION).value

    run_part(context, gather, add())
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)
