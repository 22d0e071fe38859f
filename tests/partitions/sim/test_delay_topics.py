"""Delay topics on simulated brokers: never early, and exactly once."""

from collections.abc import Iterator
from random import Random

import pytest

from partitions.broker.api.data.deliveries import DelayedDeliveries
from partitions.broker.api.data.transactional_batches import TransactionalBatches
from partitions.broker.delays.delivery import STEP_RECORDS_MAX, PartitionDelivery
from partitions.broker.delays.replicas import DelayPartitions
from partitions.broker.security import AllowAll, Operation, topic_resource
from partitions.broker.storage.states import producers
from partitions.broker.storage.states.deliveries import delay_producer_id
from partitions.clients.kafka import NO_RETRY, ClientError, delays
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Codec, Record
from partitions.protocol.schemas.records import SchemaValue, schema
from partitions.testing.logs import quiet_logs
from tests.kits.clients.registry import mirror
from tests.partitions.sim.delay_topics import DELAY_TOPIC, SECOND_US, Scene, after

pytestmark = pytest.mark.sim


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    with quiet_logs():
        yield


def test_records_arrive_in_the_order_of_their_times_unless_cancelled() -> None:
    scene = Scene(delay_topic={"delay.default.ms": "3000"})
    scene.send(after("4s", b"d"), after("1s", b"a"), Record(value=b"c"), after("2s", b"gone"))
    scene.alter("r", {"delay.default.ms": "0"})
    assert scene.cancel(3, 9) == [3]
    state = scene.state()
    assert (state.target, state.waiting, state.overdue) == ("t", 3, 0)
    assert [each.value for each in state.records] == [b"a", b"c", b"d"]
    assert state.next_due_time == state.records[0].due_time
    assert scene.values() == []
    scene.wait(5)
    arrived = scene.records()
    assert [(each.key, each.value) for each in arrived] == [
        (b"k", b"a"),
        (None, b"c"),
        (b"k", b"d"),
    ]
    assert list(arrived[0].headers) == [("deliver-after", b"1s")]
    assert all(a.timestamp >= b.due_time for a, b in zip(arrived, state.records, strict=True))
    assert scene.cancel(0, 3) == [3]
    assert (scene.state().waiting, scene.state().next_due_time) == (0, -1)


def test_unreadable_times_and_reserved_producer_ids_are_refused() -> None:
    scene = Scene(delay_topic={"delay.max.ms": "60000"})
    for delay, words in [("soon", "soon"), ("2m", "delay.max.ms")]:
        with pytest.raises(ClientError, match=f"record 1 of the batch.*{words}"):
            scene.send(after("1s", b"a"), after(delay, b"b"), codec=Codec.ZSTD)
    forged = delay_producer_id(scene.leading("r").topic_id)
    scene.client.retry = NO_RETRY
    with pytest.raises(ClientError, match="reserved"):
        scene.send(Record(), topic="t", producer_id=forged, producer_epoch=9, base_sequence=0)


def test_only_committed_transactions_arrive() -> None:
    scene = Scene()
    producer = scene.cluster.transactional_producer("p")
    scene.run(producer.start())
    for value in (b"aborted", b"committed"):
        scene.run(producer.add([("r", 0)]))
        fields = {"producer_id": producer.identity[0], "producer_epoch": producer.identity[1]}
        batch = scene.batch(Record(value=value), transactional=True, base_sequence=0, **fields)
        scene.run(producer.produce("r", 0, batch))
        scene.wait(1)
        assert scene.values() == []
        scene.run(producer.end(commits=value == b"committed"))
    scene.wait(1)
    assert scene.values() == [b"committed"]


def test_a_transaction_times_out_though_a_clock_that_was_ahead_has_begun_it() -> None:
    scene = Scene()
    producer = scene.cluster.transactional_producer("p", timeout_ms=2000)
    scene.run(producer.start())
    processes = [broker.process for broker in scene.cluster.brokers.values()]
    for process in processes:
        process.wall_skew_ms = 3_600_000
    scene.run(producer.add([("r", 0)]))
    fields = {"producer_id": producer.identity[0], "producer_epoch": producer.identity[1]}
    batch = scene.batch(Record(value=b"a"), transactional=True, base_sequence=0, **fields)
    scene.run(producer.produce("r", 0, batch))
    for process in processes:
        process.wall_skew_ms = 0
    scene.send(after("0s", b"b"))
    scene.wait(4)
    assert scene.values() == [b"b"]


