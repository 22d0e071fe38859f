"""Options, topics and reading, with simulated brokers."""

from dataclasses import replace

import pytest

from cli.bench.reading import BenchReader, whole_batches
from cli.bench.topics import PREFIX, topic_for
from cli.exits import ExitCode
from partitions.clients.kafka import Client, TopicPartition, records, topics
from partitions.clients.tools.admin.topics import described
from partitions.clients.tools.errors import Failed
from partitions.protocol.records import Record, build_batch
from tests.cli.bench.plans import PLAN

BATCH = bytes(build_batch([Record(value=b"x")] * 3, base_timestamp=1))


@pytest.fixture
def client(simulated):
    made = Client(simulated.network(), simulated.bootstrap)
    simulated.run(topics.create(made, "orders", 3, 3))
    return made


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("--topic orders --throughput 10", "unless you add --write"),
        ("--topic orders --write --partitions 2", "is for a new topic"),
        ("--write", "needs --topic"),
        ("--throughput 0", "at least 0.01"),
        ("--payload-file /dev/null", "no line to send"),
        ("--producer-props acks=1 linger.ms=0", "with -X"),
        ("--html /dev/null/x/page.html", "not a directory"),
        ("--against-profile none", "the second cluster has no address"),
    ],
)
def test_what_would_not_work_is_refused_before_connecting(quorate, monkeypatch, line, said):
    monkeypatch.setattr(
        "partitions.clients.tools.admin.connecting.network",
        lambda target: pytest.fail("it connects"),
    )
    result = quorate("bench", *line.split())
    assert (result.code, said in result.err) == (ExitCode.USAGE, True), result


def test_the_second_cluster_gets_the_load_but_not_the_credentials(quorate, monkeypatch, tmp_path):
    def stop(*_):
        raise Failed("enough")

    seen, first, second = [], tmp_path / "first", tmp_path / "second"
    first.write_text("security.protocol=SASL_PLAINTEXT\nsasl.password=secret\nacks=1\n")
    second.write_text("bootstrap.servers=127.0.0.1:2\nsecurity.protocol=SSL\nacks=0\n")
    monkeypatch.setenv("QUORATE_CLIENT_CONFIG", str(first))
    monkeypatch.setattr(
        "partitions.clients.tools.admin.connecting.run", lambda target, _: seen.append(target)
    )
    monkeypatch.setattr("cli.bench.rounds.run_round", stop)
    result = quorate("bench", "-b", "127.0.0.1:1", "--against-config", str(second))
    assert seen[1].servers == "127.0.0.1:2"
    assert dict(seen[1].client_settings) == {"acks": "1", "security.protocol": "SSL"}
    assert "the second ignores acks" in result.err


def test_only_its_own_topic_is_deleted_also_after_ctrl_c(simulated, client):
    for plan, name in ((PLAN, PREFIX), (replace(PLAN, topic="orders"), "orders")):
        with pytest.raises(KeyboardInterrupt), topic_for(client, plan) as topic:
            assert topic.name.startswith(name) and topic.name in simulated.run(described(client))
            raise KeyboardInterrupt
        assert list(simulated.run(described(client))) == ["orders"]


def test_each_batch_is_read_once_although_a_leader_is_lost(simulated, client):
    for number in [0, 1, 2] * 4:
        simulated.run(records.produce(client, TopicPartition("orders", number), BATCH))
    reader, found = BenchReader(client, "orders", {0: 0, 1: 3, 2: 0}, fetch_bytes=1), []
    simulated.run(reader.connect())
    simulated.leader("orders", 0).kill()
    simulated.run(reader.read({0: 12, 1: 12, 2: 6}, found.extend))
    assert sorted(header.base_offset for header, _ in found) == [0, 0, 3, 3, 3, 6, 6, 9, 9]


def test_what_a_fetch_brings_beyond_the_end_is_left_for_the_next_read(simulated, client):
    for _ in range(3):
        simulated.run(records.produce(client, TopicPartition("orders", 0), BATCH))
    reader = BenchReader(client, "orders", {0: 0}, fetch_bytes=2**20)
    for end, wanted in ((3, [0]), (9, [3, 6])):
        found = []
        simulated.run(reader.read({0: end}, found.extend))
        assert [header.base_offset for header, _ in found] == wanted


@pytest.mark.parametrize("cut", [1, len(BATCH) - 1])
def test_a_batch_that_is_cut_short_is_left_for_the_next_fetch(cut):
    assert [bytes(each) for _, each in whole_batches(memoryview(BATCH + BATCH[:cut]))] == [BATCH]
