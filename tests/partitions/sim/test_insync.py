"""`min.insync.replicas` of all three, and one that is connected but takes no records."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from partitions.broker.replicas.interface import AppendOutcome
from partitions.broker.replicas.isr import IsrTracker
from partitions.broker.replicas.min_insync import LAG_TIME_US, InsyncGate
from partitions.broker.replicas.replica import PartitionReplica
from partitions.clients.kafka import ClientError
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import parse_header
from partitions.testing import SimBroker, SimClient, SimCluster
from raftlog.engine.transfer_backoff import TransferBackoff
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import ReplicaId, Role
from tests.kits.sim.clusters import batch_of
from tests.partitions.sim.full_disks import MIB, SECOND_US, leave, make_space, started

TOPIC = "strict"


async def one_starved(cluster: SimCluster, client: SimClient) -> SimBroker:
    """A follower of the new topic, which drops the records that it gets and says nothing."""
    await client.create_topic(TOPIC, 1, 3, {"min.insync.replicas": "3"})
    await client.produce(TOPIC, 0, batch_of(b"before"))
    starved = next(b for b in cluster.running() if b is not cluster.leader(TOPIC, 0))
    starved.broker.engine.has_space = lambda *_: False
    await cluster.sleep(2 * SECOND_US)
    return starved


def offer(cluster: SimCluster, on_done: Callable[[AppendOutcome], None]) -> None:
    """Give the leader one record with acks=all. Raises KafkaError if it is not appended."""
    replica = cluster.replicas(TOPIC, 0)[cluster.leader(TOPIC, 0).node]
    batch = memoryview(bytearray(batch_of(b"x")))
    assert replica.append(batch, parse_header(batch), acks=-1, on_done=on_done) is None


@pytest.mark.parametrize("is_mutant", [False, True])
def test_a_retry_after_the_lag_time_adds_no_copy(is_mutant, monkeypatch) -> None:
    if is_mutant:
        monkeypatch.setattr(IsrTracker, "members", lambda _, g: g.node.configuration.voters)
    cluster, client = started(7)
    errors: list[ErrorCode] = []

    def retry(outcome: AppendOutcome) -> None:
        errors.append(outcome.error)
        try:
            offer(cluster, lambda outcome: None)
        except KafkaError as error:
            errors.append(error.code)

    async def story() -> None:
        await one_starved(cluster, client)
        offer(cluster, retry)
        await cluster.sleep(LAG_TIME_US + 3 * SECOND_US)

    cluster.run(story())
    refusals = [] if is_mutant else [ErrorCode.NOT_ENOUGH_REPLICAS]
    assert errors == [ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND, *refusals]


def test_beside_a_full_disk_nothing_is_appended_until_it_has_space() -> None:
    cluster, client = started(7)

    async def story() -> None:
        await client.create_topic(TOPIC, 1, 3, {"min.insync.replicas": "3"})
        await client.produce(TOPIC, 0, batch_of(b"before"))
        leave(cluster.leader(TOPIC, 0), MIB)
        await cluster.sleep(2 * SECOND_US)
        with pytest.raises(KafkaError, check=lambda e: e.code is ErrorCode.NOT_ENOUGH_REPLICAS):
            offer(cluster, pytest.fail)
        make_space(cluster)
        assert await client.produce(TOPIC, 0, batch_of(b"after")) == 1

    cluster.run(story())


def test_a_batch_sent_again_waits_for_as_many_replicas() -> None:
    cluster, client = started(7)

    async def story() -> None:
        starved = await one_starved(cluster, client)
        me = await client.init_producer_id()
        facts = {"producer_id": me.producer_id, "producer_epoch": me.epoch}
        batch = batch_of(b"x", base_sequence=0, **facts)
        with pytest.raises(ClientError, check=lambda error: error.retriable):
            await client.produce(TOPIC, 0, batch)
        starved.broker.engine.has_space = None
        assert await client.produce(TOPIC, 0, batch) == 1
        assert cluster.replicas(TOPIC, 0)[starved.node].end_offset == 2

    cluster.run(story())


def test_a_minimum_above_the_replication_factor_means_all_replicas() -> None:
    cluster, client = started(7)

    async def story() -> None:
        await client.create_topic(TOPIC, 1, 1, {"min.insync.replicas": "2"})
        assert await client.produce(TOPIC, 0, batch_of(b"alone")) == 0
        await client.reassign(TOPIC, 0, [each.node for each in cluster.running()])
        await cluster.sleep(10 * SECOND_US)
        replicas = cluster.replicas(TOPIC, 0).values()
        assert [each.config.min_insync_replicas for each in replicas] == [2, 2, 2]

    cluster.run(story())


MOVES = {
    "a follower": ([1, 2, 3], [1, 2, 4]),
    "the leader": ([1, 2, 3], [4, 2, 3]),
    "all": ([1, 2], [3, 4]),
    "more": ([1, 2], [1, 3, 4]),
    "fewer": ([1, 2, 3], [1, 4]),
}


def refusals_during_a_move(before, after):
    """One partition has moved already, so the topic's partitions may differ in their replicas."""
    cluster = SimCluster(1, 4, whole_trace=False)
    cluster.start()
    client, errors = cluster.client(), []

    def has_settled() -> bool:
        topics = [each.broker.metadata.image.topic(TOPIC) for each in cluster.running()]
        return not any(partition.former for topic in topics for partition in topic.partitions)

    async def story() -> None:
        await cluster.all_alive()
        await client.create_topic(TOPIC, 2, len(before), {"min.insync.replicas": "3"})
        await client.reassign(TOPIC, 0, before)
        await client.reassign(TOPIC, 1, after)
        await cluster.sleep(5 * SECOND_US)
        assert has_settled()
        moving = cluster.spawn(client.reassign(TOPIC, 0, after))
        for _ in range(1000):
            try:
                if cluster.leader(TOPIC, 0) is not None:
                    offer(cluster, lambda outcome: errors.append(outcome.error))
            except KafkaError as error:
                errors.append(error.code)
            await cluster.sleep(1000)
        await moving
        assert has_settled() and errors.count(ErrorCode.NONE) > 500

    cluster.run(story())
    return set(errors) - {ErrorCode.NONE, ErrorCode.NOT_LEADER_OR_FOLLOWER}


