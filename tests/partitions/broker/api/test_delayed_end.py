"""Without KIP-890, an EndTxn that was delayed does not end its producer's next transaction."""

import pytest

from partitions.broker.coordinators.transactions.connections import (
    LOOKUPS_MAX,
    TransactionConnections,
)
from partitions.broker.coordinators.transactions.transaction import (
    COORDINATORS_MAX,
    TransactionStatus,
    served_by,
)
from partitions.broker.replicas.producer_connections import RequestConnection
from partitions.protocol import wire
from partitions.protocol.wire import ApiKey
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.transactions import (
    EPOCH,
    NAME,
    OPEN,
    PRODUCER,
    coordinate,
    transaction_record,
    transaction_requests,
)

BETWEEN = OPEN._replace(status=TransactionStatus.COMPLETE_COMMIT, partitions=frozenset())
ABORT = wire.end_txn.EndTxnRequest(
    transactional_id=NAME, producer_id=PRODUCER, producer_epoch=EPOCH, committed=False
)


class Broker:
    """Two clients connect, and then the broker becomes the coordinator of `state`."""

    def __init__(self, state):
        self.services, self._connections = FakeServices(), 0
        self.services.add_topic("t", 2)
        self.older, self.newer = self.connect(), self.connect()
        state = state._replace(started_ms=self.services.reactor.wall_ms())
        self.replica = coordinate(self.services, transaction_record(state))

    def connect(self):
        self._connections += 1
        client = Client(self.services, connection_id=self._connections)
        self.services.reactor.advance(1000)
        return client

    def send(self, client, key, version, body):
        client.send(key, version, body)
        self.services.reactor.advance(1000)
        self.replica.commit()
        self.services.reactor.advance(1000)

    def begin(self, client):
        key = ApiKey.ADD_PARTITIONS_TO_TXN
        self.send(client, key, 3, transaction_requests(key)[key]())
        assert client.receive() and self.is_open

    def ends(self, client, version=3):
        self.send(client, ApiKey.END_TXN, version, ABORT)
        assert (client.session.close_reason is not None) == self.is_open
        assert not client.log.errors
        return not self.is_open

    @property
    def is_open(self):
        return self.services.transactions.find(NAME).get(NAME).status is TransactionStatus.ONGOING


@pytest.mark.parametrize("abandoned", ["older", "newer"])
def test_only_the_connection_in_use_ends_the_transaction(abandoned):
    broker = Broker(BETWEEN)
    stale, own = broker.older, broker.newer
    if abandoned == "newer":
        stale, own = own, stale
    broker.begin(own)
    assert not broker.ends(stale)
    assert "may be a delayed copy" in stale.session.close_reason
    assert broker.ends(own)


def test_a_producer_that_reconnects_ends_its_transaction():
    broker = Broker(BETWEEN)
    broker.begin(broker.newer)
    assert broker.ends(broker.connect())


def test_a_new_coordinator_trusts_no_connection_from_before_its_time():
    broker = Broker(OPEN)
    assert not broker.ends(broker.older)
    assert broker.ends(broker.connect())


def test_with_an_epoch_for_each_transaction_any_connection_will_do():
    broker = Broker(OPEN)
    assert broker.ends(broker.older, version=5)


def trusts_after_election(connections, coordinators, *, is_in_use=True):
    connections.elected(1)
    state = OPEN._replace(coordinators=frozenset(coordinators))
    return connections.may_end(NAME, state, RequestConnection(0, 0), is_in_use)


def test_ordinary_use_counts_only_at_a_broker_that_is_known_to_be_new():
    assert trusts_after_election(TransactionConnections(1), [2])
    assert not trusts_after_election(TransactionConnections(1), [2], is_in_use=False)
    assert not trusts_after_election(TransactionConnections(1), [1, 2])
    assert not trusts_after_election(TransactionConnections(1), [])


@pytest.mark.parametrize(("answers", "is_trusted"), [([1], False), ([2, 1], False), ([1, 2], True)])
def test_a_lookup_that_wrongly_names_this_broker_does_not_count(answers, is_trusted):
    connections = TransactionConnections(1)
    for coordinator in answers:
        connections.looked_up(NAME, 0, coordinator)
    assert trusts_after_election(connections, [1]) is is_trusted


def test_the_oldest_lookup_is_forgotten():
    connections = TransactionConnections(1)
    for connection_id in range(LOOKUPS_MAX):
        connections.looked_up(NAME, connection_id, 2)
    assert trusts_after_election(connections, [1])
    connections.looked_up(NAME, LOOKUPS_MAX, 2)
    assert not trusts_after_election(connections, [1])


def test_too_many_coordinators_are_unknown_until_the_next_epoch():
    state = OPEN._replace(coordinators=frozenset([0]))
    for node in range(1, 2 * COORDINATORS_MAX):
        state = served_by(state, state, node)
        assert state.coordinators == set(range(node + 1) if node < COORDINATORS_MAX else ())
    fresh = state._replace(epoch=EPOCH + 1, status=TransactionStatus.EMPTY)
    assert served_by(state, fresh, 7).coordinators == {7}


def test_mutant_that_trusts_every_connection(monkeypatch):
    monkeypatch.setattr(TransactionConnections, "may_end", lambda *arguments: True)
    with pytest.raises(AssertionError):
        test_only_the_connection_in_use_ends_the_transaction("older")
