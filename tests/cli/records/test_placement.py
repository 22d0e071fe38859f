"""`produce` warns if a compacted topic's keys were placed by another partitioner."""

from __future__ import annotations

from zlib import crc32

import pytest
from confluent_kafka import Producer

from cli.records import placement
from cli.records.parsing import Outgoing
from cli.records.partitioners import fnv1a, murmur2
from partitions.client import ClientError, FailureStage, TopicPartition, records, topics
from partitions.errors import ErrorCode
from partitions.records import Record, build_batch
from partitions.tools.target import Target
from tests.cli.simulated_groups import Broker

KEYS = [b"customer-%d" % n for n in range(24)]
TOMBSTONE = Outgoing(b"k", None)


@pytest.fixture
def warning(quiet, monkeypatch, capfd):
    broker = Broker(monkeypatch)

    def run(key_hash, policy="compact", line=TOMBSTONE, settings=()):
        broker.run(topics.create(broker.client, "users", 3, 1, {"cleanup.policy": policy}))
        written = [(key_hash(key), Record(key=key, value=b"v")) for key in KEYS]
        for hashed, record in [*written, (key_hash(b"k") + 1, Record(key=b"k"))]:
            batch = bytes(build_batch([record], base_timestamp=1))
            partition = TopicPartition("users", hashed % 3)
            broker.run(records.produce(broker.client, partition, batch, idempotent=True))
        target = Target(tuple(broker.cluster.bootstrap), 60, settings)
        lines = placement.warn_of_partitioner(iter([line] * 3), "users", target)
        assert next(lines) == line
        before_writing = capfd.readouterr().err
        assert (list(lines), capfd.readouterr().err) == ([line] * 2, "")
        return before_writing

    return run


@pytest.mark.parametrize(
    "key_hash, advice",
    [
        (murmur2, "Add -X partitioner=murmur2_random"),
        (fnv1a, "Add -X partitioner=fnv1a_random"),
        (lambda key: (murmur2 if key in KEYS[:12] else crc32)(key), "murmur2_random fits"),
        (lambda key: crc32(key) % 2, "No known partitioner fits"),
    ],
)
def test_the_warning_names_the_option_that_fits(warning, key_hash, advice):
    assert advice in warning(key_hash, "compact,delete")


@pytest.mark.parametrize(
    "options",
    [
        {"key_hash": crc32},
        {"policy": "delete"},
        {"line": TOMBSTONE._replace(partition=1)},
        {"settings": (("partitioner", "consistent"),)},
    ],
)
def test_no_warning_without_a_cause_or_against_a_choice(warning, options):
    assert not warning(**{"key_hash": murmur2} | options)


def test_a_user_who_may_not_read_can_produce(warning, monkeypatch):
    async def denied(*_):
        raise ClientError.of(ErrorCode.TOPIC_AUTHORIZATION_FAILED)

    monkeypatch.setattr(records, "fetch", denied)
    assert not warning(murmur2)


@pytest.mark.parametrize("module, name", [(placement, "is_compacted"), (records, "fetch")])
def test_a_check_that_gets_no_response_says_so(warning, monkeypatch, module, name):
    async def silent(*_):
        raise ClientError("no response within 1 s", FailureStage.NO_RESPONSE)

    monkeypatch.setattr(module, name, silent)
    assert warning(murmur2).count("could not check") == 1


@pytest.mark.parametrize(
    "name, key_hash", [("consistent", crc32), ("murmur2", murmur2), ("fnv1a", fnv1a)]
)
def test_the_hashes_are_librdkafkas(mock, name, key_hash):
    mock.create(name)
    producer = Producer({"bootstrap.servers": mock.bootstrap, "partitioner": f"{name}_random"})
    count = len(producer.list_topics(name, 60).topics[name].partitions)
    sent = []
    for key in KEYS:
        producer.produce(name, b"", key, on_delivery=lambda _, message: sent.append(message))
    assert producer.flush(60) == 0 and count > 2
    assert {x.key(): x.partition() for x in sent} == {key: key_hash(key) % count for key in KEYS}
