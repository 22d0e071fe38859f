"""Ids of groups and transactions are hashed, and written to a log: their length has a limit."""

import pytest

from partitions.broker.coordinators.runtime.coordinators import ID_BYTES_MAX
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.groups import ask, coordinating
from tests.kits.broker.requests import batch, produce
from tests.kits.broker.transactions import coordinate
from tests.partitions.broker.api.ordinary import complete

TOO_LONG = "\u00fc" * (ID_BYTES_MAX // 2 + 1)


@pytest.fixture
def services() -> FakeServices:
    services, _ = coordinating()
    coordinate(services)
    return services


@pytest.mark.parametrize(
    ("kind", "code"), [(0, ErrorCode.INVALID_GROUP_ID), (1, ErrorCode.INVALID_REQUEST)]
)
def test_an_id_that_is_too_long_has_no_coordinator(
    services: FakeServices, kind: int, code: ErrorCode
) -> None:
    body = wire.find_coordinator.FindCoordinatorRequest(key_type=kind, coordinator_keys=[TOO_LONG])
    assert ask(services, 10, 4, body).coordinators[0].error_code == code


def test_a_transactional_id_that_is_too_long_gets_no_producer(services: FakeServices) -> None:
    """The log's record could not have it, and an error there ends the broker."""
    m, codes = wire.init_producer_id, []
    for name in (TOO_LONG, TOO_LONG[1:]):
        client = Client(services)
        client.send(22, 4, m.InitProducerIdRequest(transactional_id=name, transaction_timeout=1000))
        complete(services)
        codes += [answer.error_code for _, answer in client.receive()]
    assert codes == [ErrorCode.INVALID_REQUEST, ErrorCode.NONE]


def test_a_batch_with_such_an_id_is_refused(services: FakeServices) -> None:
    data = batch(producer_id=7, producer_epoch=0, base_sequence=0, transactional=True)
    answer = ask(services, 0, 11, produce(("t", 0, data), transactional_id=TOO_LONG))
    assert answer.responses[0].partition_responses[0].error_code == ErrorCode.INVALID_REQUEST
