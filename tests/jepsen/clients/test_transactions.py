"""What the client with transactions records as failed, and which ids the clients get."""

import json
from contextlib import closing

import pytest

from jepsen.clients import transactions
from jepsen.clients.client import Failed, Unknown
from jepsen.clients.kafka import create_topics
from jepsen.clients.transactions import ABORTED_EVERY, TransactionClient
from jepsen.systems import kafka_clients
from tests.kits.live.waiting import wait_for

PATIENCE_S = 30.0
SETTINGS = json.dumps({"common": {}, "consumer": {}})


@pytest.fixture
def client(kafka, monkeypatch):
    monkeypatch.setattr(transactions, "END_S", PATIENCE_S)
    create_topics(kafka.bootstrap, [0], 1, PATIENCE_S)
    with closing(TransactionClient(kafka.bootstrap, "jepsen", "jepsen-1", SETTINGS)) as client:
        client.invoke("assign", [0])
        yield client


def send(client, value):
    return client.invoke("txn", [["send", 0, value]])


def values_up_to(client, last):
    values = []

    def has_last():
        ((_, polled),) = client.invoke("poll", [["poll"]])
        values.extend(value for _, value in polled.get(0, ()))
        return last in values

    wait_for(has_last, PATIENCE_S, f"the record {last}")
    return values


@pytest.mark.live
def test_some_transactions_are_aborted_and_some_fenced(client):
    for value in range(1, ABORTED_EVERY):
        send(client, value)
    with pytest.raises(Failed, match=r"^on purpose"):
        send(client, 100)
    with pytest.raises(Failed, match=r"^replaced on purpose.*FENCED"):
        client.invoke("txn", [["send", 0, 101], ["send", 1, 101]])
    send(client, 102)
    assert values_up_to(client, 102) == [*range(1, ABORTED_EVERY), 102]


@pytest.mark.live
@pytest.mark.bad_day
def test_a_refused_commit_has_failed_and_the_client_goes_on(client, kafka):
    kafka.fail_next("EndTxn", "INVALID_TXN_STATE")
    with pytest.raises(Failed, match="INVALID_TXN_STATE"):
        send(client, 1)
    send(client, 2)
    assert values_up_to(client, 2) == [2]


@pytest.mark.live
@pytest.mark.bad_day
def test_a_commit_that_is_fenced_after_an_unanswered_attempt_is_unknown(client, kafka):
    kafka.lose_next("EndTxn")
    kafka.fail_next("EndTxn", "PRODUCER_FENCED")
    with pytest.raises(Unknown, match="FENCED"):
        send(client, 1)
    assert values_up_to(client, 1) == [1]


def test_every_other_successor_takes_the_id_of_a_client_that_has_ended(monkeypatch):
    class Started:
        is_running = True

        def __init__(self, client, bootstrap, name, transactional_id, settings):
            self.id = transactional_id

    monkeypatch.setattr(kafka_clients, "SubprocessClient", Started)
    clients = kafka_clients.KafkaClients()
    started = [clients.client("txn", [("a.invalid", 1)]) for _ in range(2)]
    for _ in range(4):
        started[-1].is_running = False
        started.append(clients.client("txn", [("a.invalid", 1)]))
    ids = [each.id for each in started]
    assert [ids.index(each) for each in ids] == [0, 1, 1, 3, 3, 5]
