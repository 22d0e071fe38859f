"""ListClients: what a broker counts for each client, for how long, and within which limits."""

import pytest

from partitions.broker.api.framework import client_traffic
from partitions.broker.api.framework.client_traffic import (
    CLIENTS_MAX,
    IDS_PER_HOST_MAX,
    PERIOD_US,
    PERIODS,
    ClientTraffic,
    ConnectionMeter,
)
from partitions.broker.api.framework.response_queue import PAUSE_US
from partitions.broker.security import Operation
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import Denying, FakeServices
from tests.kits.broker.requests import batch, fetch, produce
from tests.partitions.broker.api.data.fetch_sessions import Consumer
from tests.partitions.broker.api.security.logins import Broker, authenticate
from tests.partitions.broker.api.share_groups.kit import Member, sharing
from tests.partitions.broker.server.quotas import limit

SECOND_US = 1_000_000
BATCH = batch(value=bytes(1000))
VERSIONS = wire.api_versions.ApiVersionsRequest(
    client_software_name="librdkafka", client_software_version="2.12.0"
)
APP = ("ANONYMOUS", "app", "10.0.0.1")


@pytest.fixture
def services():
    services = FakeServices()
    services.add_topic("t")
    services.add_topic("u")
    return services


def connect(services, client_id="app", host="10.0.0.1", **options):
    client = Client(services, peer=f"{host}:5000", **options)
    client._side = wire.WireClient(client_id)
    return client


def write(client, topic="t"):
    client.ask(ApiKey.PRODUCE, 9, produce((topic, 0, BATCH), acks=1))


def ask(services):
    client = connect(services, host="admin")
    client.send(ApiKey.LIST_CLIENTS, 1, wire.list_clients.ListClientsRequest())
    while not (answers := client.receive()):
        services.reactor.advance(PAUSE_US)
    client.session.close()
    return answers[0][1]


def listed(services):
    rows = [row for row in ask(services).clients if row.host != "admin"]
    return {(row.user, row.client_id, row.host): row for row in rows}


def topics(rates):
    return {each.topic: each.byte_rate for each in rates}


def test_a_client_has_its_software_rates_and_topics(services):
    client = connect(services)
    client.ask(ApiKey.API_VERSIONS, 3, VERSIONS)
    for _ in range(30):  # over three periods
        write(client)
        services.reactor.advance(SECOND_US)
    services.replicas[services.topics["u"].topic_id, 0].store(3)
    fetched = client.ask(ApiKey.FETCH, 12, fetch(("u", 0, 0), ("t", 0, 0), ("absent", 0, 0)))
    sizes = {each.topic: len(each.partitions[0].records) for each in fetched.responses}
    ((key, row),) = listed(services).items()
    totals = client.session.statistics()
    assert key == APP
    assert (row.software_name, row.software_version, row.connections) == ("librdkafka", "2.12.0", 1)
    assert (row.request_rate, row.connection_rate) == (32 / 30, 1 / 30)
    assert row.byte_rate_in == totals.received_bytes / 30
    assert row.byte_rate_out == totals.sent_bytes / 30
    assert topics(row.writes) == {"t": len(BATCH)}
    assert sizes["u"] > 0
    assert topics(row.reads) == {"u": sizes["u"] / 30, "t": sizes["t"] / 30}


def test_a_topic_that_is_written_by_its_id_has_its_name(services):
    request = produce(("", 0, BATCH), acks=1, topic_id=services.topics["u"].topic_id)
    connect(services).ask(ApiKey.PRODUCE, 13, request)
    assert topics(listed(services)[APP].writes) == {"u": len(BATCH)}


def test_a_consumer_whose_session_has_nothing_new_still_reads_its_topic(services):
    consumer = Consumer(services)
    consumer.poll(("t", 0, 0))
    services.reactor.advance(100 * SECOND_US)
    assert consumer.poll().responses == []
    (row,) = listed(services).values()
    assert topics(row.reads) == {"t": 0}


