"""What retention deletes of a queue whose messages are older than a week."""

from contextlib import suppress

import pytest

from jepsen.mutants import MUTANTS
from partitions.broker.coordinators.groups.coordinators import GroupCoordinators
from partitions.clients.kafka import (
    ClientError,
    CoordinatorDestination,
    TopicPartition,
    configs,
    offsets,
)
from partitions.clients.kafka.groups import resets
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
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
    """Ten messages in the topic `jobs`."""

    def __init__(self, monkeypatch, group="jobs", topic=None, brokers=None, dead_letters="dlq.x"):
        self.monkeypatch, self.group = monkeypatch, group
        self.cluster = cluster = SimCluster(1, settings=SETTINGS | (brokers or {}))
        cluster.start()
        self.client = client = cluster.client()
        cluster.run(client.create_topic("jobs", 1, 3, topic or {}))
        own = {group: {"errors.deadletterqueue.topic.name": dead_letters}}
        self.insist(lambda: configs.alter(client, configs.ConfigOwnerType.GROUP, own))
        batch = build_batch([Record(value=b"x")], base_timestamp=cluster.reactor.wall_ms())
        for _ in range(10):
            cluster.run(client.produce("jobs", 0, bytes(batch)))

    def insist(self, attempt):
        async def again():
            while True:
                with suppress(ClientError):
                    return await attempt()
                await self.cluster.sleep(100_000)

        return self.cluster.run(again())

    def finish(self, count):
        starts = {TopicPartition("jobs", 0): count}
        codes = self.insist(
            lambda: resets.set_offsets(self.client, self.group, GroupProtocol.SHARE, starts)
        )
        assert not any(codes.values())

    def delete_group(self):
        request = wire.delete_groups.DeleteGroupsRequest(groups_names=[self.group])
        self.insist(lambda: self.client.request(CoordinatorDestination(self.group), request))

    def start_after(self, days):
        self.monkeypatch.setattr(reactor, "EPOCH_MS", reactor.EPOCH_MS + days * DAY_MS)

        async def later():
            await self.cluster.sleep(2_000_000)
            return await self.client.list_offsets("jobs", 0, offsets.EARLIEST)

        return self.cluster.run(later())


@pytest.mark.parametrize("group", ["jobs", "another name"])
def test_unfinished_messages_stay_until_the_group_is_deleted(group, monkeypatch):
    queue = Queue(monkeypatch, group)
    queue.finish(4)
    assert queue.start_after(6) == 0, "other groups may read what is done"
    assert queue.start_after(2) == 4
    queue.finish(7)
    assert queue.start_after(0) == 7
    queue.delete_group()
    assert queue.start_after(0) == 10


def test_a_queue_that_never_had_a_worker_keeps_all(monkeypatch):
    assert Queue(monkeypatch).start_after(8) == 0


def test_and_would_not_without_the_rule(monkeypatch):
    MUTANTS["expire-unfinished-messages"].patch(monkeypatch)
    assert Queue(monkeypatch).start_after(8) == 10


@pytest.mark.parametrize(
    "how",
    [
        {"topic": {"retention.ms": str(7 * DAY_MS)}},
        {"topic": {"retention.bytes": "0"}},
        {"brokers": {"log.retention.hours": "168"}},
        {"brokers": {"unsafe.kafka.defaults": "true"}},
        {"dead_letters": ""},
        {"group": "of another topic"},
    ],
    ids=str,
)
def test_explicit_settings_hold_and_other_topics_are_not_kept(how, monkeypatch):
    assert Queue(monkeypatch, **how).start_after(8) == 10


@pytest.mark.parametrize(("mutant", "start"), [(None, 0), ("take-silence-for-no-queue", 10)])
def test_retention_waits_for_a_coordinator(mutant, start, monkeypatch):
    def loading(self, group_id):
        raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "loading")

    if mutant:
        MUTANTS[mutant].patch(monkeypatch)
    queue = Queue(monkeypatch)
    queue.finish(4)
    monkeypatch.setattr(GroupCoordinators, "find", loading)
    assert queue.start_after(8) == start
