"""Queues are looked up, and their dead letters sent back, in a simulated cluster."""

import json
from itertools import count
from random import Random

import pytest

from partitions.broker.security import Operation
from partitions.broker.security.authorizer import ResourceKind
from partitions.clients.kafka import CONTROLLER, TopicPartition, configs, records, topics
from partitions.clients.kafka.groups.descriptions import list_groups
from partitions.clients.kafka.groups.share_consumer import ACCEPT, ShareConsumer
from partitions.clients.tools.admin.queues.journal import ReplayJournal
from partitions.clients.tools.admin.queues.lookup import find_queue
from partitions.clients.tools.admin.queues.replay import Replay
from partitions.clients.tools.errors import Failed
from partitions.protocol import wire
from partitions.protocol.records import Record, build_batch
from partitions.protocol.records.unsent import (
    Intent,
    JournalEntry,
    Unsent,
    decode_entry,
    page_name,
    surviving,
)
from partitions.testing.command import Killed, SimCommand
from tests.kits.clients.admin import dead_letter
from tests.partitions.clients.tools.admin.dead_letters import COPIES, DEAD, QUEUE, Shop

JOURNAL_PERMISSION = f"READ on the groups with the prefix quorate-replay.{DEAD}"


@pytest.fixture
def shop(quorate, quiet, monkeypatch):
    return Shop(quorate, monkeypatch)


@pytest.mark.parametrize("round_trip_s", [0.3, 1.2])
def test_the_journal_opens_from_afar(shop, round_trip_s):
    shop.cluster.move_away(shop.client.network, round_trip_s)
    opened = ReplayJournal(shop.client, DEAD)
    shop.run(opened.open())
    shop.run(opened.finish(TopicPartition(DEAD, 0), range(1, 2)))


def test_dead_letters_go_back_to_their_own_topics_or_stay(shop):
    order, refund = Record(key=b"k", value=b"order", headers=(("own", None),)), Record(value=b"r")
    shop.reject("orders", order)
    strays = [
        dead_letter(b"payroll", b"x"),
        dead_letter(b"gone", b"x"),
        dead_letter(b"orders", b"x", b"7"),
    ]
    shop.write(DEAD, *strays, Record(value=b"x"))
    shop.reject("refunds", refund)
    assert shop.run(Replay(shop.client, QUEUE, dry_run=True).run()).stayed == 4
    sent, reasons = shop.replay()
    assert sent == {"orders": 1, "refunds": 1}
    for reason, words in zip(
        reasons, ("reads payroll", "deleted", "no partition 7", "no topic"), strict=True
    ):
        assert words in reason
    assert shop.listed("queue", "group", "open", "dead") == [
        ("orders", "workers", 1, 4),
        ("refunds", "workers", 1, 4),
    ]
    for _ in range(9):  # Other offsets would expire meanwhile.
        shop.run(shop.client.network.sleep(10))
    assert shop.replay() == ({}, reasons)
    assert [shop.read(x) for x in ("orders", "refunds", "payroll")] == [
        [order] * 2,
        [refund] * 2,
        [],
    ]
    assert shop.read(DEAD)[:3] == strays


def test_a_refused_dead_letter_holds_up_no_other_and_goes_later(shop):
    jobs = [Record(key=None if n == 18 else b"%d" % n, value=b"job") for n in range(30)]
    shop.reject("orders", *jobs)
    shop.set("orders", {"cleanup.policy": "compact"})
    sent, [reason] = shop.replay()
    assert sent == {"orders": 29} and "has no key" in reason
    groups = json.loads(shop.quorate("group", "list", "-o", "json").out)
    assert [each["lag"] for each in groups if each["group"] != "workers"] == [0]
    shop.set("orders", {"cleanup.policy": "delete"})
    assert shop.replay() == ({"orders": 1}, [])
    assert shop.read("orders")[30:] == [*jobs[:18], *jobs[19:], jobs[18]]
    assert shop.read(DEAD) == []


@pytest.mark.parametrize("own", [{"cleanup.policy": "compact"}, {"max.message.bytes": "500"}])
def test_a_message_returns_as_it_was_whatever_its_dead_letter_had_to_be(shop, own):
    shop.set(DEAD, own)
    shop.set("orders", {"max.message.bytes": "500"})
    shop.reject("orders", job := Record(value=bytes(2000)))
    assert [shop.replay(), shop.replay()] == [({"orders": 1}, []), ({}, [])]
    assert shop.read("orders") == [job, job]


