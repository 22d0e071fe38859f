"""What retention deletes of a queue whose messages are older than a week."""

from contextlib import suppress
from functools import partial

import pytest

from jepsen.mutants import MUTANTS
from metadata.cluster.feature_levels import LEVEL_FEATURE, RECORDED_QUEUES
from metadata.cluster.quorum import controller
from metadata.cluster.settings.consistency import DEAD_LETTERS
from partitions.broker.coordinators.groups.coordinators import GroupCoordinators
from partitions.broker.coordinators.groups.share import dead_letters
from partitions.broker.coordinators.groups.share.state_coordinators import ShareStates
from partitions.broker.coordinators.groups.share.state_records import ShareKey
from partitions.clients.kafka import ClientError, TopicPartition, configs, offsets, queues, topics
from partitions.clients.kafka.groups import descriptions, resets
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.groups.share_consumer import ACCEPT, REJECT, ShareConsumer
from partitions.clients.tools.admin import retention
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.health_causes import HealthCause
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from raftlog.testing import reactor

DAY_MS = 86_400_000
SETTINGS = {
    "log.retention.check.interval.ms": "500",
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
}


class Queue:
    """Ten messages in the topic `jobs`, which is recorded for a group of the same name."""

    def __init__(self, monkeypatch, group="jobs", topic=None, brokers=None, is_old=False):
        self.monkeypatch, self.group = monkeypatch, group
        if is_old:
            monkeypatch.setattr(controller, "LEVEL_MAX", RECORDED_QUEUES - 1)
        self.cluster = cluster = SimCluster(1, settings=SETTINGS | (brokers or {}))
        cluster.start()
        self.client = cluster.client()
        self.fill("jobs", topic)
        self.set_dead_letters("dlq.x")
        if group == "jobs":
            cluster.run(queues.record(self.client, group, ["jobs"]))

    def fill(self, name, settings=None):
        cluster = self.cluster
        cluster.run(self.client.create_topic(name, 1, 3, settings or {}))
        batch = build_batch([Record(value=b"x")], base_timestamp=cluster.reactor.wall_ms())
        for _ in range(10):
            cluster.run(self.client.produce(name, 0, bytes(batch)))

    def insist(self, attempt):
        async def again():
            while True:
                with suppress(ClientError):
                    return await attempt()
                await self.cluster.sleep(100_000)

        return self.cluster.run(again())

    def set_dead_letters(self, topic):
        own = {self.group: {DEAD_LETTERS: topic}}
        self.insist(partial(configs.alter, self.client, configs.ConfigOwnerType.GROUP, own))

    def finish(self, count):
        starts = {TopicPartition("jobs", 0): count}
        codes = self.insist(
            lambda: resets.set_offsets(self.client, self.group, GroupProtocol.SHARE, starts)
        )
        assert not any(codes.values())

    def delete_group(self):
        return self.cluster.run(descriptions.delete(self.client, [self.group]))[self.group]

    def delete_offsets(self):
        codes = self.cluster.run(resets.forget_topics(self.client, self.group, ["jobs"]))
        assert codes == {"jobs": 0}

    def create_topic_again(self):
        self.cluster.run(topics.delete(self.client, "jobs"))
        self.fill("jobs")

    def upgrade(self):
        self.cluster.run(self.client.update_features(LEVEL_FEATURE, RECORDED_QUEUES))

    def recorded(self):
        found = self.cluster.run(queues.recorded(self.client, [self.group]))
        return list(found[self.group]) if found else None

    def start_after(self, days, name="jobs"):
        self.cluster.run(self.client.network.sleep(0.1))
        self.monkeypatch.setattr(reactor, "EPOCH_MS", reactor.EPOCH_MS + days * DAY_MS)

        async def later():
            await self.cluster.sleep(2_000_000)
            return await self.client.list_offsets(name, 0, offsets.EARLIEST)

        return self.cluster.run(later())


def plant(mutant, monkeypatch):
    if mutant:
        MUTANTS[mutant].patch(monkeypatch)


