"""A line without a key takes no other line with it when `produce` fills a compacted topic."""

import json

import pytest

from cli.commands import produce
from cli.exits import ExitCode
from cli.records import missing_keys
from partitions.clients.kafka import ClientError, configs, topics
from partitions.protocol.errors import ErrorCode
from tests.kits.cli.simulated_groups import Broker
from tests.kits.metadata.saving import WAYS, saved

GOOD = [(b"a", b"1"), (b"b", b"2")]


class Recording:
    """A producer whose records are all acknowledged at once."""

    def __init__(self):
        self.records = []

    def produce(self, topic, value, key, partition, *more):
        self.records.append((key, value))

    def __len__(self):
        return 0


@pytest.fixture
def sent(quiet, monkeypatch):
    """The keys and values that reach librdkafka. The topic `users` is compacted, and `t` is not."""
    broker, producer = Broker(monkeypatch), Recording()
    broker.run(topics.create(broker.client, "users", 1, 1, {"cleanup.policy": "compact"}))
    broker.run(topics.create(broker.client, "later", 1, 1, {"delay.target.topic": "users"}))
    monkeypatch.setattr(missing_keys, "POLICY_S", 60)
    monkeypatch.setattr(produce.clients, "producer", lambda target, **settings: producer)
    monkeypatch.setattr(produce, "require_topic", lambda *arguments: 1)
    return producer.records


def test_blank_lines_are_skipped_however_the_file_was_saved(quorate, sent):
    for way in WAYS:
        result = quorate("produce", "users", "-K", ":", stdin=saved("\na:1\n \t\n\nb:2\n\n", *way))
        assert (result.code, sent) == (ExitCode.OK, GOOD), way
        sent.clear()


@pytest.mark.parametrize(
    "words, lines",
    [
        ("users -K :", "a:1\n\nlost\nb:2"),
        ("users -K : --null NULL", "a:1\n\nNULL:3\nb:2"),
        ("users -K : --delay 1h", "a:1\n\nlost\nb:2"),
        ("later -K :", "a:1\n\nlost\nb:2"),
        ("users --input json", '{"key":"a","value":1}\n\n{}\n{"key":"b","value":2}'),
    ],
)
def test_another_line_without_a_key_fails_alone(quorate, sent, words, lines):
    result = quorate("produce", *words.split(), "-o", "json", stdin=lines.encode())
    assert (result.code, sent) == (ExitCode.FAILED, GOOD)
    assert "line 3 has no key" in result.err
    counts = json.loads(result.out)
    assert (counts["sent"], counts["acknowledged"], counts["failed"]) == (3, 2, 1)


def test_many_lines_without_a_key_are_counted(quorate, sent):
    result = quorate("produce", "users", stdin=b"v\n" * 1000)
    assert result.err.count("is not sent") == produce.NAMED_LINES_MAX
    assert "1000 failed: the line has no key" in result.err


def test_a_blank_line_with_a_key_and_an_empty_key_are_sent(quorate, sent):
    assert quorate("produce", "users", "-K", ":", "--key", "k", stdin=b"\n:v\n").code == ExitCode.OK
    assert sent == [(b"k", b""), (b"", b"v")]


@pytest.mark.parametrize("topic", ["t", "users"])
def test_every_line_is_sent_unless_the_topic_is_known_to_be_compacted(
    quorate, sent, monkeypatch, topic
):
    async def denied(*arguments, **options):
        raise ClientError.of(ErrorCode.TOPIC_AUTHORIZATION_FAILED)

    if topic == "users":
        monkeypatch.setattr(configs, "describe", denied)
    assert quorate("produce", topic, stdin=b"\nv\n").code == ExitCode.OK
    assert sent == [(None, b""), (None, b"v")]
