"""`produce` follows the partitioner that has placed a topic's keys."""

from zlib import crc32

import confluent_kafka
import pytest
from confluent_kafka import Producer

from cli.records import placement
from cli.records.parsing import Outgoing
from cli.records.partitioners import DEFAULT, fnv1a, murmur2, prevailing
from metadata.cluster.acls import AclOperation
from partitions.clients.kafka import (
    ClientError,
    FailureStage,
    TopicPartition,
    authorized,
    records,
    topics,
)
from partitions.clients.tools.errors import Denied, Failed, TimedOut
from partitions.clients.tools.target import Target
from partitions.protocol.records import Record, build_batch
from tests.kits.cli.simulated_groups import Broker

KEYS = [b"customer-%d" % n for n in range(24)]
TOMBSTONES = [Outgoing(key, None) for key in KEYS]
UNCHANGED = [-1] * len(KEYS)


@pytest.fixture
def broker(quiet, monkeypatch):
    return Broker(monkeypatch)


def write(broker, placed, value=b"v"):
    for number in range(3):
        own = [key for key, hashed in placed if hashed % 3 == number]
        if some := [Record(n, key=key, value=value) for n, key in enumerate(own)]:
            batch, partition = build_batch(some, base_timestamp=1), TopicPartition("users", number)
            broker.run(records.produce(broker.client, partition, bytes(batch), idempotent=True))


def fill(broker, key_hash, policy="compact"):
    broker.run(topics.create(broker.client, "users", 3, 1, {"cleanup.policy": policy}))
    write(broker, [(key, key_hash(key)) for key in KEYS])
    write(broker, [(b"stray", key_hash(b"stray") + 1)], None)


def partitions(broker, lines=TOMBSTONES, settings=(), topic="users", count=3):
    target = Target(tuple(broker.cluster.bootstrap), 60, settings)
    return [number for *_, number in placement.placed(iter(lines), topic, count, target)]


def lacking(monkeypatch, operation):
    monkeypatch.setattr(authorized, "_allows", lambda _, wanted: wanted is not operation)


@pytest.mark.parametrize("key_hash", [murmur2, fnv1a])
@pytest.mark.parametrize("policy", ["compact,delete", "delete"])
def test_keys_follow_the_partitioner_of_the_records(broker, key_hash, policy):
    fill(broker, key_hash, policy)
    chosen = [Outgoing(None, b"v"), Outgoing(b"k", None, partition=2)]
    hashed = [key_hash(key) % 3 for key in KEYS]
    assert partitions(broker, [*chosen, *TOMBSTONES, *chosen]) == [-1, 2, *hashed, -1, 2]


@pytest.mark.parametrize(
    "key_hash, policy", [(crc32, "compact"), (crc32, "delete"), (len, "delete")]
)
def test_librdkafka_places_the_keys_otherwise(broker, key_hash, policy):
    fill(broker, key_hash, policy)
    assert partitions(broker) == UNCHANGED


def test_an_ordinary_topic_follows_most_of_its_newest_keys_and_reads_little(broker, monkeypatch):
    fill(broker, crc32, "delete")
    for start in range(0, 1500, 300):
        keys = map(b"%d".__mod__, range(start, start + 300))
        write(broker, [(key, murmur2(key)) for key in keys])
    write(broker, [(key, crc32(key)) for key in KEYS[:3]])
    fetch, sizes = records.fetch, []

    async def counted(client, partition, offset, max_bytes):
        sizes.append(max_bytes)
        return await fetch(client, partition, offset, max_bytes=max_bytes)

    monkeypatch.setattr(records, "fetch", counted)
    assert partitions(broker) == [murmur2(key) % 3 for key in KEYS]
    assert sum(sizes) < 100_000