def silence_coordinators(monkeypatch):
    def loading(self, group_id):
        raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "loading")

    def unavailable(self, key, done):
        done(ErrorCode.COORDINATOR_NOT_AVAILABLE, None)

    monkeypatch.setattr(GroupCoordinators, "find", loading)
    monkeypatch.setattr(ShareStates, "look", unavailable)


@pytest.mark.parametrize("is_old", [False, True])
@pytest.mark.parametrize("group", ["jobs", "another name"])
def test_unfinished_messages_stay_until_the_group_is_deleted(group, is_old, monkeypatch):
    queue = Queue(monkeypatch, group, is_old=is_old)
    queue.finish(4)
    assert queue.start_after(6) == 0, "other groups may read what is done"
    assert queue.start_after(2) == 4
    queue.finish(7)
    assert queue.start_after(0) == 7
    assert queue.delete_group() is None
    assert queue.start_after(0) == 10


@pytest.mark.parametrize(("unfinished", "start"), [({2}, 10), ({2, 4}, 4), ({2, 7}, 7)], ids=str)
def test_a_deleted_message_holds_back_no_finished_ones(unfinished, start, monkeypatch):
    """No worker comes after the trim, so the group's stored start offset stays at 2."""
    queue = Queue(monkeypatch)

    async def work():
        consumer = ShareConsumer(queue.client, "jobs", "member", "jobs", lambda error: None)
        messages = []
        while len(messages) < 10:
            messages += await consumer.fetch(10, 1)
        for message in messages:
            if message.record.offset not in unfinished:
                assert await consumer.acknowledge(message, ACCEPT) is None
        await consumer.close()

    queue.cluster.run(work())
    queue.cluster.run(queue.client.delete_records("jobs", 0, 4))
    assert queue.start_after(8) == start


@pytest.mark.parametrize(("mutant", "start"), [(None, 0), ("expire-unfinished-messages", 10)])
def test_a_queue_that_never_had_a_worker_keeps_all(mutant, start, monkeypatch):
    plant(mutant, monkeypatch)
    assert Queue(monkeypatch).start_after(8) == start


@pytest.mark.parametrize("is_topic_first", [False, True])
def test_settings_alone_make_a_queue_of_one_topic_of_their_name(is_topic_first, monkeypatch):
    queue = Queue(monkeypatch, "mails")
    if is_topic_first:
        queue.set_dead_letters("")
    queue.fill("mails")
    queue.set_dead_letters("dlq.x")
    assert queue.start_after(8, "mails") == 0
    queue.cluster.run(topics.delete(queue.client, "mails"))
    queue.fill("mails")
    assert queue.start_after(8, "mails") == 10


def test_a_group_that_reads_another_topic_gives_up_that_of_its_name(monkeypatch):
    queue = Queue(monkeypatch, "mails")
    queue.fill("mails")
    queue.finish(4)
    assert queue.start_after(8, "mails") == 10
    assert queue.recorded() == ["jobs"]


def test_a_queue_without_a_dead_letter_topic_keeps_nothing(monkeypatch):
    queue = Queue(monkeypatch)
    queue.set_dead_letters("")
    assert (queue.start_after(8), queue.recorded()) == (10, None)


@pytest.mark.parametrize(("mutant", "start"), [(None, 0), ("overlook-the-topics-of-queues", 10)])
@pytest.mark.parametrize("joins_first", [False, True])
def test_a_member_and_a_dead_letter_topic_make_a_queue(joins_first, mutant, start, monkeypatch):
    plant(mutant, monkeypatch)
    queue = Queue(monkeypatch, "workers")

    async def join():
        consumer = ShareConsumer(queue.client, "workers", "member", "jobs", lambda error: None)
        while not await consumer.fetch(1, 1):
            pass
        await consumer.close()

    if joins_first:
        queue.set_dead_letters("")
    queue.cluster.run(join())
    queue.set_dead_letters("dlq.x")
    assert queue.start_after(8) == start