def test_a_dead_letter_without_a_copy_stays_if_its_message_is_gone(shop):
    shop.set("workers", {COPIES: "false"}, configs.ConfigOwnerType.GROUP)
    shop.reject("orders", Record(value=b"job"))
    shop.run(topics.trim(shop.client, {TopicPartition("orders", 0): 1}))
    sent, [reason] = shop.replay()
    assert not sent and "has no copy" in reason and len(shop.read(DEAD)) == 1


def test_the_name_of_a_header_keeps_its_bytes(shop):
    shop.reject("orders", Record(headers=(("caf\udce9", b"1"),)))
    shop.replay()
    assert b"caf\xe9" in bytes(
        shop.run(records.fetch(shop.client, TopicPartition("orders", 0), 1)).records
    )


def test_a_new_topic_of_dead_letters_inherits_no_marks(shop):
    shop.write(DEAD, Record(value=b"stays"))
    shop.reject("orders", Record(value=b"first"))
    shop.replay()
    shop.run(topics.delete(shop.client, DEAD))
    shop.run(topics.create(shop.client, DEAD, 1, 1))
    shop.write(DEAD, *[dead_letter(b"orders", b"new")] * 3)
    assert shop.replay() == ({"orders": 3}, [])


def test_a_deleted_topic_of_dead_letters_is_named(shop):
    shop.reject("orders", Record())
    shop.run(shop.cluster.client().delete_topic(DEAD))
    shop.run(shop.client.network.sleep(0.2))
    for name in ("orders", "orders:workers"):
        result = shop.quorate("queue", "dead-letters", name)
        assert result.code == 1 and f"the topic {DEAD}, which does not exist" in result.err


def test_a_bad_delay_does_not_stall_dead_letters_that_go_to_a_delay_topic(shop):
    shop.set("payroll", {"cleanup.policy": "compact"})
    shop.set(DEAD, {"delay.target.topic": "payroll"})
    shop.reject("orders", *[Record(headers=(("deliver-after", x),)) for x in (b"soon", b"9y")])
    shop.run(shop.client.network.sleep(8))
    name = "__dlq.errors.header.deliver-after"
    assert [dict(each.headers)[name] for each in shop.read("payroll")] == [b"soon", b"9y"]
    assert "delay topic" in shop.quorate("queue", "dead-letters", "orders", "--replay").err


@pytest.mark.parametrize("forgets_intent", [False, True])
def test_a_replay_that_is_killed_at_any_call_sends_each_dead_letter_once(
    shop, monkeypatch, forgets_intent
):
    async def nothing(*arguments):
        pass

    async def ends(killed_at):
        command = SimCommand(shop.cluster)
        command.killed_at_call = killed_at
        try:
            return await Replay(command.client(shop.cluster), QUEUE).run()
        except Killed:
            return None

    if forgets_intent:
        monkeypatch.setattr(Replay, "_resume", nothing)
    monkeypatch.setattr("partitions.clients.tools.admin.queues.replay.BATCH_RECORDS", 2)
    monkeypatch.setattr("partitions.protocol.records.unsent.ENTRY_BOUNDS_MAX", 4)
    shop.reject("orders", Record(value=b"first"))
    wanted = [b"first"] * 2
    for call in count(1):
        wanted += [b"%d-%d" % (call, n) for n in range(3)]
        for value in wanted[-3:]:
            shop.write(DEAD, Record(value=b"stays"), dead_letter(b"orders", value))
        if shop.run(ends(call)):
            break
        shop.run(ends(None))
        shop.run(topics.trim(shop.client, {TopicPartition(DEAD, 0): -1}))
        shop.run(ends(None))  # This clears the pages, so each round has the same calls.
    assert ([each.value for each in shop.read("orders")] == wanted) != forgets_intent