def test_a_member_of_a_share_group_reads_its_topic():
    services, replica = sharing(records=3)
    assert Member(services, "worker", 2).fetch() == [(0, 2)]
    (row,) = listed(services).values()
    assert topics(row.reads) == {"t": sum(map(len, replica.batches))}


def test_a_client_that_reconnects_for_each_record_is_listed_for_a_minute(services):
    services.reactor.advance(100 * SECOND_US + PERIOD_US - 1)  # the end of a period
    for _ in range(120):
        client = connect(services)
        write(client)
        client.session.close()
    services.reactor.advance(60 * SECOND_US)
    row = listed(services)[APP]
    assert row.connections == 0
    assert row.connection_rate == row.request_rate == pytest.approx(120 / 70)
    assert topics(row.writes) == {"t": pytest.approx(120 * len(BATCH) / 70)}
    services.reactor.advance(1)
    assert listed(services) == {}


def test_an_idle_connection_stays_listed_without_traffic(services):
    client = connect(services)
    client.ask(ApiKey.API_VERSIONS, 3, VERSIONS)
    write(client)
    services.reactor.advance(100 * SECOND_US)
    row = listed(services)[APP]
    assert (row.connections, row.request_rate, row.software_name) == (1, 0, "librdkafka")
    assert not row.writes


def test_requests_before_the_authentication_count_for_the_user():
    services = Broker()
    good, bad = (connect(services, listener="CLOSED", connection_id=n) for n in (2, 3))
    for client, password in ((good, "secret"), (bad, "guess")):
        client.ask(ApiKey.API_VERSIONS, 3, VERSIONS)
        authenticate(client, password)
    for _ in range(2):
        bad.session.close()
    assert {
        key: (row.connections, row.connection_rate, row.request_rate, row.software_name)
        for key, row in listed(services).items()
    } == {
        ("alice", "app", "10.0.0.1"): (1, 1, 3, "librdkafka"),
        ("", "app", "10.0.0.1"): (0, 1, 3, "librdkafka"),
    }


def errors(services):
    return {key[1]: (row.errors, row.last_error) for key, row in listed(services).items()}


def test_a_login_is_listed_if_it_fails_or_is_skipped_but_not_if_it_is_given_up():
    services = Broker()
    names = enumerate(["spare", "wrong", "plain"], 2)
    clients = [connect(services, name, listener="CLOSED", connection_id=n) for n, name in names]
    for client in clients:
        client.ask(ApiKey.API_VERSIONS, 3, VERSIONS)
    authenticate(clients[1], "guess")
    clients[2].send(ApiKey.FETCH, 12, fetch(("t", 0, 0)))
    for client in clients:
        client.session.close()
    assert errors(services) == {
        "wrong": (1, ErrorCode.SASL_AUTHENTICATION_FAILED),
        "plain": (1, ErrorCode.ILLEGAL_SASL_STATE),
    }


@pytest.mark.parametrize("acks", [0, 1])
def test_a_refused_batch_is_an_error_and_is_not_written(services, acks):
    request = produce(("t", 0, BATCH), ("u", 0, batch(value=bytes(2 << 20))), acks=acks)
    connect(services).send(ApiKey.PRODUCE, 9, request)
    assert errors(services) == {"app": (1, ErrorCode.MESSAGE_TOO_LARGE)}
    assert topics(listed(services)[APP].writes) == {"t": len(BATCH), "u": 0}


def test_errors_of_fetches_and_denials_are_counted_for_a_minute(services):
    client, services.authorizer = connect(services), Denying((Operation.DESCRIBE, "u"))
    client.ask(ApiKey.FETCH, 12, fetch(("t", 0, 99)))
    assert errors(services) == {"app": (1, ErrorCode.OFFSET_OUT_OF_RANGE)}
    services.reactor.advance(PERIOD_US)
    wanted = [wire.metadata.MetadataRequestTopic(name=name) for name in ("u", "no name")]
    client.ask(ApiKey.METADATA, 9, wire.metadata.MetadataRequest(topics=wanted))
    assert errors(services) == {"app": (2, ErrorCode.TOPIC_AUTHORIZATION_FAILED)}
    services.reactor.advance(70 * SECOND_US)
    assert errors(services) == {"app": (0, 0)}