@pytest.mark.parametrize("count, size", [(2, 1), (2, 4), (2, 16), (4, 4), (8, 3)])
def test_a_topic_that_has_grown_is_rarely_taken_for_another_partitioners(count, size):
    samples = [[b"%d-%d" % (trial, n) for n in range(size)] for trial in range(1000)]
    placed = [{(key, crc32(key) % (count // 2)) for key in keys} for keys in samples]
    assert sum(prevailing(keys, count) != DEFAULT for keys in placed) <= 5


def test_one_key_counts_only_if_the_topic_may_be_compacted(broker, monkeypatch):
    key = next(each for each in KEYS if murmur2(each) % 3 != crc32(each) % 3)
    broker.run(topics.create(broker.client, "users", 3, 1, {}))
    write(broker, [(key, murmur2(key))])
    assert partitions(broker) == UNCHANGED
    lacking(monkeypatch, AclOperation.DESCRIBE_CONFIGS)
    assert partitions(broker) == [murmur2(key) % 3 for key in KEYS]


def test_keys_are_hashed_by_librdkafka_if_it_offers_that(broker, monkeypatch):
    fill(broker, murmur2)
    monkeypatch.setattr(confluent_kafka, "murmur2", lambda key, count: 1, raising=False)
    assert partitions(broker) == [1] * len(KEYS)
    monkeypatch.delattr(confluent_kafka, "murmur2")
    assert partitions(broker) == [murmur2(key) % 3 for key in KEYS]


def test_an_ordinary_topic_is_never_refused(broker, monkeypatch, capsys):
    async def failing(*arguments, **more):
        raise ClientError("no response within 1 s", FailureStage.NO_RESPONSE)

    fill(broker, murmur2, "delete")
    monkeypatch.setattr(records, "fetch", failing)
    assert partitions(broker) == UNCHANGED
    assert "could not check the partitioner of users" in capsys.readouterr().err
    lacking(monkeypatch, AclOperation.READ)
    assert partitions(broker) == UNCHANGED and not capsys.readouterr().err


def test_old_keys_show_that_partitions_were_added_and_a_choice_holds(broker):
    fill(broker, lambda key: murmur2(key) % 2)
    for start in range(0, 1500, 300):
        write(
            broker, [(key, murmur2(key)) for key in map(b"%d".__mod__, range(start, start + 300))]
        )
    with pytest.raises(Failed, match="no known partitioner"):
        partitions(broker, TOMBSTONES[:1])
    assert partitions(broker, settings=(("partitioner", "consistent"),)) == UNCHANGED
    assert partitions(broker, [Outgoing(b"k", None, partition=1)]) == [1]


def test_a_delay_topic_follows_its_target(broker):
    fill(broker, murmur2)
    for name, count in (("later", 3), ("small", 2)):
        broker.run(topics.create(broker.client, name, count, 1, {"delay.target.topic": "users"}))
    assert partitions(broker, topic="later") == [murmur2(key) % 3 for key in KEYS]
    with pytest.raises(Failed, match="add-partitions users --total 3"):
        partitions(broker, topic="small", count=2)


def test_a_user_who_may_not_read_the_records_has_to_choose(broker, monkeypatch):
    fill(broker, murmur2)
    lacking(monkeypatch, AclOperation.READ)
    with pytest.raises(Denied, match="partitioner="):
        partitions(broker)


def test_a_user_who_may_not_read_the_settings_follows_and_is_not_refused(broker, monkeypatch):
    fill(broker, murmur2)
    lacking(monkeypatch, AclOperation.DESCRIBE_CONFIGS)
    assert partitions(broker) == [murmur2(key) % 3 for key in KEYS]
    write(broker, [(key, crc32(key)) for key in KEYS])
    assert partitions(broker) == UNCHANGED


def test_one_readable_partition_is_enough_and_none_is_an_error(broker, monkeypatch):
    fill(broker, murmur2)
    fetch, silent = records.fetch, {0, 1}

    async def failing(client, partition, offset, max_bytes):
        if partition.partition in silent:
            raise ClientError("no response within 1 s", FailureStage.NO_RESPONSE)
        return await fetch(client, partition, offset, max_bytes=max_bytes)

    monkeypatch.setattr(records, "fetch", failing)
    assert partitions(broker) == [murmur2(key) % 3 for key in KEYS]
    silent.add(2)
    with pytest.raises(TimedOut, match="reading the keys of users"):
        partitions(broker)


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
