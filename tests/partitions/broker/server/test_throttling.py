"""Clients over their quota: answered first, told to wait, and not read for that time."""

from typing import Any

import pytest

from partitions.broker.api import ServedApi
from partitions.broker.security.quotas import SECOND_US
from partitions.broker.server import RequestBudget
from partitions.protocol import wire
from raftlog.timeouts import SLICE_US
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeReplica, FakeServices
from tests.kits.broker.requests import batch, fetch, produce
from tests.partitions.broker.api.ordinary import EVERY_VERSION, IDS, broker, complete, request
from tests.partitions.broker.server.quotas import limit

UNTOLD = {17, 27, 36, 55, 83, 84, 85, 86, 87}
"""APIs without throttle_time_ms."""
TOLD_SINCE = {2: 2, 3: 3, 8: 3, 9: 3, 10: 1, 11: 2, 12: 1, 13: 1, 14: 1, 15: 1, 16: 1, 18: 1}
"""The first version with throttle_time_ms, where it is not the first one served."""


@pytest.fixture
def services() -> FakeServices:
    return FakeServices()


@pytest.fixture
def replica(services: FakeServices) -> FakeReplica:
    return services.add_topic("t")[0]


def send_batch(client: Client, acks: int = 1) -> None:
    client.send(0, 9, produce(("t", 0, batch(value=bytes(5_000))), acks=acks))


def records_of(body: Any) -> Any:
    ((part,),) = [topic.partitions for topic in body.responses]
    assert part.error_code == 0
    return part.records


def test_a_producer_over_its_quota_is_answered_and_then_not_read(
    services: FakeServices, replica: FakeReplica
) -> None:
    limit(services, producer_byte_rate="1000")
    client = Client(services)
    send_batch(client)
    ((_, body),) = client.receive()
    assert 4_000 < body.throttle_time < 4_500
    send_batch(client)
    assert not client.session.wants_read
    assert client.receive() == []
    assert len(replica.batches) == 1
    services.reactor.advance(body.throttle_time * 1000 - 1)
    assert not client.session.wants_read
    services.reactor.advance(SLICE_US + 1)
    assert client.wakes == 1, "the host is told to go on"
    send_batch(client)
    ((_, again),) = client.receive()
    assert again.throttle_time > 4_000
    assert len(replica.batches) == 2, "and the third waits"


def test_who_expects_no_response_waits_as_well(
    services: FakeServices, replica: FakeReplica
) -> None:
    limit(services, producer_byte_rate="1000")
    client = Client(services)
    send_batch(client, acks=0)
    assert not client.session.wants_read
    services.reactor.advance(6 * SECOND_US)
    assert client.session.wants_read


def test_pipelined_requests_are_answered_while_the_connection_waits(
    services: FakeServices, replica: FakeReplica
) -> None:
    limit(services, producer_byte_rate="1000")
    client = Client(services)
    for _ in range(3):
        send_batch(client, acks=-1)
    replica.commit()
    waits = [body.throttle_time for _, body in client.receive()]
    assert len(waits) == 3
    assert min(waits) > 14_000, "for all three"


def test_a_request_that_holds_memory_does_not_keep_it_while_its_client_waits(
    services: FakeServices, replica: FakeReplica
) -> None:
    limit(services, producer_byte_rate="1000")
    request_budget = RequestBudget(1 << 28)
    client = Client(services, request_budget=request_budget)
    send_batch(client, acks=-1)
    frame = client.encode(0, 9, produce(("t", 0, batch(value=bytes(5_000)))))
    client.feed(frame[:-1])
    replica.commit()
    assert len(client.receive()) == 1
    assert request_budget.statistics().granted_bytes == len(frame)
    used, _ = client.feed(frame + frame)
    assert used == len(frame), "this one, and no other"
    replica.commit()
    assert request_budget.statistics().granted_bytes == 0
    assert not client.session.wants_read