def test_a_record_behind_an_open_transaction_is_counted_listed_and_cancelled() -> None:
    scene = Scene()
    producer = scene.cluster.transactional_producer("p")
    scene.run(producer.start())
    scene.run(producer.add([("r", 0)]))
    fields = {"producer_id": producer.identity[0], "producer_epoch": producer.identity[1]}
    batch = scene.batch(Record(value=b"a"), transactional=True, base_sequence=0, **fields)
    scene.run(producer.produce("r", 0, batch))
    scene.send(after("0s", b"gone"), after("1s", b"b"))
    state = scene.state()
    assert "offsets 0 to 2 are not delivered" in state.problem
    assert (state.waiting, state.overdue, [each.offset for each in state.records]) == (2, 1, [1, 2])
    assert (scene.cancel(0, 1), scene.state().waiting) == ([1], 1)
    scene.run(producer.end(commits=True))
    scene.wait(2)
    assert (scene.values(), scene.state().waiting) == ([b"a", b"b"], 0)


def test_a_leader_takes_no_records_before_it_has_opened_the_delay_topic(monkeypatch) -> None:
    """After a restart it may lead before its metadata is up to date, and could not stamp them."""
    monkeypatch.setattr(DelayPartitions, "open", lambda self, replica: None)
    scene = Scene()
    replica = scene.leading("r")
    with pytest.raises(ClientError):
        scene.send(after("1s", b"a"))
    assert replica.log.last().offset == 0


def test_a_batch_does_not_escape_the_targets_rules_by_waiting_for_its_coordinator(
    monkeypatch,
) -> None:
    """The leader opens the delay topic while a transactional batch without a key would wait."""
    unopened, open_, add = [], DelayPartitions.open, TransactionalBatches.add

    def open_and_add(*args) -> None:
        while unopened:
            open_(*unopened.pop())
        add(*args)

    monkeypatch.setattr(DelayPartitions, "open", lambda *args: unopened.append(args))
    monkeypatch.setattr(TransactionalBatches, "add", open_and_add)
    scene = Scene(target={"cleanup.policy": "compact"})
    producer = scene.cluster.transactional_producer("p")
    scene.run(producer.start())
    scene.run(producer.add([("r", 0)]))
    producer.patience_us = SECOND_US
    fields = {"producer_id": producer.identity[0], "producer_epoch": producer.identity[1]}
    batch = scene.batch(after("1s", b"a", None), transactional=True, base_sequence=0, **fields)
    with pytest.raises(ClientError, match="has not opened yet"):
        scene.run(producer.produce("r", 0, batch))
    assert scene.leading("r").log.last().offset == 0


def test_refused_records_are_named_and_hold_up_no_other() -> None:
    rules = {"cleanup.policy": "compact", "confluent.value.schema.validation": "true"}
    scene = Scene()
    scene.run(scene.client.create_topic("_schemas", 1, 3, {"cleanup.policy": "compact"}))
    scene.run(mirror(scene.cluster, schema("t-value", 1, SchemaValue(id=1, schema='"bytes"'))))
    good, unknown = b"\0\0\0\0\1", b"\0\0\0\0\2"
    values = [good + Random(1).randbytes(2000), b"plain", unknown, good + bytes(5000), good]
    scene.send(after("1s", good, None), *[after("1s", each) for each in values])
    scene.alter("t", rules | {"max.message.bytes": "1000"})
    scene.wait(3)
    assert scene.values() == values[3:]
    scene.cluster.leader("r", 0).crash()
    state = scene.state()
    assert (state.waiting, state.refused_count) == (0, 4)
    words = ["has no key", "max.message.bytes", "does not begin", "schema 2"]
    assert [each.offset for each in state.refused] == [0, 1, 2, 3]
    assert all(word in each.reason for word, each in zip(words, state.refused, strict=True))


def test_records_outlast_retention_and_a_target_that_was_deleted() -> None:
    scene = Scene(delay_topic={"retention.ms": "1000"})
    scene.send(after("0s", b"first"))
    scene.wait(1)
    scene.run(scene.client.delete_topic("t"))
    scene.run(scene.client.create_topic("t", 1, 3))
    scene.send(after("1s", b"second"))
    scene.wait(10)
    state = scene.state()
    assert (state.overdue, scene.values(), scene.leading("r").log_start_offset) == (1, [], 1)
    assert "was deleted" in state.problem
    assert any(state.problem in w.text for w in scene.cluster.leader("r", 0).broker.warnings())
    scene.alter("r", DELAY_TOPIC)
    scene.until(lambda: scene.leading("r").log_start_offset == 2)
    scene.restart()
    scene.send(after("0s", b"third"))
    scene.wait(2)
    assert scene.values() == [b"second", b"third"]


def test_only_an_empty_topic_becomes_a_delay_topic_also_as_the_target_of_one() -> None:
    scene = Scene()
    scene.run(scene.client.create_topic("last", 1, 3))
    scene.send(Record(value=b"old"), topic="t")
    with pytest.raises(ClientError, match="only an empty topic"):
        scene.alter("t", {"delay.target.topic": "last"})
    scene.run(scene.client.delete_records("t", 0))
    scene.alter("t", {"delay.target.topic": "last"})
    scene.send(after("2s", b"twice delayed"))
    scene.wait(3)
    assert scene.values("last") == []
    scene.wait(2)
    assert scene.values("last") == [b"twice delayed"]


