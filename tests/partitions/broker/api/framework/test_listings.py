"""ListGroups and ListTransactions go in steps, and answer as they would in one."""

import pytest

from partitions.broker.api.framework import listings
from partitions.broker.api.framework.response_queue import PAUSE_US, encode_body
from partitions.broker.coordinators.transactions.transaction import Transaction
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import Denying
from tests.kits.broker.groups import coordinating, go_on, group_record, offset_record
from tests.kits.broker.transactions import coordinate, transaction_record
from tests.kits.growth import assert_flat, lines_run

Groups = wire.list_groups.ListGroupsRequest
Transactions = wire.list_transactions.ListTransactionsRequest
REQUESTS = {
    "groups": (5, Groups()),
    "stable groups": (5, Groups(states_filter=["Stable"])),
    "transactional ids": (2, Transactions()),
    "ongoing transactions": (2, Transactions(state_filters=["Ongoing", "unknown"])),
    "a pattern": (2, Transactions(transactional_id_pattern=".*7")),
}


@pytest.fixture(autouse=True)
def short_steps(monkeypatch):
    monkeypatch.setattr(listings, "IDS_PER_STEP", 20)


def broker_with(count):
    """It has `count` groups with offsets, as many transactional ids, and a group with a member."""
    offsets = [offset_record(f"g{each:04}", 0, 5) for each in range(count)]
    services, groups = coordinating(*offsets, group_record("stable"))
    idle = Transaction(1, 0, 60_000, updated_ms=services.reactor.wall_ms())
    ids = [transaction_record(idle, f"x{each:04}") for each in range(count)]
    return services, {Groups: groups, Transactions: coordinate(services, *ids)}


def begin(services, version, request, **connection):
    client = Client(services, **connection)
    client.send(request.API_KEY, version, request)
    assert not client.receive()
    return client


def finish(client):
    client.services.reactor.advance(200 * PAUSE_US)
    ((_, response),) = client.receive()
    assert client.log.errors == []
    return response


@pytest.mark.parametrize("name", REQUESTS)
def test_no_step_grows_with_the_ids(name):
    version, request = REQUESTS[name]

    def longest_step(size):
        services, _ = broker_with(size)
        client = Client(services)
        steps = [lines_run(lambda: client.send(request.API_KEY, version, request))]
        while not (answers := client.receive()):
            steps.append(lines_run(lambda: services.reactor.advance(PAUSE_US)))
        assert answers[0][1].error_code == ErrorCode.NONE
        return max(steps)

    assert_flat(longest_step, 50)


@pytest.mark.parametrize(
    ("version", "request_"),
    [
        *REQUESTS.values(),
        *[(version, Groups()) for version in range(5)],
        *[(version, Transactions()) for version in range(2)],
    ],
)
def test_the_response_is_the_same_as_in_one_step(monkeypatch, version, request_):
    services, _ = broker_with(200)
    hidden = (CLUSTER.name, "g0150", "x0157")
    services.authorizer = Denying(*[(Operation.DESCRIBE, name) for name in hidden])
    in_steps = finish(begin(services, version, request_))
    monkeypatch.setattr(listings, "IDS_PER_STEP", 1000)
    assert in_steps == Client(services).ask(request_.API_KEY, version, request_)
    assert in_steps.error_code == ErrorCode.NONE
    assert "g0150" not in repr(in_steps) and "x0157" not in repr(in_steps)


def test_waiting_requests_with_other_filters_or_versions_get_their_own_responses():
    services, _ = broker_with(50)
    asked = [(5, Groups()), (5, Groups(states_filter=["Stable"])), (0, Groups()), (5, Groups())]
    clients = [begin(services, *each) for each in asked]
    assert [len(finish(client).groups) for client in clients] == [51, 1, 51, 51]


def test_waiting_requests_with_other_permissions_get_their_own_responses():
    class ByConnection(Denying):
        def authorize(self, caller, operation, resource):
            return caller.connection_id == 1

        def scope(self, caller):
            return caller.connection_id

    services, _ = broker_with(50)
    services.authorizer = ByConnection()
    clients = [begin(services, 5, Groups(), connection_id=each) for each in (1, 2)]
    assert [len(finish(client).groups) for client in clients] == [51, 0]


def test_ids_may_be_deleted_during_a_listing():
    services, _ = broker_with(50)
    groups, transactions = begin(services, 5, Groups()), begin(services, 2, Transactions())
    services.reactor.advance(PAUSE_US)
    services.groups.at(0).delete("g0049", lambda error: None)
    services.reactor.wall_ms = lambda: 10**15
    services.transactions.at(0).expire()
    go_on(services)
    listed = [each.group_id for each in finish(groups).groups]
    assert listed == [*[f"g{each:04}" for each in range(49)], "stable"]
    assert len(finish(transactions).transaction_states) == listings.IDS_PER_STEP


@pytest.mark.parametrize("kind", [Groups, Transactions])
def test_the_client_must_ask_again_if_a_coordinator_moves_during_the_listing(kind):
    services, replicas = broker_with(50)
    client = begin(services, 2, kind())
    services.reactor.advance(PAUSE_US)
    replicas[kind].is_leader = False
    services.groups.leadership(replicas[kind])
    services.transactions.leadership(replicas[kind])
    assert finish(client) == kind.RESPONSE(error_code=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)


def test_a_long_listing_refuses_an_invalid_pattern():
    services, _ = broker_with(50)
    response = finish(begin(services, 2, Transactions(transactional_id_pattern="(")))
    assert response.error_code == ErrorCode.INVALID_REGULAR_EXPRESSION


@pytest.mark.parametrize(("kind", "last"), [(Groups, 5), (Transactions, 2)])
def test_an_encoded_listing_can_be_throttled(kind, last):
    for version in range(last + 1):
        throttled = encode_body(version, kind.RESPONSE()).throttled(7)
        assert throttled == encode_body(version, kind.RESPONSE(throttle_time=7))