@pytest.mark.parametrize(
    ("end", "has_worked"),
    [
        (Queue.delete_group, False),
        (Queue.delete_offsets, False),
        (Queue.delete_offsets, True),
        (Queue.create_topic_again, False),
        (Queue.create_topic_again, True),
    ],
)
def test_what_ends_a_queue(end, has_worked, monkeypatch):
    queue = Queue(monkeypatch)
    if has_worked:
        queue.finish(4)
    assert end(queue) is None
    assert queue.start_after(8) == 10
    assert queue.recorded() == []


def test_and_would_not_without_the_report(monkeypatch):
    plant("keep-deleted-queues", monkeypatch)
    queue = Queue(monkeypatch)
    queue.delete_group()
    assert queue.start_after(8) == 0


def test_a_consumer_group_that_was_in_the_workers_way_ends_nothing(monkeypatch):
    queue = Queue(monkeypatch)
    queue.insist(partial(offsets.commit, queue.client, "jobs", {TopicPartition("jobs", 0): 10}))
    assert queue.delete_group() is None
    assert queue.start_after(8) == 0


@pytest.mark.parametrize(
    "how",
    [
        {"topic": {"retention.ms": str(7 * DAY_MS)}},
        {"topic": {"retention.ms": str(DAY_MS), "retention.inherited.ms": str(2 * DAY_MS)}},
        {"topic": {"retention.bytes": "0"}},
        {"brokers": {"log.retention.bytes": "0"}},
        {"brokers": {"unsafe.kafka.defaults": "true"}},
        {"group": "of another topic"},
    ],
    ids=str,
)
def test_explicit_settings_hold_and_other_topics_are_not_kept(how, monkeypatch):
    assert Queue(monkeypatch, **how).start_after(8) == 10


@pytest.mark.parametrize(
    ("mutant", "start"), [(None, 4), ("let-default-retention-expire-messages", 10)]
)
@pytest.mark.parametrize("where", ["file", "cluster"])
def test_the_brokers_retention_deletes_only_finished_messages(where, mutant, start, monkeypatch):
    plant(mutant, monkeypatch)
    queue = Queue(monkeypatch, brokers={"log.retention.hours": "24"} if where == "file" else {})
    if where == "cluster":
        values = {"": {"log.retention.ms": str(DAY_MS)}}
        queue.cluster.run(configs.alter(queue.client, configs.ConfigOwnerType.BROKER, values))
    queue.finish(4)
    assert queue.start_after(2) == start


@pytest.mark.parametrize(("mutant", "start"), [(None, 0), ("take-silence-for-no-queue", 10)])
def test_a_silent_coordinator_holds_back_only_its_queues(mutant, start, monkeypatch):
    plant(mutant, monkeypatch)
    queue = Queue(monkeypatch)
    queue.finish(4)
    queue.fill("clicks")
    silence_coordinators(monkeypatch)
    assert queue.start_after(8) == start
    assert queue.start_after(0, "clicks") == 10


def test_a_silent_share_coordinator_is_asked_once_and_holds_back_only_its_states(monkeypatch):
    queue = Queue(monkeypatch, brokers={"share.coordinator.state.topic.num.partitions": "2"})
    cluster, names = queue.cluster, [f"jobs-{number}" for number in range(9)]
    for name in names:
        queue.fill(name)
    starts = {TopicPartition(name, 0): 4 for name in names}
    queue.insist(lambda: resets.set_offsets(queue.client, "jobs", GroupProtocol.SHARE, starts))
    look, asked = ShareStates.look, []

    def half_silent(self, key, done):
        if self.partition_of(key):
            look(self, key, done)
        else:
            asked.append((id(self), cluster.reactor.now_us()))
            done(ErrorCode.COORDINATOR_NOT_AVAILABLE, None)

    monkeypatch.setattr(ShareStates, "look", half_silent)
    queue.start_after(8)
    broker = cluster.running()[0].broker
    for name in names:
        key = ShareKey("jobs", broker.metadata.image.topic_ids[name], 0)
        is_answered = broker.services.share_leader.states.partition_of(key)
        start = cluster.run(queue.client.list_offsets(name, 0, offsets.EARLIEST))
        assert start == (4 if is_answered else 0)
    assert 0 < len(asked) == len(set(asked))