def through_a_crash(monkeypatch, moment: str, topic: str, seed: int = 1) -> list[bytes]:
    """A leader crashes just after the delay topic's leader has reached a method, or a little
    later."""
    scene = Scene(seed)
    owner = DelayedDeliveries if moment in ("send", "_serve") else PartitionDelivery
    reached, original = [], getattr(owner, moment)

    def noting(*args):
        if moment != "send" or args[3]:  # The first call only asks for the last sequence number.
            reached.append(moment)
        if moment == "_sent" and len(reached) == 1 and topic == "r":
            return None  # the answer comes too late for this leader
        return original(*args)

    monkeypatch.setattr(owner, moment, noting)
    scene.send(after("1s", b"a"), after("1s", b"cancelled"), after("1s", b"b"), after("3s", b"c"))
    assert scene.cancel(1) == [1]
    scene.until(lambda: bool(reached))
    scene.wait((seed - 1) / 2000)
    scene.cluster.leader(topic, 0).crash()
    scene.wait(4)
    scene.cluster.start()
    scene.wait(2)
    return scene.values()


@pytest.mark.parametrize("topic", ["r", "t"])
@pytest.mark.parametrize("moment", ["_plan", "send", "_sent"])
def test_a_crash_at_any_step_delivers_once(monkeypatch, moment: str, topic: str) -> None:
    assert through_a_crash(monkeypatch, moment, topic) == [b"a", b"b", b"c"]


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(2, 10))
@pytest.mark.parametrize("topic", ["r", "t"])
@pytest.mark.parametrize("moment", ["_plan", "send"])
def test_a_crash_between_steps_delivers_once(monkeypatch, moment, topic, seed) -> None:
    assert through_a_crash(monkeypatch, moment, topic, seed) == [b"a", b"b", b"c"]


def test_mutant_a_target_that_ignores_sequences_gets_records_twice(monkeypatch) -> None:
    monkeypatch.setattr(producers.ProducerTable, "delivered", lambda table, producer: 0)
    assert through_a_crash(monkeypatch, "_sent", "r") == [b"a", b"b", b"a", b"b", b"c"]


@pytest.mark.parametrize("policy", ["delete", "compact,delete"])
def test_a_late_call_adds_nothing_after_expiry_retention_and_restarts(monkeypatch, policy) -> None:
    calls, send = [], DelayedDeliveries.send
    monkeypatch.setattr(
        DelayedDeliveries, "send", lambda *args: calls.append(args[1:-1]) or send(*args)
    )
    target = {"retention.ms": "4000", "segment.ms": "1000", "cleanup.policy": policy}
    scene = Scene(target=target, settings={"producer.id.expiration.ms": "1000"})
    behind = next(b for b in scene.cluster.running() if b is not scene.cluster.leader("t", 0))
    behind.crash()
    scene.send(after("0s", b"once"))
    scene.wait(2)
    identity = scene.run(scene.client.init_producer_id())
    fields = {"producer_id": identity[0], "producer_epoch": identity[1], "base_sequence": 0}
    scene.send(Record(key=b"k"), topic="t", **fields)
    scene.until(lambda: scene.leading("t").log.snapshot().position.offset == 2)
    scene.until(lambda: not scene.leading("t").knows_producer(identity[0]))
    scene.wait(5)
    behind.start()
    scene.wait(3)
    scene.restart()
    scene.wait(5)
    _, delay_topic_id, (number,), _ = calls[-1]
    tables = [each.log.producers for each in scene.cluster.replicas("t", 0).values()]
    assert [each.delivered(delay_producer_id(delay_topic_id)) for each in tables] == [number] * 3
    answers: list[int] = []
    send(behind.broker.services.deliveries, *calls[-1], answers.append)
    scene.until(lambda: bool(answers))
    assert (answers, scene.leading("t").end_offset) == ([number], 2)


def test_a_topic_that_is_not_a_delay_topic_says_so() -> None:
    scene = Scene()
    with pytest.raises(ClientError) as caught:
        scene.run(delays.describe(scene.client, "t", 0))
    assert caught.value.code is ErrorCode.INVALID_TOPIC_EXCEPTION


