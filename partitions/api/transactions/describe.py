"""Handles DescribeTransactions (65) and ListTransactions (66), for the transactional ids that this
broker coordinates."""

from __future__ import annotations

from collections.abc import Iterator

from partitions import wire
from partitions.api.framework.context import RequestContext
from partitions.api.framework.topic_patterns import matching_ids
from partitions.api.transactions.services import TransactionServices
from partitions.coordinators.transactions.transaction import Transaction, TransactionStatus
from partitions.errors import ErrorCode, KafkaError
from partitions.security import Operation, topic_resource, transaction_resource

UNUSED_STATES = ("Dead", "PrepareEpochFence")
"""These transaction states of Kafka are accepted in the state filter of ListTransactions, but no
transactional id ever has them in quorate."""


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
) -> wire.list_transactions.ListTransactionsResponse:
    """List the transactional ids that match all of the request's filters, and that the client may
    describe."""
    by_label = {status.label: status for status in TransactionStatus}
    states = {by_label[label] for label in request.state_filters if label in by_label}
    found = [
        wire.list_transactions.TransactionState(
            transactional_id=name,
            producer_id=known.producer_id,
            transaction_state=known.status.label,
        )
        for name, known in _matching(services, request)
        if (not request.state_filters or known.status in states)
        and services.access.is_allowed(context, Operation.DESCRIBE, transaction_resource(name))
    ]
    if pattern := request.transactional_id_pattern:
        by_id = {each.transactional_id: each for each in found}
        found = [by_id[name] for name in matching_ids("transactional_id_pattern", pattern, by_id)]
    return wire.list_transactions.ListTransactionsResponse(
        error_code=0,
        unknown_state_filters=[
            label for label in request.state_filters if label not in (*by_label, *UNUSED_STATES)
        ],
        transaction_states=found,
    )


def _matching(
    services: TransactionServices, request: wire.list_transactions.ListTransactionsRequest
) -> Iterator[tuple[str, Transaction]]:
    producers, open_ms = set(request.producer_id_filters), request.duration_filter
    now_ms = services.reactor.wall_ms()
    # An incomplete list would make the open transactions of a missing producer look as if they were
    # hanging.
    for coordinator in services.transactions.all(complete=bool(producers)):
        for name, known in coordinator.all():
            if producers and known.producer_id not in producers:
                continue
            if open_ms >= 0 and now_ms - known.started_ms <= open_ms:
                continue  # as in Kafka, ids without an open transaction may be old enough too
            yield name, known