@pytest.mark.parametrize(
    ("group", "finished", "is_deleted", "start"),
    [("jobs", None, False, 0), ("other", 4, False, 4), ("jobs", 4, True, 10)],
)
def test_an_upgrade_records_what_was_kept(group, finished, is_deleted, start, monkeypatch):
    queue = Queue(monkeypatch, group, is_old=True)
    if finished:
        queue.finish(finished)
    if is_deleted:
        queue.delete_group()
    assert queue.start_after(8) == start
    assert queue.recorded() is None
    queue.upgrade()
    assert queue.start_after(0) == start
    assert queue.recorded() == ([] if is_deleted else ["jobs"])
    queue.create_topic_again()
    assert queue.start_after(8) == 10


def test_an_upgrade_waits_for_a_silent_coordinator(monkeypatch):
    queue = Queue(monkeypatch, "other", is_old=True)
    queue.finish(4)
    with monkeypatch.context() as patch:
        silence_coordinators(patch)
        queue.upgrade()
        assert (queue.start_after(8), queue.recorded()) == (0, None)
    queue.start_after(0)
    assert (queue.start_after(0), queue.recorded()) == (4, ["jobs"])


def described(queue):
    """Return the retention of `jobs`, and health's warnings about it."""
    (topic,) = queue.cluster.run(queue.client.metadata(["jobs"])).topics
    partition, leader = TopicPartition("jobs", 0), topic.partitions[0].leader_id
    state = queue.cluster.run(retention.states(queue.client, {partition: leader}))[partition]
    warnings = queue.cluster.brokers[leader].broker.warnings()
    return state, [each.text for each in warnings if each.cause is HealthCause.RETENTION_HELD]


def test_a_hold_is_shown_at_once_and_named_when_it_is_far_beyond_the_retention(monkeypatch):
    queue = Queue(monkeypatch, brokers={"log.retention.hours": "24"})
    queue.finish(4)
    limits = {"ms": DAY_MS, "ms_source": "file", "bytes": -1, "bytes_source": "default"}
    assert described(queue) == (limits | {"hold": None}, [])
    monkeypatch.setattr(reactor, "EPOCH_MS", reactor.EPOCH_MS + DAY_MS // 2)
    queue.start_after(1)
    state, warnings = described(queue)
    explanation = state["hold"].pop("explanation")
    assert state["hold"] == {
        "reason": "queue",
        "group": "jobs",
        "first_offset": 4,
        "end_offset": 10,
    }
    assert "`quorate group reset-offsets jobs --topic jobs" in explanation and not warnings
    queue.start_after(1)
    assert described(queue)[1] == [f"retention is held back in jobs-0: {explanation}"]
    queue.delete_offsets()
    assert queue.start_after(0) == 10
    assert described(queue) == (limits | {"hold": None}, [])


def test_a_hold_is_named_at_once_if_its_dead_letters_are_stuck(monkeypatch):
    queue = Queue(monkeypatch)

    async def reject_one():
        consumer = ShareConsumer(queue.client, "jobs", "member", "jobs", lambda error: None)
        while not (messages := await consumer.fetch(1, 1)):
            pass
        await consumer.acknowledge(messages[0], REJECT)
        await queue.cluster.sleep(dead_letters.PATIENCE_US)

    queue.cluster.run(reject_one())
    assert queue.start_after(8) == 0
    state, (warning,) = described(queue)
    assert state["hold"]["reason"] == "dead_letters_stuck" and "quorate topic alter" in warning


def test_a_silent_coordinator_is_the_reason_of_its_hold(monkeypatch):
    queue = Queue(monkeypatch)
    queue.finish(4)
    silence_coordinators(monkeypatch)
    queue.start_after(15)
    state, (warning,) = described(queue)
    assert state["hold"]["reason"] == "no_coordinator" and "quorate config unset" in warning