@pytest.mark.soak
def test_scattered_dead_letters_that_stay_hold_up_no_other(shop, monkeypatch):
    def journals():
        listed = shop.run(list_groups(shop.client))[0]
        return [each for each in listed if each.group.startswith("quorate-replay.")]

    def let_offsets_expire():
        for _ in range(9):
            shop.run(shop.client.network.sleep(10))

    monkeypatch.setattr("partitions.protocol.records.unsent.ENTRY_BOUNDS_MAX", 20)
    shop.reject("orders", Record(value=b"first"))
    shop.write(DEAD, *[dead_letter(b"orders", b"good"), dead_letter(b"refunds", b"bad")] * 60)
    assert shop.replay()[0] == {"orders": 61}
    let_offsets_expire()
    assert len(journals()) > 5 and shop.replay()[0] == {} and shop.listed("dead") == [(60,)]
    shop.reject("refunds", Record(value=b"first"))
    assert shop.replay() == ({"refunds": 61}, [])
    let_offsets_expire()
    assert journals() == [] and shop.read(DEAD) == []


def test_a_journal_with_a_hidden_page_sends_nothing_again(shop, monkeypatch):
    monkeypatch.setattr("partitions.protocol.records.unsent.ENTRY_BOUNDS_MAX", 4)
    shop.reject("orders", Record(value=b"first"))
    shop.write(DEAD, *[dead_letter(b"gone", b"bad"), dead_letter(b"orders", b"good")] * 5)
    shop.replay()
    shop.deny(ResourceKind.GROUP, f"quorate-replay.{DEAD}:")
    result = shop.quorate("queue", "dead-letters", "orders", "--replay")
    assert result.code and JOURNAL_PERMISSION in result.err
    assert len(shop.read("orders")) == 7 and shop.listed("queue") == [("orders",)]


def test_permissions_on_topics_are_enough_for_the_named_queue(shop):
    shop.reject("orders", Record(value=b"first"))
    for prefix in ("workers", "orders", "quorate-replay."):
        shop.deny(ResourceKind.GROUP, prefix)
    assert shop.replay() == ({"orders": 1}, []) and shop.read(DEAD) == []
    shop.write(DEAD, *[dead_letter(topic, b"x") for topic in (b"orders", b"payroll", b"orders")])
    sent, [reason] = shop.replay()
    assert sent == {"orders": 1} and "DESCRIBE_CONFIGS" in reason
    assert JOURNAL_PERMISSION in shop.quorate("queue", "dead-letters", "orders", "--replay").err
    assert [len(shop.read(x)) for x in ("orders", "payroll", DEAD)] == [3, 0, 2]


def test_without_a_journal_only_what_can_be_deleted_is_sent(shop):
    for topic in ("orders", "refunds"):
        shop.reject(topic, Record(key=b"k"))
    shop.write(DEAD, *[dead_letter(topic, b"x") for topic in (b"orders", b"refunds", b"orders")])
    shop.set("refunds", {"cleanup.policy": "compact"})
    shop.deny(ResourceKind.GROUP, "quorate-replay.")
    assert [shop.replay()[0], shop.replay()[0]] == [{"orders": 2, "refunds": 1}, {}]
    shop.set("refunds", {"cleanup.policy": "delete"})
    shop.deny(ResourceKind.TOPIC, DEAD, Operation.DELETE)
    result = shop.quorate("queue", "dead-letters", "orders", "--replay")
    assert result.code and "needs DELETE" in result.err and len(shop.read("refunds")) == 2


def test_a_replay_that_may_write_nowhere_names_the_permission(shop):
    shop.reject("orders", Record(value=b"first"))
    shop.deny(ResourceKind.CLUSTER, "kafka-cluster", Operation.IDEMPOTENT_WRITE, pattern=3)
    shop.deny(ResourceKind.TOPIC, "*", Operation.WRITE, pattern=3)
    result = shop.quorate("queue", "dead-letters", "orders", "--replay")
    assert result.code and "needs WRITE on topic orders" in result.err


def test_a_named_queue_that_visibly_has_no_group_gets_nothing(shop):
    shop.write(DEAD, dead_letter(b"orders", b"x"))
    assert shop.replay()[0] == {}


