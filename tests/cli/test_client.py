"""`quorate client list`, against three simulated brokers."""

import json
import sys

import pytest

from cli.commands import client as command
from cli.exits import ExitCode
from partitions.broker.api.framework.client_traffic import ConnectionMeter
from partitions.clients.kafka import Client, ClientError, TopicPartition, records, topics
from partitions.clients.tools.admin import clients
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import Record, build_batch
from partitions.protocol.wire import ApiKey

ODD = "\x1b[2J[bold]\n<b>\u202e"


def client_of(cluster, client_id):
    network = cluster.network()
    network.client_id = client_id
    return Client(network, cluster.bootstrap)


def write(cluster, client, topic, size):
    """One record to each partition, and so to each broker."""
    batch = build_batch([Record(value=bytes(size))], base_timestamp=client.network.wall_ms())
    for number in range(3):
        cluster.run(records.produce(client, TopicPartition(topic, number), bytes(batch)))


@pytest.fixture
def busy(simulated):
    """`bulk` writes most, but `flood` writes most to `orders`, and has disconnected."""
    bulk, flood = client_of(simulated, "bulk"), client_of(simulated, "flood")
    for name in ("orders", "logs"):
        simulated.run(topics.create(bulk, name, 3, 3))
    write(simulated, bulk, "logs", 100_000)
    write(simulated, bulk, "orders", 100)
    write(simulated, flood, "orders", 10_000)
    flood.close()
    return simulated


def listed(quorate, *options):
    result = quorate("client", "list", "-o", "json", *options)
    return result, {row["client_id"]: row for row in json.loads(result.out)}


def test_clients_are_summed_over_the_brokers_and_the_busiest_is_first(quorate, busy):
    result, rows = listed(quorate)
    assert (result.code, result.err) == (0, "")
    assert list(rows)[:2] == ["bulk", "flood"]
    bulk, flood = rows["bulk"], rows["flood"]
    assert [each["topic"] for each in bulk["writes"]] == ["logs", "orders"]
    assert (bulk["brokers"], bulk["connections"], flood["connections"]) == ([1, 2, 3], 3, 0)
    seconds = busy.reactor.now_us() / 1e6
    assert flood["writes"][0]["bytes_per_s"] == pytest.approx(30_000 / seconds, rel=0.2)
    assert flood["bytes_in_per_s"] > flood["writes"][0]["bytes_per_s"]
    titles, first, *_ = quorate("client", "list").out.splitlines()
    assert first[titles.index("CLIENT ID") :].startswith("bulk ")
    assert first[titles.index("WRITES") :].startswith("logs ")


def test_errors_are_summed_over_the_brokers_and_the_latest_is_named(quorate, busy):
    client = client_of(busy, "refused")
    for number, size, time in (0, 2 << 20, 1), (2, 2 << 20, 1), (1, 1, 2**50):
        batch = build_batch([Record(value=bytes(size))], base_timestamp=time)
        busy.reactor.run_until(busy.reactor.now_us() + 1_000_000)
        with pytest.raises(ClientError):
            busy.run(records.produce(client, TopicPartition("logs", number), bytes(batch)))
    row = listed(quorate, "--topic", "logs")[1]["refused"]
    assert (row["errors"], row["last_error"]) == (3, "INVALID_TIMESTAMP")
    assert " 3 INVALID_TIMESTAMP " in quorate("client", "list").out


def test_a_topic_and_a_user_select_clients(quorate, busy):
    _, rows = listed(quorate, "--topic", "orders")
    assert list(rows) == ["flood", "bulk"]
    assert [each["topic"] for each in rows["bulk"]["writes"]] == ["orders"]
    assert list(listed(quorate, "--topic", "logs", "--user", "User:ANONYMOUS")[1]) == ["bulk"]
    result, rows = listed(quorate, "--user", "alice")
    assert (result.code, rows) == (0, {})
    busy.run(topics.create(client_of(busy, "x"), "quiet", 1, 1))
    result, rows = listed(quorate, "--topic", "quiet")
    assert (result.code, rows) == (0, {})


