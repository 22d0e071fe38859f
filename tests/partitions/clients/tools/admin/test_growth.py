"""`topic add-partitions` and `apply` part no key from its records unnoticed."""

import pytest

from metadata.cluster.acls import AclOperation
from partitions.clients.kafka import TopicPartition, authorized, records, topics
from partitions.protocol.records import Record, build_batch
from tests.kits.cli.simulated_groups import Broker


@pytest.fixture
def broker(quiet, monkeypatch):
    return Broker(monkeypatch)


@pytest.fixture(params=["add-partitions", "apply"])
def grow(request, quorate, broker, tmp_path):
    def run(name, total, *options):
        if request.param == "apply":
            (tmp_path / "topics.toml").write_text(f"[topics.{name}]\npartitions = {total}")
            return quorate("apply", str(tmp_path / "topics.toml"), *options)
        return quorate("topic", "add-partitions", name, "--total", str(total), *options)

    return run


def counts(broker):
    return {each.name: len(each.partitions) for each in broker.run(broker.client.metadata()).topics}


def add_delay_topics(broker, **targets):
    for name, target in targets.items():
        broker.run(topics.create(broker.client, name, 2, 1, {"delay.target.topic": target}))


def test_a_compacted_topic_with_records_needs_consent(grow, broker):
    broker.run(topics.create(broker.client, "users", 1, 1, {"cleanup.policy": "compact"}))
    assert grow("users", 2).code == 0
    batch = bytes(build_batch([Record(key=b"k", value=b"v")], base_timestamp=1))
    broker.run(records.produce(broker.client, TopicPartition("users", 1), batch, idempotent=True))
    refused = grow("users", 3)
    assert (refused.code, counts(broker)["users"]) == (1, 2)
    assert "--accept-moved-keys" in refused.err
    assert (grow("users", 3, "--accept-moved-keys").code, counts(broker)["users"]) == (0, 3)


def test_delay_topics_grow_with_their_target(grow, broker):
    broker.create("delay.t", 2)
    add_delay_topics(broker, inner="t", other="t", first="inner", unrelated="delay.t")
    grown = grow("t", 3)
    assert grown.code == 0 and "first" in grown.out, grown.err
    assert counts(broker) == {"delay.t": 2, "unrelated": 2} | dict.fromkeys(
        ("t", "inner", "other", "first"), 3
    )


def test_nothing_grows_if_a_delay_topic_may_not(grow, broker, monkeypatch):
    async def allows(client, name, operation):
        return (name, operation) != ("later", AclOperation.ALTER)

    add_delay_topics(broker, later="t")
    monkeypatch.setattr(authorized, "on_topic", allows)
    assert "ALTER on the topic later" in grow("t", 3).err
    assert counts(broker) == {"t": 2, "later": 2}


def test_a_repetition_grows_the_rest(quorate, broker):
    broker.run(topics.grow(broker.client, "t", 3))
    add_delay_topics(broker, later="t")
    codes = [
        quorate("topic", "add-partitions", x, "--total", "3").code for x in ("t", "later", "t")
    ]
    assert (codes, counts(broker)) == ([0, 0, 1], {"t": 3, "later": 3})
