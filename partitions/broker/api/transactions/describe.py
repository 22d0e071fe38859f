"""Handles DescribeTransactions (65) and ListTransactions (66), for the transactional ids that this
broker coordinates."""

from functools import partial

from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.listings import Rows, answer_listing, while_active
from partitions.broker.api.framework.topic_patterns import matching_ids
from partitions.broker.api.transactions.services import TransactionServices
from partitions.broker.coordinators.transactions.transaction import TransactionStatus
from partitions.broker.security import Operation, topic_resource, transaction_resource
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError

UNUSED_STATES = ("Dead", "PrepareEpochFence")
"""Kafka's states that the filter of ListTransactions accepts, but that never occur here."""
_BY_LABEL = {status.label: status for status in TransactionStatus}


def describe(
    services: TransactionServices,
    context: RequestContext,
    request: wire.describe_transactions.DescribeTransactionsRequest,
) -> wire.describe_transactions.DescribeTransactionsResponse:
    """Describe the state, the producer and the partitions of each requested transactional id."""
    states = []
    for name in dict.fromkeys(request.transactional_ids):
        try:
            states.append(_described(services, context, name))
        except KafkaError as error:
            states.append(_failed(name, error))
    return wire.describe_transactions.DescribeTransactionsResponse(transaction_states=states)


def _described(
    services: TransactionServices, context: RequestContext, name: str
) -> wire.describe_transactions.TransactionState:
    services.access.require(context, Operation.DESCRIBE, transaction_resource(name))
    known = services.transactions.find(name).get(name)
    if known is None:
        raise KafkaError(ErrorCode.TRANSACTIONAL_ID_NOT_FOUND, "there is no such transactional id")
    topics: dict[str, list[int]] = {}
    for topic, partition in sorted(known.partitions):
        if services.access.is_allowed(context, Operation.DESCRIBE, topic_resource(topic)):
            topics.setdefault(topic, []).append(partition)
    return wire.describe_transactions.TransactionState(
        error_code=0,
        transactional_id=name,
        transaction_state=known.status.label,
        transaction_timeout=known.timeout_ms,
        transaction_start_time=known.started_ms,
        producer_id=known.producer_id,
        producer_epoch=known.epoch,
        topics=[
            wire.describe_transactions.TopicData(topic=topic, partitions=parts)
            for topic, parts in topics.items()
        ],
    )


def _failed(name: str, error: KafkaError) -> wire.describe_transactions.TransactionState:
    return wire.describe_transactions.TransactionState(
        error_code=error.code.value,
        transactional_id=name,
        transaction_state="",
        transaction_timeout=0,
        transaction_start_time=0,
        producer_id=0,
        producer_epoch=0,
        topics=[],
    )


def refuse_describe(
    context: RequestContext,
    request: wire.describe_transactions.DescribeTransactionsRequest,
    error: KafkaError,
) -> wire.describe_transactions.DescribeTransactionsResponse:
    """Build a response in which every requested transactional id has this error."""
    names = request.transactional_ids
    return wire.describe_transactions.DescribeTransactionsResponse(
        transaction_states=[_failed(n, error) for n in names]
    )


def list_transactions(
    services: TransactionServices,
    context: RequestContext,
    request: wire.list_transactions.ListTransactionsRequest,
) -> Answer[wire.list_transactions.ListTransactionsResponse]:
    """List the transactional ids that match all of the request's filters, and that the client may
    describe."""
    unknown = [each for each in request.state_filters if each not in (*_BY_LABEL, *UNUSED_STATES)]
    rows = _with_pattern if request.transactional_id_pattern else _filtered
    return answer_listing(
        services,
        services.listings,
        context,
        request,
        partial(rows, services, context, request),
        lambda states: wire.list_transactions.ListTransactionsResponse(
            error_code=0, unknown_state_filters=unknown, transaction_states=states
        ),
    )


def _with_pattern(
    services: TransactionServices,
    context: RequestContext,
    request: wire.list_transactions.ListTransactionsRequest,
) -> Rows[wire.list_transactions.TransactionState]:
    """Apply the pattern after all other filters, so that its limits only count the remaining
    ids."""
    by_id = {}
    for row in _filtered(services, context, request):
        if row is not None:
            by_id[row.transactional_id] = row
        yield None
    pattern = request.transactional_id_pattern or ""
    for name in matching_ids("transactional_id_pattern", pattern, by_id):
        yield None if name is None else by_id[name]


def _filtered(
    services: TransactionServices,
    context: RequestContext,
    request: wire.list_transactions.ListTransactionsRequest,
) -> Rows[wire.list_transactions.TransactionState]:
    states = {_BY_LABEL[label] for label in request.state_filters if label in _BY_LABEL}
    producers, open_ms = set(request.producer_id_filters), request.duration_filter
    allows = partial(services.access.is_allowed, context, Operation.DESCRIBE)
    now_ms = services.reactor.wall_ms()
    for coordinator in while_active(services.transactions.all()):
        for name in coordinator.ids():
            known = coordinator.get(name)
            if (
                known is None  # it has expired during the listing
                or (producers and known.producer_id not in producers)
                # As in Kafka, ids without an open transaction may be old enough too.
                or (open_ms >= 0 and now_ms - known.started_ms <= open_ms)
                or (request.state_filters and known.status not in states)
                or not allows(transaction_resource(name))
            ):
                yield None
            else:
                yield wire.list_transactions.TransactionState(
                    transactional_id=name,
                    producer_id=known.producer_id,
                    transaction_state=known.status.label,
                )
