"""Handles InitProducerId (22), which gives a producer its id and epoch.

A producer with a transactional id gets them from its coordinator. That fences earlier producers
with the same transactional id, and aborts their open transaction.
"""

from partitions.broker.api.framework.context import (
    Answer,
    CancellablePending,
    RequestContext,
    guarded,
)
from partitions.broker.api.framework.services import ProducerIdReply
from partitions.broker.api.transactions.errors import shown
from partitions.broker.api.transactions.services import TransactionServices
from partitions.broker.coordinators.runtime.open_changes import Producer
from partitions.broker.security import CLUSTER, Operation, ResourceKind, transaction_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import init_producer_id as schema

NO_PRODUCER = -1
FIRST_EPOCH = 0
FENCED_VERSION = 4
"""From this version of InitProducerId, clients know PRODUCER_FENCED."""
_Response = schema.InitProducerIdResponse


class _Allocation(CancellablePending[_Response]):
    """A pending InitProducerId response that waits for its producer id.

    If the client disconnects meanwhile, a new id stays unused, which is harmless since there are
    2**63 of them.
    """

    __slots__ = ("_version",)

    def __init__(self, version: int) -> None:
        super().__init__()
        self._version = version

    def allocated(self, reply: ProducerIdReply) -> None:
        """Respond with a new producer id and epoch 0; the callback of `allocate_producer_id`."""
        self.answered(reply.error, Producer(reply.producer_id, FIRST_EPOCH))

    def answered(self, error: ErrorCode, producer: Producer) -> None:
        """Respond with the producer's id and epoch, or with the error. This is the transaction
        coordinator's callback."""
        if error is not ErrorCode.NONE:
            self.resolve(_failed(shown(error, self._version, 5, FENCED_VERSION)))
            return
        self.resolve(
            _Response(error_code=0, producer_id=producer.id, producer_epoch=producer.epoch)
        )


def handle(
    services: TransactionServices, context: RequestContext, request: schema.InitProducerIdRequest
) -> Answer[_Response]:
    """Return a new producer id with epoch 0, or the next epoch of a transactional id.

    A non-transactional client that names its old id and epoch (KIP-360, from version 3) also gets a
    new id, which is as safe as a higher epoch.
    """
    allocation = _Allocation(context.api_version)
    name, timeout_ms = request.transactional_id, request.transaction_timeout
    if name is not None:
        services.access.require(context, Operation.WRITE, transaction_resource(name))
    elif not services.access.is_any_allowed(context, Operation.WRITE, ResourceKind.TOPIC):
        # Who may write to any topic may do so idempotently, the default of most clients (KIP-679).
        services.access.require(context, Operation.IDEMPOTENT_WRITE, CLUSTER)
    expected = Producer(request.producer_id, request.producer_epoch)
    if (expected.id < 0) != (expected.epoch < 0):
        raise KafkaError(
            ErrorCode.INVALID_REQUEST, "producer_id and producer_epoch: give both or neither"
        )
    if name is None:
        services.controller.allocate_producer_id(guarded(context, allocation.allocated))
        return allocation
    if not name:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "transactional_id is empty")
    if not 0 < timeout_ms <= services.settings.transaction_timeout_ms_max:
        raise KafkaError(
            ErrorCode.INVALID_TRANSACTION_TIMEOUT,
            f"transaction.timeout.ms is {timeout_ms}; the broker's transaction.max.timeout.ms is "
            f"{services.settings.transaction_timeout_ms_max}",
        )
    coordinator = services.transactions.find(name)
    coordinator.init_producer(name, timeout_ms, expected, guarded(context, allocation.answered))
    return allocation


def _failed(code: ErrorCode) -> _Response:
    return _Response(error_code=code.value, producer_id=NO_PRODUCER, producer_epoch=-1)


def refuse(
    context: RequestContext, request: schema.InitProducerIdRequest, error: KafkaError
) -> _Response:
    """Build an InitProducerId response with the error's code. The response has no field for the
    message."""
    return _failed(error.code)
