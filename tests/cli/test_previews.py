"""A dry run says what would happen, and changes nothing. Lists have their details."""

import json

import pytest

from cli.records.parsing import TextOptions, text_records
from partitions.testing import SimCluster
from partitions.testing.network import SimConnection
from tests.kits.broker.storage import batch
from tests.kits.cli.runner import send_commands_to

SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "offsets.topic.num.partitions": "1",
}
PREVIEWS = {
    "topic alter t -c retention.ms=1d": "would be done",
    "topic compact t --now": "dirty_ratio",
    "topic delete t": "would be deleted",
    "topic reassign t --brokers 4": '"after": [4]',
    "topic trim t --before 2": '"first_offset": 2',
    "group delete g": "would be deleted",
    "group delete-offsets g --topic t": "would be deleted",
    "group reset-offsets g --topic t --to-latest": '"new": 3',
    "config set --topic t retention.ms=1d": "would be done",
    "config unset --topic t retention.ms": "would be done",
    "quota set --user alice producer_byte_rate=1MB/s": "would be done",
    "quota delete --user alice producer_byte_rate": "would be done",
    "acl delete alice": "User:alice",
    "user delete alice": "would be deleted",
    "cluster voters remove 1": '"voters_afterwards": [2, 3, 4]',
    "broker decommission 1": '"before": [1, 2, 3]',
    "broker drain 1": '"leads"',
    "broker re-replicate 1": '"after": [1, 2, 3]',
}
READS = ("Describe", "List", "Metadata", "ApiVersions", "FindCoordinator", "OffsetFetch")


@pytest.fixture
def cluster(quorate, quiet, monkeypatch):
    """Four brokers; the last is empty. Topic t has three records, of which group g has read one."""
    cluster = SimCluster(1, 4, settings=SETTINGS)
    cluster.start()
    cluster.run(cluster.all_alive())
    send_commands_to(cluster, monkeypatch)
    for words in (
        "broker drain 4",
        "topic create t u -p 1 -r 3",
        "topic reassign t --brokers 1,2,3",
    ):
        assert quorate(*words.split()).code == 0
    for _ in range(3):
        cluster.run(cluster.client().produce("t", 0, batch(-1, -1)))
    for words in (
        "topic alter t -c retention.ms=7d",
        "group reset-offsets g --topic t --to-offset 1 --execute",
        "user create alice --generate",
        "acl create alice --produce t",
        "broker drain 4 --undo",
    ):
        assert quorate(*words.split()).code == 0
    return cluster


def ask(quorate, words: str):
    result = quorate(*words.split(), "--output", "json")
    assert result.code == 0, result
    return json.loads(result.out)


def test_a_dry_run_sends_nothing_that_changes(quorate, cluster, monkeypatch):
    usual = SimConnection.request

    def request(self, request, version, timeout_s, alone=False):
        name = type(request).__name__
        assert any(word in name for word in READS) or getattr(request, "validate_only", 0), name
        return usual(self, request, version, timeout_s)

    monkeypatch.setattr(SimConnection, "request", request)
    for words, expected in PREVIEWS.items():
        assert expected in json.dumps(ask(quorate, f"{words} --dry-run")), words
    assert "has replicas" in quorate("broker", "remove", "1", "--dry-run").err
    assert (
        "OFFSET_OUT_OF_RANGE" in quorate(*["topic", "trim", "t", "--before", "4", "--dry-run"]).err
    )
    cluster.brokers[1].crash()
    cluster.run(cluster.network().sleep(30))
    moves = ask(quorate, "broker replace 1 --with 4 --dry-run")
    assert {"topic": "t", "partition": 0, "before": [1, 2, 3], "after": [4, 2, 3]} in moves


def test_a_dry_run_foresees_that_the_schemas_are_not_deleted(quorate, cluster):
    ask(quorate, "topic create _schemas prices -p 1 -c cleanup.policy=compact")
    dry, real = (quorate("topic", "delete", "_schemas", *more) for more in (["--dry-run"], []))
    assert (dry.code, dry.out) == (real.code, real.out) and dry.code == 1
    assert dry.err.splitlines()[-1] == real.err.splitlines()[-1]
    ask(quorate, "topic delete prices --dry-run")
    ask(quorate, "topic alter _schemas -c cleanup.policy=delete")
    ask(quorate, "topic delete _schemas --dry-run")


def test_without_a_controller_the_list_of_brokers_says_that_it_is_old(quorate, cluster):
    assert "out of date" not in quorate("broker", "list").err
    for node in (2, 3):
        cluster.brokers[node].crash()
    cluster.run(cluster.network().sleep(30))
    assert "out of date" in quorate("broker", "list").err
    assert [row["state"] for row in ask(quorate, "broker list")] == ["up", "down", "down", "up"]


def test_lists_and_descriptions(quorate, cluster):
    (row,) = ask(quorate, "topic describe t")
    assert row["settings"] == {"retention.ms": "604800000"}
    assert row["bytes"] == 3 * len(batch(-1, -1))
    assert "retention.ms  604800000" in quorate("topic", "describe", "t").out
    assert [(row["group"], row["lag"]) for row in ask(quorate, "group list")] == [("g", 2)]
    for patterns, names in {"t": "t", "*": "tu", "x* u": "u", "-r [s-t]+": "t", "x": ""}.items():
        assert [row["name"] for row in ask(quorate, f"topic list {patterns}")] == list(names)
    assert quorate("topic", "list", "-r", "(").code == 2
    cluster.brokers[4].crash()
    cluster.run(cluster.network().sleep(30))
    rows = ask(quorate, "broker list")
    assert [row["state"] for row in rows] == ["up", "up", "up", "down"]
    assert sorted(row["role"] for row in rows) == ["controller", "voter", "voter", "voter"]


def test_the_key_of_a_line_wins_over_that_of_all(tmp_path):
    (tmp_path / "lines").write_text("a:1\n2\n")
    records = text_records(tmp_path / "lines", TextOptions(b":", key=b"k"))
    assert [each[:2] for each in records] == [(b"a", b"1"), (b"k", b"2")]


def test_a_reset_of_all_topics_tells_of_the_partitions_that_it_leaves_out(quorate, cluster):
    reset = ("group", "reset-offsets", "g", "--to-latest")
    before = quorate(*reset, "--all-topics")
    assert before.code == 0 and "no committed offset" not in before.err
    ask(quorate, "topic add-partitions t --total 3")
    assert "t-2" in quorate(*reset, "--all-topics").err
    assert "t-2" not in quorate(*reset, "--topic", "t").err


def test_the_schemas_get_no_second_partition(quorate, cluster):
    ask(quorate, "topic create _schemas -p 1 -c cleanup.policy=compact")
    refused = quorate("topic", "add-partitions", "_schemas", "--total", "2")
    assert refused.code == 1 and "POLICY_VIOLATION" in refused.err
    assert len(ask(quorate, "topic describe _schemas")) == 1
