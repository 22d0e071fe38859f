"""InitProducerId with a transactional id, while its last transaction ends slowly."""

import pytest

from partitions.broker.replicas.interface import AppendOutcome
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.groups import go_on
from tests.kits.broker.transactions import (
    EPOCH,
    NAME,
    OPEN,
    PRODUCER,
    coordinate,
    transaction_record,
)

M = wire.init_producer_id
LONG_US = 3_000_000


def test_a_client_whose_transaction_ends_slowly_is_not_excluded_by_its_own_request() -> None:
    services = FakeServices()
    (replica,) = services.add_topic("t")
    coordinate(services, transaction_record(OPEN._replace(partitions=frozenset([("t", 0)]))))
    client = Client(services)
    body = M.InitProducerIdRequest(
        transactional_id=NAME,
        transaction_timeout=60_000,
        producer_id=PRODUCER,
        producer_epoch=EPOCH,
    )

    codes, epochs = [], []
    for _ in range(2):
        client.send(22, 4, body)
        go_on(services)
        services.reactor.advance(LONG_US)
        ((_, answer),) = client.receive()
        codes.append(answer.error_code)
        epochs.append(answer.producer_epoch)
        ends, replica.ends = replica.ends, []
        for _, written in ends:
            written(AppendOutcome(ErrorCode.NONE, 0, -1, 0))
        go_on(services)
    assert codes == [ErrorCode.CONCURRENT_TRANSACTIONS, ErrorCode.NONE]
    assert epochs == [-1, EPOCH + 1]


@pytest.mark.parametrize("name", [None, NAME])
def test_an_old_id_without_its_epoch_is_refused_first(name: str | None) -> None:
    body = M.InitProducerIdRequest(transactional_id=name, transaction_timeout=0, producer_id=5)
    assert Client(FakeServices()).ask(22, 4, body).error_code == ErrorCode.INVALID_REQUEST