def test_a_client_that_hangs_up_does_not_keep_its_connection(
    services: FakeServices, replica: FakeReplica
) -> None:
    limit(services, producer_byte_rate="1")
    client = Client(services)
    send_batch(client)
    assert client.session.is_delayed
    client.session.hung_up()
    assert client.session.wants_read, "what was received takes effect"
    client.session.close()
    assert len(services.timeouts) == 0


def test_a_consumer_over_its_quota_gets_nothing_until_it_has_waited(
    services: FakeServices, replica: FakeReplica
) -> None:
    limit(services, consumer_byte_rate="2000")
    for _ in range(10):
        replica.store(value=bytes(1_000))
    question = fetch(("t", 0, 0), max_wait=0)
    first = Client(services).ask(1, 11, question)
    assert 0 < len(records_of(first)) <= 2_000, "at most a second's worth"
    assert first.throttle_time == 0
    second = Client(services, connection_id=2).ask(1, 11, question)
    assert len(records_of(second)) > 0
    assert second.throttle_time > 0, "now it is overdrawn"
    third = Client(services, connection_id=3)
    body = third.ask(1, 11, fetch(("t", 0, 0), max_wait=500))
    assert len(records_of(body)) == 0
    assert body.throttle_time > 0
    services.reactor.advance(SECOND_US)
    assert len(records_of(third.ask(1, 11, question))) > 0


def test_the_time_of_handlers_counts(services: FakeServices) -> None:
    limit(services, request_percentage="10")

    def slow(context: Any, body: Any) -> Any:
        services.reactor.advance(SECOND_US // 2)
        return services.sessions.handlers[60](context, body)

    client = Client(services, handlers={60: slow})
    body = client.ask(60, 0, wire.describe_cluster.DescribeClusterRequest())
    assert body.throttle_time == 1_000, "at most one window"
    (debt,) = services.quotas.throttles(services.reactor.now_us())
    assert debt.wait_us == 4 * SECOND_US, "half a second is earned in five, and one was saved"


def test_requests_before_authentication_do_not_count(services: FakeServices) -> None:
    limit(services, request_percentage="1")
    limits = services.quotas.of("ANONYMOUS", "client", services.reactor.now_us())
    assert limits is not None and limits.busy is not None
    limits.busy.owe(services.reactor.now_us() + 1_000 * SECOND_US)
    client = Client(services)
    client.session.require_authentication()
    client.ask(18, 3, request(18, 3, b""))
    assert client.session.wants_read
    client.session.authenticated(client.session.principal)
    client.ask(18, 3, request(18, 3, b""))
    assert not client.session.wants_read


@pytest.mark.parametrize("api, version", EVERY_VERSION, ids=IDS)
def test_every_api_tells_the_time(api: ServedApi, version: int) -> None:
    services, topic_id = broker()
    limit(services, request_percentage="1")
    limits = services.quotas.of("ANONYMOUS", "client", services.reactor.now_us())
    assert limits is not None and limits.busy is not None
    limits.busy.owe(services.reactor.now_us() + 1_000 * SECOND_US)
    client = Client(services)
    client.send(api.key, version, request(api.key, version, topic_id))
    complete(services)
    ((_, body),) = client.receive()
    assert not client.session.wants_read
    if api.key in UNTOLD:
        assert not hasattr(body, "throttle_time")
    else:
        assert (body.throttle_time > 0) == (version >= TOLD_SINCE.get(api.key, api.first))


@pytest.mark.parametrize("hangs_up", [False, True])
def test_produce_requests_wait_while_the_disk_is_behind(
    services: FakeServices, replica: FakeReplica, hangs_up: bool
) -> None:
    producer, other = Client(services), Client(services)
    services.disk_backlog.is_behind = True
    send_batch(producer)
    assert producer.session.is_delayed and replica.end_offset == 0
    other.send(1, 12, fetch(("t", 0, 0), max_wait=0))
    assert other.session.statistics().requests == 1
    if hangs_up:
        producer.session.hung_up()
    else:
        services.disk_backlog.caught_up()
    producer._go_on()
    assert replica.end_offset == 1
