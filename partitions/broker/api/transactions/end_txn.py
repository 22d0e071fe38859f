"""Handles EndTxn (26), which commits or aborts a transaction.

An abort is answered when the decision is durable in the coordinator's log. A commit also waits for
its markers: a restore from snapshots aborts a transaction in each partition that lacks its marker.
If markers are still missing at the timeout, the response reports the decision.
"""

from functools import partial

from partitions.broker.api.framework.context import Answer, CloseConnection, RequestContext
from partitions.broker.api.framework.coroutines import run_part
from partitions.broker.api.framework.gather import Gather
from partitions.broker.api.transactions.errors import OPEN, shown
from partitions.broker.api.transactions.services import TransactionServices
from partitions.broker.coordinators.runtime.open_changes import Producer
from partitions.broker.coordinators.transactions.coordinator import MARKERS_US, STALE_CONNECTION
from partitions.broker.coordinators.transactions.transaction import BUMPS_EPOCH
from partitions.broker.replicas.producer_connections import RequestConnection
from partitions.broker.security import Operation, transaction_resource
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import end_txn as schema
from raftlog.tasks import Call

TIMEOUT_US = MARKERS_US
FENCED_VERSION, ABORTABLE_VERSION = 2, 4
EPOCH_VERSION = 5
"""From this version, an EndTxn response has the producer epoch for the next transaction
(KIP-890)."""
REPEATED_VERSION = 2
"""All known clients but KafkaJS repeat an EndTxn whose connection is closed. KafkaJS does not have
this version."""
_Response = schema.EndTxnResponse


def handle(
    services: TransactionServices, context: RequestContext, request: schema.EndTxnRequest
) -> Answer[_Response]:
    """Commit or abort the producer's transaction."""
    name = request.transactional_id
    services.access.require(context, Operation.WRITE, transaction_resource(name))
    coordinator = services.transactions.find(name)
    version = BUMPS_EPOCH if context.api_version >= EPOCH_VERSION else 0
    body = _Response(error_code=OPEN.value)
    gather: Gather[_Response] = Gather()
    producer = Producer(request.producer_id, request.producer_epoch)
    connection = RequestConnection(context.connection_id, context.connected_us)
    repeats = context.api_version >= REPEATED_VERSION or context.is_not_kafkajs
    is_in_use = context.is_in_use and not repeats

    async def end() -> None:
        decide = partial(
            coordinator.end, name, producer, request.committed, version, connection, is_in_use
        )
        error, (body.producer_id, body.producer_epoch) = await Call[tuple[ErrorCode, Producer]](
            lambda done: decide(lambda error, successor: done((error, successor)))
        )
        if error is STALE_CONNECTION:
            raise CloseConnection(
                f"an EndTxn of {name!r} may be a delayed copy, because its connection is older "
                "than the open transaction; a running producer repeats it on a new one"
            )
        if error is ErrorCode.NONE:
            body.error_code = error.value
            error = await Call[ErrorCode](partial(coordinator.after_commit_markers, name))
        body.error_code = shown(error, context.api_version, ABORTABLE_VERSION, FENCED_VERSION).value

    run_part(context, gather, end())
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)
