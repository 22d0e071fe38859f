"""`quorate group` with streams groups, against a simulated broker."""

import json
from typing import Any

import pytest

from partitions.clients.kafka import TopicPartition, topics
from tests.kits.broker.streams_groups import heartbeat_request, topology
from tests.kits.cli.runner import Runner
from tests.kits.cli.simulated_groups import T0, T1, Broker

TASKS = ("active_tasks", "standby_tasks", "warmup_tasks")
WORDS, COUNTS = "app-words-repartition", "app-counts-changelog"
APPLICATION = topology("t", changelog=COUNTS, sink=WORDS)


@pytest.fixture
def broker(quorate: Runner, quiet: None, monkeypatch: pytest.MonkeyPatch) -> Broker:
    broker = Broker(monkeypatch)
    broker.commit("app", {T0: 90, T1: 50})
    return broker


def heartbeat(broker: Broker, group: str, member: str, epoch: int, **fields: Any) -> Any:
    return broker.ask(heartbeat_request(group, member, epoch, **fields))


def run(broker: Broker, *members: str) -> None:
    """They join, and take all that they get."""
    epochs = dict.fromkeys(members, 0)
    tasks = dict.fromkeys(members, dict.fromkeys(TASKS, ()))
    for _ in range(4):
        for member in members:
            joining = {} if epochs[member] else {"topology": APPLICATION}
            fields = tasks[member] | joining
            answer = heartbeat(broker, "app", member, epochs[member], **fields)
            epochs[member] = answer.member_epoch
            if answer.active_tasks is not None:
                tasks[member] = {name: getattr(answer, name) for name in TASKS}


def described(quorate: Runner) -> Any:
    result = quorate("group", "describe", "app", "-o", "json")
    assert (result.code, result.err) == (0, "")
    (found,) = json.loads(result.out)
    return found


def test_members_have_tasks_and_the_sources_a_lag(quorate: Runner, broker: Broker) -> None:
    for topic in (COUNTS, WORDS):
        broker.create(topic, 2)
    broker.write(TopicPartition(WORDS, 0), [1] * 7)
    broker.commit("app", {TopicPartition(WORDS, 0): 4})
    run(broker, "a", "b")
    found = described(quorate)
    assert (found["type"], found["state"], found["problem"]) == ("Streams", "Stable", None)
    assert (found["epoch"], found["assignment_epoch"], found["coordinator"]) == (3, 3, 1)
    shown = [(m["member"], m["epoch"], m["active"], m["standby"]) for m in found["members"]]
    assert shown == [
        ("a", 3, {"0": [0], "1": [0]}, {"0": [1]}),
        ("b", 3, {"0": [1], "1": [1]}, {"0": [0]}),
    ]
    rows = [(r["topic"], r["partition"], r["lag"], r["member"]) for r in found["offsets"]]
    assert rows == [(WORDS, 0, 3, "a"), (WORDS, 1, 0, "b"), ("t", 0, 10, "a"), ("t", 1, 0, "b")]
    assert found["lag"] == 13
    parts = {part["subtopology"]: part for part in found["topology"]}
    assert (parts["0"]["source_topics"], parts["0"]["changelogs"]) == (["t"], [COUNTS])
    assert parts["0"]["repartition_sinks"] == parts["1"]["repartition_sources"] == [WORDS]
    text = quorate("group", "describe", "app", "--members").out
    lines = [line.split() for line in text.splitlines()]
    assert ["0:1", "1:1", "0:0", "-"] in [words[-4:] for words in lines]
    assert ["0", "t", "1"] in lines


def test_what_keeps_a_group_from_running(quorate: Runner, broker: Broker) -> None:
    epoch = heartbeat(broker, "app", "a", 0, topology=APPLICATION).member_epoch
    broker.run(broker.client.network.sleep(1))  # the broker creates the internal topics
    for topic in (COUNTS, WORDS):
        broker.run(topics.delete(broker.client, topic))
    found = described(quorate)
    assert found["state"] == "NotReady"
    assert found["problem"] == f"missing internal topics: {COUNTS}, {WORDS}"
    assert [row["member"] for row in found["offsets"]] == [None, None]
    for topic, size in ((COUNTS, 2), (WORDS, 5)):
        broker.create(topic, size)
    heartbeat(broker, "app", "a", epoch)
    assert "numbers of partitions do not match" in described(quorate)["problem"]
    heartbeat(broker, "app", "a", -1)
    assert described(quorate)["problem"] is None
    heartbeat(broker, "app", "a", 0, topology=APPLICATION)
    broker.run(topics.delete(broker.client, "t"))
    assert described(quorate)["problem"] == "missing source topics: t"


def test_repartition_topics_are_not_reset_with_the_others(quorate: Runner, broker: Broker) -> None:
    broker.create(WORDS, 2)
    broker.commit("app", {TopicPartition(WORDS, 0): 4})
    run(broker, "a")
    reset = ("group", "reset-offsets", "app", "--all-topics", "--to-earliest", "--execute")
    assert "Stop the instances of the application first" in quorate(*reset).err
    heartbeat(broker, "app", "a", -1)
    assert quorate(*reset).code == 0
    assert broker.committed("app") == {T0: 10, T1: 0, (WORDS, 0): 4}