def test_the_pause_of_a_quota_is_counted(services):
    limit(services, producer_byte_rate="500")
    told = connect(services).ask(ApiKey.PRODUCE, 9, produce(("t", 0, BATCH), acks=1))
    assert listed(services)[APP].throttled_ms == told.throttle_time > 0


def test_it_needs_describe_on_the_cluster_and_hides_other_topics(services):
    client = connect(services)
    write(client, "t")
    write(client, "u")
    client.ask(ApiKey.FETCH, 12, fetch(("u", 0, 0), max_wait=0))
    services.authorizer = Denying((Operation.DESCRIBE, "u"))
    row = listed(services)[APP]
    assert topics(row.writes) == {"t": len(BATCH), "(hidden)": len(BATCH)}
    assert topics(row.reads).keys() == {"(hidden)"}
    services.authorizer = Denying((Operation.DESCRIBE, "kafka-cluster"))
    refused = ask(services)
    assert refused.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED
    assert not refused.clients


def test_topics_that_are_absent_or_forbidden_take_no_memory(services):
    services.authorizer = Denying((Operation.WRITE, "u"), (Operation.READ, "u"))
    client = connect(services)
    for name in ("u", "absent"):
        write(client, name)
        client.ask(ApiKey.FETCH, 12, fetch((name, 0, 0)))
    row = listed(services)[APP]
    assert (topics(row.writes), topics(row.reads), row.request_rate) == ({}, {}, 4)


def test_topics_beyond_the_limit_are_summed(services, monkeypatch):
    monkeypatch.setattr(client_traffic, "TOPICS_MAX", 1)
    client = connect(services)
    for name in "tuut":
        write(client, name)
    assert topics(listed(services)[APP].writes) == {"t": 2 * len(BATCH), "(other)": 2 * len(BATCH)}


def test_ever_new_client_ids_are_summed_by_user_and_host_and_push_out_nobody(services):
    flood = connect(services, host="10.0.0.9")
    for number in range(CLIENTS_MAX + 100):
        flood._side = wire.WireClient(f"{number}-{'x' * 1000}")
        flood.ask(ApiKey.API_VERSIONS, 3, VERSIONS)
    write(connect(services))
    rows = listed(services)
    assert len(rows) == IDS_PER_HOST_MAX + 2
    assert max(len(client_id or "") for _, client_id, _ in rows) == 255
    rest = rows["ANONYMOUS", None, "10.0.0.9"]
    assert (rest.request_rate, rest.connections) == (CLIENTS_MAX + 100 - IDS_PER_HOST_MAX, 1)
    assert topics(rows[APP].writes) == {"t": len(BATCH)}


def test_a_long_list_is_built_in_steps(services):
    for number in range(CLIENTS_MAX):
        connect(services, host=f"host{number}").ask(ApiKey.API_VERSIONS, 3, VERSIONS)
    before_us = services.reactor.now_us()
    assert len(listed(services)) == CLIENTS_MAX
    assert services.reactor.now_us() - before_us >= 6 * PAUSE_US


@pytest.mark.parametrize("clients", [70_000, pytest.param(1_000_000, marks=pytest.mark.soak)])
def test_the_counters_are_bounded_whoever_connects_and_lose_no_request(clients):
    now_us = 0
    traffic = ClientTraffic(lambda: now_us)
    for number in range(clients):
        now_us = number * (PERIODS + 1) * PERIOD_US // clients
        meter = ConnectionMeter(traffic, f"host{number}")
        meter.renew(f"user{number}", f"id{number}").requests += 1
        meter.close()
    usages, _ = traffic.recent()
    assert len(usages) == (PERIODS + 1) * (3 * CLIENTS_MAX + 1)
    assert sum(usage.requests for usage in usages) == clients
    assert not traffic.connections
    now_us += (PERIODS + 1) * PERIOD_US
    assert traffic.recent() == ([], pytest.approx(70, abs=0.01))