@pytest.mark.parametrize("move", MOVES)
def test_a_move_between_healthy_brokers_lacks_no_replicas(move) -> None:
    assert not refusals_during_a_move(*MOVES[move])


def test_a_leader_that_has_stepped_down_in_this_pass_says_so(monkeypatch) -> None:
    cluster, client = started(7)
    cluster.run(client.create_topic(TOPIC, 1, 3, {"min.insync.replicas": "3"}))
    cluster.run(client.produce(TOPIC, 0, batch_of(b"before")))
    replica = cluster.replicas(TOPIC, 0)[cluster.leader(TOPIC, 0).node]
    group, resign, errors = replica.group_handle, PartitionReplica._resign, []

    def write_first(self):
        if self is replica and self.is_leader:
            batch = memoryview(bytearray(batch_of(b"x")))
            try:
                self.append(batch, parse_header(batch), acks=-1, on_done=pytest.fail)
            except KafkaError as error:
                errors.append(error.code)
        resign(self)

    monkeypatch.setattr(PartitionReplica, "_resign", write_first)
    TransferBackoff(cluster.reactor).start(group, next(iter(group.node.progress)))
    cluster.run(client.produce(TOPIC, 0, batch_of(b"after")))
    assert errors == [ErrorCode.NOT_LEADER_OR_FOLLOWER]


def test_waiting_for_a_replica_that_does_not_come_costs_little() -> None:
    """Clients try again and again, and each time somebody waits."""
    cluster, client = started(7)

    async def events() -> int:
        before = cluster.reactor.events
        await cluster.sleep(5 * SECOND_US)
        return cluster.reactor.events - before

    async def story() -> None:
        await one_starved(cluster, client)
        at_rest = await events()
        with pytest.raises(ClientError, check=lambda error: error.retriable):
            await client.produce(TOPIC, 0, batch_of(b"x"))
        assert await events() < 2 * at_rest

    cluster.run(story())


def test_a_deleted_topic_answers_who_waits_for_replicas() -> None:
    cluster, client = started(7)
    answers: list[AppendOutcome] = []

    async def story() -> None:
        await one_starved(cluster, client)
        offer(cluster, answers.append)
        await cluster.sleep(SECOND_US)
        assert not answers
        await client.delete_topic(TOPIC)
        await cluster.sleep(SECOND_US)
        assert [answer.error for answer in answers] == [ErrorCode.NOT_LEADER_OR_FOLLOWER]

    cluster.run(story())


def test_waiting_ends() -> None:
    reactor, answers = VirtualReactor(1), list[ErrorCode]()
    me, other = ReplicaId(1, bytes(16)), ReplicaId(2, bytes(16))
    behind = SimpleNamespace(match=4)
    voters = SimpleNamespace(voters=(me, other))
    node = SimpleNamespace(
        role=Role.LEADER, me=me, configuration=voters, progress={other: behind}, stable=5
    )
    heard: list[Callable[[], None]] = []
    group: Any = SimpleNamespace(id=1, node=node, closed=False, when_heard=heard.append)
    overdue: list[int] = []
    isr = SimpleNamespace(expel_lacking=lambda group, index: overdue.append(index))
    gate = InsyncGate(reactor.process("broker"), lambda replica, group: True, isr)
    gate.wait(group, 5, 2, answers.append)
    for now_us in (LAG_TIME_US - 1, LAG_TIME_US):
        assert not answers
        reactor.run_until(now_us)
        heard.pop()()
    assert (answers, overdue) == ([ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND], [5])
