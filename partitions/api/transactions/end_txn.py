"""Handles EndTxn (26), which commits or aborts a transaction. It responds once the decision is
durable in the coordinator's log."""

from __future__ import annotations

from partitions.api.framework.context import Answer, RequestContext, guarded
from partitions.api.framework.gather import Gather
from partitions.api.transactions.errors import OPEN, shown
from partitions.api.transactions.services import TransactionServices
from partitions.coordinators.runtime.open_changes import Producer
from partitions.coordinators.transactions.transaction import BUMPS_EPOCH
from partitions.errors import ErrorCode
from partitions.security import Operation, transaction_resource
from partitions.wire import end_txn as schema

TIMEOUT_US = 5_000_000
FENCED_VERSION, ABORTABLE_VERSION = 2, 4
EPOCH_VERSION = 5
"""From this version, an EndTxn response has the producer epoch for the next transaction
(KIP-890)."""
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

    def done(error: ErrorCode, producer: Producer) -> None:
        error = shown(error, context.api_version, ABORTABLE_VERSION, FENCED_VERSION)
        body.error_code = error.value
        body.producer_id, body.producer_epoch = producer
        gather.arrived()

    gather.expect()
    producer = Producer(request.producer_id, request.producer_epoch)
    coordinator.end(name, producer, request.committed, version, guarded(context, done))
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)