def test_a_burst_arrives_once_past_a_deposed_leader_and_a_wiped_one() -> None:
    scene = Scene()
    values = [b"%d" % number for number in range(2 * STEP_RECORDS_MAX + 1)]
    scene.send(*[after("1s", each) for each in values], after("30s", b"last"))
    scene.until(lambda: any(each.end_offset for each in scene.cluster.replicas("t", 0).values()))
    deposed = scene.cluster.leader("r", 0)
    scene.cluster.cut_off(deposed.node)
    scene.wait(5)
    scene.cluster.heal()
    scene.wait(2)
    deposed.crash()
    deposed.lose_disk()
    deposed.format(scene.cluster.running())
    deposed.start()
    scene.wait(8)
    others = [node for node in scene.cluster.brokers if node != deposed.node]
    for topic in "rt":
        scene.run(scene.client.reassign(topic, 0, [deposed.node, *others]))
    scene.wait(2)
    for topic in "rt":
        scene.run(scene.client.reassign(topic, 0, [deposed.node]))
    scene.until(lambda: all(scene.cluster.leader(topic, 0) is deposed for topic in "rt"))
    assert scene.state().waiting == 1
    assert scene.leading("t").log.producers.delivered(
        delay_producer_id(scene.leading("r").topic_id)
    )
    scene.wait(15)
    assert scene.values() == [*values, b"last"]


def test_health_says_why_a_target_takes_no_records() -> None:
    scene = Scene(target={"min.insync.replicas": "3"})
    scene.cluster.brokers[3].crash()
    scene.wait(3)
    scene.send(after("0s", b"a"), after("0s", b"gone"))
    scene.wait(12)
    (warning,) = scene.cluster.leader("r", 0).broker.warnings()
    assert warning.text.startswith("the records of r wait, because its target t takes no records")
    assert (scene.state().overdue, scene.cancel(1)) == (2, [1])
    scene.cluster.start()
    scene.wait(5)
    assert (scene.values(), scene.state().problem) == ([b"a"], None)


def test_a_topic_takes_no_records_between_the_check_and_the_change() -> None:
    scene = Scene()
    answers: list[object] = []
    scene.cluster.leader("t", 0).broker.services.for_admin.new_delay_topics.check(
        "t", True, answers.append
    )
    scene.client.retry, usual = NO_RETRY, scene.client.retry
    with pytest.raises(ClientError, match="becoming a delay topic"):
        scene.send(Record(), topic="t")
    scene.client.retry = usual
    assert (answers, scene.send(Record(), topic="t")) == ([None], 0)


@pytest.mark.parametrize(("operation", "topic"), [(Operation.READ, "x"), (Operation.WRITE, "t")])
def test_naming_a_target_needs_permissions_on_both_topics(monkeypatch, operation, topic) -> None:
    scene = Scene()
    denied = (operation, topic_resource(topic))
    monkeypatch.setattr(AllowAll, "authorize", lambda self, who, *asked: asked != denied)
    with pytest.raises(ClientError) as creating:
        scene.run(scene.client.create_topic("x", 1, 3, DELAY_TOPIC))
    scene.run(scene.client.create_topic("x", 1, 3))
    with pytest.raises(ClientError) as altering:
        scene.alter("x", {"delay.target.topic": " t "})
    assert {creating.value.code, altering.value.code} == {ErrorCode.TOPIC_AUTHORIZATION_FAILED}


def test_an_ordinary_topic_with_a_former_delay_topics_name_stays_one_at_a_start() -> None:
    scene = Scene()
    manager = scene.cluster.brokers[1].broker.manager
    outdated = scene.leading("r").config
    scene.run(scene.client.delete_topic("r"))
    scene.run(scene.client.create_topic("r", 1, 3))
    scene.wait(1)
    scene.cluster.brokers[1].crash()
    with pytest.MonkeyPatch.context() as patch:  # as if its snapshot still had the delay topic
        patch.setattr(type(manager.configs), "of_topic", lambda *args: outdated)
        scene.cluster.brokers[1].start()
    scene.wait(5)
    assert scene.cluster.replicas("r", 0)[1].delay_partition is None


def test_deliveries_go_on_in_the_next_producer_epoch_when_their_sequence_ends() -> None:
    scene = Scene()
    scene.send(after("0s", b"young"))
    scene.until(lambda: scene.cluster.leader("t", 0) and scene.cluster.leader("r", 0))
    scene.wait(1)
    target = scene.cluster.replicas("t", 0)[scene.cluster.leader("t", 0).node]
    ((producer_id, _),) = target.log.producers.states()
    last = scene.batch(
        Record(value=b"old"), producer_id=producer_id, producer_epoch=0, base_sequence=2**31 - 2
    )
    target.append_delivered([memoryview(bytearray(last))], lambda outcome: None)
    for value in (b"a", b"b", b"c"):
        scene.cluster.leader("r", 0).kill()
        scene.cluster.start()
        scene.send(after("0s", value))
        scene.wait(3)
    assert [each.value for each in scene.records()] == [b"young", b"old", b"a", b"b", b"c"]
    target = scene.cluster.replicas("t", 0)[scene.cluster.leader("t", 0).node]
    assert target.log.producers.state(producer_id).epoch == 1