def test_the_journal_holds_any_number_of_scattered_dead_letters():
    random, unsent, pages = Random(1), Unsent(0, 10**6), {}
    for count_sent in (10, 20_000, 1, 3000):
        for offset in random.sample(range(10**6), count_sent):
            unsent.remove(offset, offset + 1)
        texts = unsent.take_entries()
        assert max(map(len, texts)) <= 4096
        pages |= {page_name(text): text for text in texts[:-1]}
        entries = [decode_entry(texts[-1])]
        while entries[0].previous_page:
            entries.insert(0, decode_entry(pages[entries[0].previous_page]))
        before, unsent = unsent, Unsent(0, 10**6, entries)
        assert (unsent.bounds, unsent.pages) == (before.bounds, before.pages)
    assert 5 < len(pages) < 20


@pytest.mark.parametrize(
    ("committed", "unsent", "has_intent"),
    [
        (12, [2, 10, 11], True),
        (10, [2, 10, 11], True),
        (11, [2, 10, 11], False),
        (7, [2, *range(7, 12)], False),
        (2, list(range(2, 12)), False),
        (0, list(range(12)), False),
    ],
)
def test_after_a_rewind_no_new_dead_letter_counts_as_sent(committed, unsent, has_intent):
    entries = [
        JournalEntry([2, 3, 8]),
        JournalEntry([0, 8, 10], Intent([10, 11], bytes(16), 1, 0), "page"),
    ]
    found = Unsent(0, 12, surviving(entries, committed))
    assert [offset for span in found.spans() for offset in span] == unsent
    assert (found.intent is not None, found.pages) == (has_intent, ["page"] * has_intent)


def test_a_later_replay_excludes_an_earlier_one(shop):
    earlier, later = ReplayJournal(shop.client, DEAD), ReplayJournal(shop.client, DEAD)
    shop.run(earlier.open())
    shop.run(later.open())
    with pytest.raises(Failed, match="taken over"):
        shop.run(earlier.write(TopicPartition(DEAD, 0), Unsent(0, 0)))


def test_names_alone_make_no_queue_and_two_groups_make_two(shop):
    assert shop.listed("queue") == []
    shop.add_group("audit")
    shop.reject("orders", Record(value=b"1"))
    shop.reject("orders", Record(value=b"2"), group="audit")
    assert shop.listed("queue") == [("orders:audit",), ("orders:workers",)]
    assert "name one of" in shop.quorate("queue", "list", "orders").err
    shop.set("orders", {"retention.ms": "60000"})
    result = shop.quorate("queue", "alter", "orders:audit", "--backoff", "30s")
    assert result.code == 0 and "raise its retention.ms" in result.err


def test_workers_without_dead_letters_do_not_join_another_group(shop):
    shop.reject("orders", Record(value=b"1"))
    shop.set("orders", {"share.auto.offset.reset": "earliest"}, configs.ConfigOwnerType.GROUP)
    assert shop.run(find_queue(shop.client, "orders")).group == "orders"
    assert shop.run(find_queue(shop.client, "orders:workers")).group == "workers"


def test_unsent_offsets_are_a_set():
    random = Random(1)
    for _ in range(100):
        unsent, model = Unsent(0, 40), set(range(40))
        for first in random.choices(range(36), k=15):
            end = first + random.randrange(4)
            unsent.remove(first, end)
            model -= set(range(first, end))
            assert [n for span in unsent.spans() for n in span] == sorted(model)
            assert unsent.bounds == sorted(set(unsent.bounds))
            assert unsent.first_from(first) == min(n for n in model if n >= first)


def kill_at_the_first_batch(shop, monkeypatch, has_arrived):
    async def killed(*arguments):
        if has_arrived:
            await produce(*arguments)
        raise Killed

    async def interrupt():
        with pytest.raises(Killed):
            await Replay(shop.client, QUEUE).run()

    produce = Replay._produce
    with monkeypatch.context() as patch:
        patch.setattr(Replay, "_produce", killed)
        shop.run(interrupt())


