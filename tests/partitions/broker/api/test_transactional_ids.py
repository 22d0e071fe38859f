"""Requests that name transactional ids, or list them."""

import pytest

from partitions.broker.coordinators.transactions.transaction import TransactionStatus
from partitions.protocol import wire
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


@pytest.fixture
def client() -> Client:
    services, _ = coordinating()
    ended = OPEN._replace(
        status=TransactionStatus.COMPLETE_COMMIT, partitions=frozenset(), started_ms=-1
    )
    recent = ended._replace(started_ms=services.reactor.wall_ms())
    coordinate(services, transaction_record(ended, "old"), transaction_record(recent, "recent"))
    return Client(services)


@pytest.mark.parametrize(
    ("key", "field", "value"),
    [
        (24, "v3_and_below_transactional_id", ""),
        (25, "transactional_id", ""),
        (26, "transactional_id", ""),
        (65, "transactional_ids", [""]),
    ],
)
def test_the_empty_id_is_invalid(client: Client, key: int, field: str, value: object) -> None:
    request = transaction_requests(key)[key]()
    setattr(request, field, value)
    assert set(error_codes(client.ask(key, 0, request))) - {0} == {ErrorCode.INVALID_REQUEST}


def test_an_unknown_id_is_described_with_zeros(client: Client) -> None:
    (state,) = client.ask(65, 0, transaction_requests(65)[65]()).transaction_states
    assert state.error_code == ErrorCode.TRANSACTIONAL_ID_NOT_FOUND
    assert (state.producer_id, state.producer_epoch, state.transaction_start_time) == (0, 0, 0)


def test_filters_know_all_states_of_kafka_and_count_from_the_last_start(client: Client) -> None:
    request = wire.list_transactions.ListTransactionsRequest(
        state_filters=["Dead", "PrepareEpochFence", "CompleteCommit", "done"], duration_filter=0
    )
    response = client.ask(66, 1, request)
    assert list(response.unknown_state_filters) == ["done"]
    assert [each.transactional_id for each in response.transaction_states] == ["old"]


def test_a_marker_for_an_unknown_partition(client: Client) -> None:
    request = transaction_requests(27)[27]()
    request.markers[0].topics[0].partition_indexes = [-1, 99]
    assert error_codes(client.ask(27, 1, request)) == [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION] * 2


def test_producers_of_a_topic_with_an_invalid_name(client: Client) -> None:
    messages = wire.describe_producers
    topic = messages.TopicRequest(name="?", partition_indexes=[0])
    response = client.ask(61, 0, messages.DescribeProducersRequest(topics=[topic]))
    assert error_codes(response) == [ErrorCode.INVALID_TOPIC_EXCEPTION]