def test_the_writers_of_a_topic_come_before_its_readers():
    def row(name, kind, rate):
        rates = [{"topic": "t", "bytes_per_s": rate}]
        return {"client_id": name, "writes": [], "reads": [], kind: rates}

    rows = [row("slow", "reads", 5), row("victim", "reads", 192), row("flood", "writes", 191)]
    assert [x["client_id"] for x in clients.of_topic(rows, "t")] == ["flood", "victim", "slow"]


def test_groups_have_a_column_if_there_are_any_and_are_complete_for_one_user(quorate, busy):
    assert "GROUPS" not in quorate("client", "list").out
    traffic = busy.brokers[1].broker.sessions.client_traffic
    for groups in "gfedcba", "a":
        meter = ConnectionMeter(traffic, "10.0.0.9")
        meter.groups = frozenset(groups)
        meter.renew("alice", "app")
    rows = json.loads(quorate("client", "list", "--user", "alice", "-o", "json").out)
    assert sorted(row["groups"] for row in rows) == [["a"], list("abcdefg")]
    assert "a, b, c, d, e and 2 more" in quorate("client", "list").out
    assert "a, b, c, d, e, f, g" in quorate("client", "list", "--user", "alice").out


def test_a_client_id_stays_text(quorate, simulated, monkeypatch):
    simulated.run(client_of(simulated, ODD).brokers())
    assert ODD in listed(quorate)[1]
    monkeypatch.setattr(type(sys.stdout), "isatty", lambda _: True, raising=False)
    out = quorate("client", "list").out
    assert r"\x1b[2J[bold]\n<b>\u202e" in out
    assert out.replace("\n", "").isprintable()


def test_brokers_that_are_down_or_of_kafka_are_named_and_the_others_listed(quorate, busy):
    def unknown(context, request):
        raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, "no such API")

    busy.brokers[2].broker.sessions.handlers[ApiKey.LIST_CLIENTS] = unknown
    busy.brokers[3].kill()
    result, rows = listed(quorate)
    assert result.code == ExitCode.FAILED
    assert rows["flood"]["brokers"] == [1]
    down, other = [line for line in result.err.splitlines() if line.startswith("quorate:")]
    assert "clients are missing: broker 3 at" in down
    assert "broker 2 at" in other and "only quorate does" in other
    busy.brokers[1].broker.sessions.handlers[ApiKey.LIST_CLIENTS] = unknown
    result = quorate("client", "list")
    assert (result.code, result.out) == (ExitCode.FAILED, "")
    assert "no broker lists its clients" in result.err


def test_watching_goes_on_while_the_cluster_is_down(quorate, busy, monkeypatch):
    def start():
        for broker in busy.brokers.values():
            broker.start()
        busy.run(busy.all_alive())

    def interrupt():
        raise KeyboardInterrupt

    steps = [lambda: [each.kill() for each in busy.brokers.values()], start, interrupt]
    monkeypatch.setattr(command.time, "sleep", lambda _: steps.pop(0)())
    result = quorate("client", "list", "--watch", "-o", "json")
    before, during, after = map(json.loads, result.out.splitlines())
    assert (before[0]["client_id"], during, bool(after)) == ("bulk", [], True)
    assert "cannot reach the cluster" in result.err
    assert result.code == ExitCode.INTERRUPTED


def test_sums_and_missing_names_are_told_apart():
    row = {"user": "", "client_id": None, "host": "h", "software": "a", "version": "1"}
    assert list(clients.names(row).values()) == ["(not authenticated)", "(others)", "h", "a 1"]
    row = {"user": None, "client_id": "", "host": None, "software": None, "version": None}
    assert list(clients.names(row).values()) == ["(others)", "(none)", "(others)", ""]
