"""A replay and `quorate queue delete` spare the other groups of a queue's topics."""

import json

import pytest

from partitions.broker.security import Operation
from partitions.broker.security.authorizer import ResourceKind
from partitions.clients.kafka import ClientError, TopicPartition, offsets
from partitions.clients.kafka.groups import descriptions, resets
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.groups.share_consumer import ShareConsumer
from partitions.clients.tools.admin import delays
from partitions.clients.tools.admin.queues import origins
from partitions.clients.tools.admin.queues.lookup import dead_letter_topics
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record
from tests.partitions.clients.tools.admin.dead_letters import DEAD, Shop

MESSAGE = Record(value=b"order")
REPLAY = ("queue", "dead-letters", "orders", "--replay")


@pytest.fixture
def shop(quorate, quiet, monkeypatch):
    shop = Shop(quorate, monkeypatch)
    shop.reject("orders", MESSAGE)
    return shop


def commit(shop, group, topic):
    shop.run(offsets.commit(shop.client, group, {TopicPartition(topic, 0): 0}))


def begin(shop, group, topic):
    starts = {TopicPartition(topic, 0): 0}
    shop.run(resets.set_offsets(shop.client, group, GroupProtocol.SHARE, starts))
    shop.run(shop.client.network.sleep(0.2))


def delete(shop, *words):
    """Return what is deleted, and the reason for each thing that is kept."""
    result = shop.quorate("queue", "delete", *words, "-o", "json")
    assert result.code == 0, result.err
    rows = {f"{row['kind']} {row['name']}": row["reason"] for row in json.loads(result.out)}
    kept = {part: reason for part, reason in rows.items() if reason}
    return [part for part in rows if part not in kept], kept


def topics_of(shop):
    names = {topic.name for topic in shop.run(shop.client.metadata()).topics}
    return {name for name in names if not name.startswith("__")}


@pytest.mark.parametrize("join", [commit, begin])
def test_a_replay_needs_consent_if_another_group_reads_the_topic(shop, join):
    join(shop, "billing", "orders")
    result = shop.quorate(*REPLAY)
    assert result.code == 1 and "billing" in result.err and "--accept-repeats" in result.err
    assert shop.read("orders") == [MESSAGE]
    assert shop.quorate(*REPLAY, "--accept-repeats").code == 0
    assert shop.read("orders") == [MESSAGE, MESSAGE]
    assert shop.quorate(*REPLAY).code == 0, "nothing is left to repeat"


def test_readers_of_other_topics_need_no_consent(shop):
    commit(shop, "billing", "refunds")
    commit(shop, "monitor", DEAD)
    assert shop.replay() == ({"orders": 1}, [])


def test_unknown_readers_need_consent(shop, monkeypatch):
    async def unavailable(*arguments):
        raise ClientError.of(ErrorCode.COORDINATOR_NOT_AVAILABLE)

    monkeypatch.setattr(origins, "readers_of", unavailable)
    destinations, (reason,) = shop.replay()
    assert not destinations and "unknown who else reads orders" in reason


def test_a_queue_goes_with_all_that_is_its_own(shop):
    shop.run(delays.create(shop.client, "orders", "delay.orders", {}, False))
    parts = ["topic delay.orders", f"topic {DEAD}", "topic orders"]
    parts += ["group workers", "settings workers"]
    assert delete(shop, "orders", "--dry-run") == (parts, {})
    assert delete(shop, "orders") == (parts, {})
    assert topics_of(shop) == {"refunds", "payroll"}
    assert shop.run(descriptions.describe(shop.client, "workers")) is None
    assert shop.run(dead_letter_topics(shop.client, ["workers"])) == {}
    assert shop.quorate("queue", "delete", "orders:workers", "--if-exists").code == 0


def test_topics_of_other_groups_stay_unless_they_are_named(shop):
    commit(shop, "billing", "orders")
    shop.add_group("refunders")
    begin(shop, "refunders", "refunds")
    _, kept = delete(shop, "orders", "--dry-run")
    assert kept == {
        "topic orders": "other groups use it: billing",
        f"topic {DEAD}": "other groups use it: refunders",
    }
    delete(shop, "orders", "--topic", "orders")
    assert topics_of(shop) == {"refunds", "payroll", DEAD}


def test_topics_stay_if_groups_are_hidden(shop):
    commit(shop, "billing", "orders")
    shop.deny(ResourceKind.GROUP, "billing")
    deleted, kept = delete(shop, "orders")
    assert deleted == ["group workers", "settings workers"]
    assert all("hidden from you" in reason for reason in kept.values()) and len(kept) == 2


def test_a_group_that_reads_other_topics_goes_on(shop):
    begin(shop, "workers", "refunds")
    deleted, kept = delete(shop, "orders")
    assert deleted == ["topic orders", "offsets workers"]
    assert kept.keys() == {f"topic {DEAD}", "group workers"}
    assert shop.listed("queue", "group") == [("refunds", "workers")]


def test_a_plain_topic_is_no_queue_even_beside_the_settings_of_a_former_one(shop):
    assert "no such queue" in shop.quorate("queue", "delete", "payroll").err
    shop.add_group("payroll")
    assert shop.quorate("topic", "delete", "payroll").code == 0
    assert shop.quorate("topic", "create", "payroll").code == 0
    assert delete(shop, "payroll")[0] == ["settings payroll"]
    assert "payroll" in topics_of(shop)


def test_nothing_goes_while_a_part_cannot(shop):
    before = topics_of(shop)
    worker = ShareConsumer(shop.client, "workers", "worker", "orders", lambda error: None)
    shop.run(worker.fetch(1, 0.2))
    assert "has workers" in shop.quorate("queue", "delete", "orders").err
    shop.run(worker.close())
    assert shop.quorate("queue", "delete", "orders", "--topic", "payroll").code == 2
    shop.deny(ResourceKind.TOPIC, "orders", Operation.DELETE)
    assert shop.quorate("queue", "delete", "orders").code == 1
    assert topics_of(shop) == before
