"""What a table reads from a cluster. `make interop` runs these checks on Apache Kafka too."""

import json
from datetime import UTC, datetime
from functools import partial
from uuid import uuid4

import pytest
import quorate
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from jepsen.clients.kafka import silent

PATIENCE_S = 60
START_MS, HOUR_MS = 1_700_000_000_000, 3_600_000


class Topic:
    """A new topic with two partitions."""

    def __init__(self, bootstrap, name=None, policy="delete"):
        self.name = name or f"t{uuid4().hex}"
        self.settings = {"bootstrap.servers": bootstrap, "logger": silent}
        self.admin = AdminClient(self.settings)
        new = NewTopic(self.name, 2, config={"retention.ms": "-1", "cleanup.policy": policy})
        self.admin.create_topics([new])[self.name].result(PATIENCE_S)
        self.table = partial(
            quorate.read_table, self.name, bootstrap, profile="none", timeout=PATIENCE_S
        )
        self.producer = Producer(self.settings | {"max.in.flight": 1})

    def send(self, *values, partition=0, **more):
        for value in values:
            data = json.dumps(value) if isinstance(value, dict) else value
            self.producer.produce(self.name, data, partition=partition, **more)
        assert self.producer.flush(PATIENCE_S) == 0
        return self

    def values(self, **options):
        return sorted(self.table(**options).read_all()["_value"].to_pylist())


def fields_are_columns(topic):
    headers = [("a", b"1"), ("a", None)]
    topic.send(
        {"n": 1, "_offset": "own"}, key="k", partition=1, timestamp=START_MS, headers=headers
    )
    table = topic.table()
    topic.send({"n": "after the end"}, partition=1)
    assert table.read_all().to_pylist() == [
        {
            "n": 1,
            "_offset_": "own",
            "_partition": 1,
            "_offset": 0,
            "_timestamp": datetime.fromtimestamp(START_MS / 1000, UTC),
            "_key": "k",
            "_headers": [{"key": "a", "value": b"1"}, {"key": "a", "value": None}],
        }
    ]
    assert topic.admin.list_consumer_groups().result(PATIENCE_S).valid == []


def only_committed_records_count(topic):
    topic.producer = producer = Producer(topic.settings | {"transactional.id": topic.name})
    producer.init_transactions(PATIENCE_S)
    for value, end in (
        ("committed", producer.commit_transaction),
        ("aborted", producer.abort_transaction),
    ):
        producer.begin_transaction()
        topic.send(value)
        end(PATIENCE_S)
    producer.begin_transaction()
    topic.send("open")
    assert topic.values(client_settings={"isolation.level": "read_uncommitted"}) == ["committed"]
    producer.commit_transaction(PATIENCE_S)
    assert topic.values() == ["committed", "open"]


def bounds_hold_with_late_records(topic):
    for value, after_ms in zip("abcdef", (0, 10, 5, 20, 15, 2 * HOUR_MS), strict=True):
        topic.send(value, timestamp=START_MS + after_ms)
    topic.send("g", partition=1)
    assert topic.values(since=START_MS + 10, until=START_MS + 20) == ["b", "e"]
    assert topic.values(since="1h") == topic.values(partitions=[1]) == ["g"]
    assert topic.values(start_offset={0: 2}, end_offset=4) == ["c", "d", "g"]
    assert topic.values(until=datetime(2020, 1, 1)) == []
    topic.send("years late", partition=1, timestamp=START_MS)
    assert topic.values(until=START_MS + 6) == ["a", "c", "years late"]
    assert topic.values(until=START_MS + 6, lateness="1h") == ["a", "c"]


def latest_values_lack_deleted_keys(topic):
    topic.send("old", key="moved", partition=1, timestamp=START_MS).send("moved", key="moved")
    topic.send("old", None, key="deleted").send(None, "back", key="back").send("keyless")
    topic.send("old", key="k").send("new", key="k", timestamp=START_MS)
    assert topic.values(latest=True) == ["back", "keyless", "moved", "new"]


def deleted_and_damaged_records_are_errors(topic):
    topic.send({"n": 0}, {"n": 1}, b"\xff", {"n": 3}, key="k")
    strict, lenient = topic.table(), topic.table(errors="keep")
    with pytest.raises(quorate.UnreadableRecord, match=f"offset 2 of {topic.name} partition 0"):
        strict.read_all()
    for done in topic.admin.delete_records([TopicPartition(topic.name, 0, 2)]).values():
        done.result(PATIENCE_S)
    with pytest.raises(quorate.UnreadableRecord, match="deleted the offsets 0 to 1"):
        strict.read_all()
    found = lenient.read_all().to_pydict()
    assert (found["_offset"], found["n"]) == ([0, 2, 3], [None, None, 3])
    assert (found["_raw_key"], found["_raw_value"]) == ([None, b"k", None], [None, b"\xff", None])
    assert list(map(bool, found["_error"])) == [True, True, False]


CHECKS = (
    fields_are_columns,
    only_committed_records_count,
    bounds_hold_with_late_records,
    latest_values_lack_deleted_keys,
    deleted_and_damaged_records_are_errors,
)
