"""Requests about a transaction whose outcome is not known in time are repeated by their clients."""

import pytest

from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.groups import coordinating
from tests.kits.broker.transactions import (
    OPEN,
    coordinate,
    transaction_record,
    transaction_requests,
)
from tests.partitions.broker.api.ordinary import error_codes

TIMEOUT_US = 5_000_000


@pytest.mark.parametrize("key", [24, 25, 26])
def test_a_late_commit_is_not_taken_for_a_failed_one(key: int) -> None:
    services, _ = coordinating()
    coordinate(services, transaction_record(OPEN._replace(partitions=frozenset())))
    client = Client(services)
    client.send(key, 3, transaction_requests(key)[key]())
    services.reactor.advance(TIMEOUT_US)
    ((_, answer),) = client.receive()
    assert set(error_codes(answer)) - {0} == {ErrorCode.COORDINATOR_NOT_AVAILABLE}