@pytest.mark.parametrize("has_arrived", [False, True])
@pytest.mark.parametrize("trimmed", [DEAD, "orders"])
def test_a_deleted_dead_letter_does_not_repeat_an_interrupted_batch(
    shop, monkeypatch, trimmed, has_arrived
):
    jobs = [Record(value=b"has no copy"), Record(value=b"has a copy")]
    for job, copies in zip(jobs, ("false", "true"), strict=True):
        shop.set("workers", {COPIES: copies}, configs.ConfigOwnerType.GROUP)
        shop.reject("orders", job)
    kill_at_the_first_batch(shop, monkeypatch, has_arrived)
    shop.run(topics.trim(shop.client, {TopicPartition(trimmed, 0): 1}))
    sent, reasons = shop.replay()
    assert (sent, len(reasons)) == ({"orders": 1}, trimmed == "orders")
    assert shop.read("orders")[2 if trimmed == DEAD else 1 :] == (jobs if has_arrived else jobs[1:])


@pytest.mark.parametrize("has_arrived", [False, True])
def test_stricter_rules_do_not_repeat_an_interrupted_batch(shop, monkeypatch, has_arrived):
    shop.reject("orders", *(jobs := [Record(key=b"k"), Record(value=b"keyless")]))
    kill_at_the_first_batch(shop, monkeypatch, has_arrived)
    shop.set("orders", {"cleanup.policy": "compact"})
    assert shop.replay()[0] == {"orders": 2 if has_arrived else 1}
    shop.set("orders", {"cleanup.policy": "delete"})
    shop.replay()
    assert shop.read("orders") == jobs * 2 and shop.read(DEAD) == []


@pytest.mark.parametrize("has_arrived", [False, True])
@pytest.mark.parametrize("denied", [Operation.ALL, Operation.WRITE, None])
def test_an_interrupted_batch_waits_for_its_destination(shop, monkeypatch, denied, has_arrived):
    refunds = [Record(value=b"1"), Record(value=b"2")]
    shop.add_group("clerks")
    shop.reject("refunds", *refunds, group="clerks")
    kill_at_the_first_batch(shop, monkeypatch, has_arrived)
    if denied:
        shop.deny(ResourceKind.TOPIC, "refunds", denied)
    else:
        shop.deny(ResourceKind.GROUP, "clerks")
    assert shop.run(Replay(shop.client, QUEUE).run()).stayed == 2
    shop.reject("orders", Record(value=b"later"))
    sent, reasons = shop.replay()
    assert sent == {"orders": 1} and len(reasons) == 2
    denials = wire.delete_acls.DeleteAclsFilter(
        resource_type_filter=1, resource_name_filter=None, pattern_type_filter=1,
        principal_filter=None, host_filter=None, operation=1, permission_type=2,
    )  # fmt: skip
    shop.run(shop.client.request(CONTROLLER, wire.delete_acls.DeleteAclsRequest(filters=[denials])))
    shop.run(shop.client.network.sleep(0.2))
    assert shop.replay() == ({"refunds": 2}, [])
    assert shop.read("refunds") == refunds * 2 and shop.read(DEAD) == []


def test_open_messages_are_counted_wherever_their_partition_is(shop):
    async def finish_all_but_the_first():
        worker = ShareConsumer(shop.client, "workers", "worker", "jobs", lambda error: None)
        left = 9
        while left:
            for message in await worker.fetch(left, 0.2):
                if message.record.offset:
                    assert await worker.acknowledge(message, ACCEPT) is None
                left -= 1
        await worker.close()

    shop.run(topics.create(shop.client, "jobs", 3, 1))
    batch = build_batch([Record()] * 3, base_timestamp=shop.client.network.wall_ms())
    for number in range(3):
        shop.run(records.produce(shop.client, TopicPartition("jobs", number), bytes(batch)))
    assert len({shop.cluster.leader("jobs", number).node for number in range(3)}) > 1
    shop.run(finish_all_but_the_first())
    assert shop.listed("open", "done") == [(3, 6)]


def test_a_replay_takes_a_new_producer_id_before_its_sequence_ends(shop):
    letters = [Record(value=b"%d" % number) for number in range(60)]
    shop.reject("orders", *letters)
    replay = Replay(shop.client, QUEUE)
    replay._producer_id = shop.run(replay._new_producer_id("orders"))
    replay._sequences[TopicPartition("orders", 0)] = 2**31 - 50 - 5
    shop.run(replay.run())
    assert shop.read("orders") == letters * 2
    producers = shop.cluster.replicas("orders", 0).popitem()[1].active_producers()
    assert sorted(each.last_sequence for each in producers) == [9, 2**31 - 6]
