"""A leader that was not heard lately asks before it shows clients where the log ends."""

from __future__ import annotations

from typing import Any

import pytest

from partitions import wire
from partitions.errors import ErrorCode
from tests.partitions.api.client import Client
from tests.partitions.api.fakes import FakeReplica, FakeServices
from tests.partitions.api.requests import fetch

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


def latest() -> Any:
    part = L.ListOffsetsPartition(partition_index=0, current_leader_epoch=-1, timestamp=-1)
    return L.ListOffsetsRequest(
        replica_id=-1, topics=[L.ListOffsetsTopic(name="t", partitions=[part])]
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
