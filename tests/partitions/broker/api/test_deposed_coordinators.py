"""Transaction coordinators that may have been replaced: paused for a while, or cut off."""

import pytest

from partitions.broker.coordinators.runtime.open_changes import Producer
from partitions.broker.coordinators.transactions.transaction import TransactionStatus
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.transactions import (
    EPOCH,
    NAME,
    OPEN,
    PRODUCER,
    coordinate,
    transaction_record,
)

M = wire.end_txn


@pytest.mark.parametrize(
    "status, answer",
    [
        (TransactionStatus.COMPLETE_COMMIT, ErrorCode.NONE),
        (TransactionStatus.EMPTY, ErrorCode.INVALID_TXN_STATE),
    ],
)
@pytest.mark.parametrize("leads", [False, True])
def test_what_only_the_state_says_is_confirmed_first(
    status: TransactionStatus, answer: ErrorCode, leads: bool
) -> None:
    """The next coordinator may know another transaction of the same producer, still open: it would
    be lost if this one were taken for it."""
    services = FakeServices()
    state = OPEN._replace(status=status, partitions=frozenset())
    replica = coordinate(services, transaction_record(state))
    services.alone = {replica.group}
    client = Client(services)
    body = M.EndTxnRequest(
        transactional_id=NAME, producer_id=PRODUCER, producer_epoch=EPOCH, committed=True
    )
    client.send(26, 3, body)
    services.reactor.settle()
    assert client.receive() == []
    (confirm,) = replica.confirms
    confirm(leads)
    ((_, found),) = client.receive()
    assert found.error_code == (answer if leads else ErrorCode.NOT_COORDINATOR)


def test_a_write_is_only_admitted_to_a_transaction_that_is_certainly_open() -> None:
    services = FakeServices()
    replica = coordinate(services, transaction_record(OPEN))
    coordinator = services.transactions.find(NAME)
    answers: list[ErrorCode] = []
    for alone in (set[int](), {replica.group}):
        services.alone = alone
        coordinator.check_partitions(NAME, Producer(PRODUCER, EPOCH), [("t", 0)], answers.append)
        services.reactor.settle()
    assert answers == [ErrorCode.NONE]
    (confirm,) = replica.confirms
    confirm(False)
    assert answers == [ErrorCode.NONE, ErrorCode.NOT_COORDINATOR]
