"""A leader that was not heard lately asks before it shows clients where the log ends."""

from typing import Any

import pytest

from partitions.broker.api.framework.leader_confirmation import (
    CONFIRMED_AT_ONCE_MAX,
    HEARTBEATS_US,
    LOOK_US,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeReplica, FakeServices
from tests.kits.broker.requests import fetch

L = wire.list_offsets


@pytest.fixture
def services() -> FakeServices:
    return FakeServices()


@pytest.fixture
def replica(services: FakeServices) -> FakeReplica:
    """With one record, led by a broker that hears nobody."""
    (replica,) = services.add_topic("t")
    replica.store(1)
    services.alone.add(replica.group)
    return replica


def only(body: Any) -> Any:
    """The answer for the one partition asked about."""
    ((topic,),) = [getattr(body, "responses", None) or body.topics]
    (part,) = topic.partitions
    return part


def latest(partitions: int = 1) -> Any:
    parts = [
        L.ListOffsetsPartition(partition_index=index, current_leader_epoch=-1, timestamp=-1)
        for index in range(partitions)
    ]
    return L.ListOffsetsRequest(
        replica_id=-1, topics=[L.ListOffsetsTopic(name="t", partitions=parts)]
    )


ASKED = [
    pytest.param(1, 12, fetch(("t", 0, 0)), id="fetch"),
    pytest.param(1, 12, fetch(("t", 0, 0), max_wait=0), id="fetch that does not wait"),
    pytest.param(2, 7, latest(), id="list offsets"),
]


@pytest.mark.parametrize(("key", "version", "body"), ASKED)
def test_it_answers_when_it_is_confirmed_with_what_is_committed_then(
    services: FakeServices, replica: FakeReplica, key: int, version: int, body: Any
) -> None:
    client = Client(services)
    client.send(key, version, body)
    services.reactor.advance(1)
    assert client.receive() == []
    replica.store(1)
    for confirmed in replica.confirms:
        confirmed(True)
    ((_, answer),) = client.receive()
    part = only(answer)
    assert part.error_code == 0
    assert (part.high_watermark if key == 1 else part.offset) == 2


@pytest.mark.parametrize(("key", "version", "body"), ASKED)
def test_a_leader_that_is_not_confirmed_sends_clients_elsewhere(
    services: FakeServices, replica: FakeReplica, key: int, version: int, body: Any
) -> None:
    client = Client(services)
    client.send(key, version, body)
    services.reactor.advance(1)
    for confirmed in replica.confirms:
        confirmed(False)
    ((_, answer),) = client.receive()
    assert only(answer).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


def test_a_long_poll_is_confirmed_before_it_ends_with_nothing(
    services: FakeServices, replica: FakeReplica
) -> None:
    client = Client(services)
    client.send(1, 12, fetch(("t", 0, 1), max_wait=500))
    services.reactor.advance(499_000)
    assert replica.confirms == []
    services.reactor.advance(1_000)
    assert client.receive() == []
    replica.confirms[0](True)
    ((_, answer),) = client.receive()
    assert only(answer).high_watermark == 1


@pytest.mark.parametrize(("key", "version", "body"), ASKED)
def test_a_client_that_has_left_is_not_answered(
    services: FakeServices, replica: FakeReplica, key: int, version: int, body: Any
) -> None:
    client = Client(services)
    client.send(key, version, body)
    services.reactor.advance(1)
    client.session.close()
    for confirmed in replica.confirms:
        confirmed(True)
    assert client.receive() == []
    assert services.poll_budget.used == 0


def test_news_during_a_confirmation_begin_no_other(services):
    replicas = services.add_topic("t", 3)
    services.alone.update(each.group for each in replicas)
    client = Client(services)
    client.send(1, 12, fetch(*[("t", index, 0) for index in range(3)], max_wait=500))
    for each in replicas:
        each.store(1)
        services.reactor.advance(200_000)
    assert [len(each.confirms) for each in replicas] == [1, 1, 1]
    for each in replicas:
        each.confirms[0](True)
    assert errors(client) == [0, 0, 0]


WIDE = CONFIRMED_AT_ONCE_MAX + 1


def errors(client):
    ((_, body),) = client.receive()
    topics = getattr(body, "responses", None) or body.topics
    return [part.error_code for topic in topics for part in topic.partitions]


@pytest.fixture(params=["fetch", "list offsets"])
def wide(request, services):
    """A client that has asked for many partitions of a broker that hears nobody, and those."""
    replicas = services.add_topic("t", WIDE)
    services.alone.update(each.group for each in replicas)
    client = Client(services)
    if request.param == "fetch":
        client.send(1, 12, fetch(*[("t", index, 0) for index in range(WIDE)], max_wait=0))
    else:
        client.send(2, 7, latest(WIDE))
    services.reactor.advance(HEARTBEATS_US - LOOK_US)
    assert client.receive() == []
    return client, replicas


def test_heartbeats_confirm_many_partitions_without_a_message_for_each(services, wide):
    client, replicas = wide
    services.alone.clear()
    services.reactor.advance(2 * LOOK_US)
    assert errors(client) == [0] * WIDE
    assert not any(each.confirms for each in replicas)


@pytest.mark.parametrize("unheard", [1, WIDE])
def test_those_that_heartbeats_do_not_confirm_have_to_ask(services, wide, unheard):
    client, replicas = wide
    services.alone.difference_update(each.group for each in replicas[unheard:])
    services.reactor.advance(2 * LOOK_US)
    assert client.receive() == []
    for each in replicas[:unheard]:
        (answered,) = each.confirms
        answered(False)
    assert errors(client) == [ErrorCode.NOT_LEADER_OR_FOLLOWER] * unheard + [0] * (WIDE - unheard)


def test_heartbeats_do_not_confirm_a_replica_that_was_deposed_meanwhile(services, wide):
    client, replicas = wide
    replicas[0].is_leader = False
    services.alone.clear()
    services.reactor.advance(2 * LOOK_US)
    assert errors(client) == [ErrorCode.NOT_LEADER_OR_FOLLOWER] + [0] * (WIDE - 1)
