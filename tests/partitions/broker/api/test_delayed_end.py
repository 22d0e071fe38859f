"""Without KIP-890, an EndTxn that was delayed does not end its producer's next transaction."""

import pytest

from partitions.broker.coordinators.transactions.connections import TransactionConnections
from partitions.broker.coordinators.transactions.transaction import TransactionStatus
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


def test_mutant_that_trusts_every_connection(monkeypatch):
    monkeypatch.setattr(TransactionConnections, "may_end", lambda *arguments: True)
    with pytest.raises(AssertionError):
        test_only_the_connection_in_use_ends_the_transaction("older")
