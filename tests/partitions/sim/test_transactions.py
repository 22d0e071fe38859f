"""Requests that arrive after their transaction. They do not affect the next one.

With version 1, all transactions of a producer have the same epoch, so their coordinator tells a
late request by its connection. With version 2 (KIP-890), the epoch shows it.
"""

from collections import Counter
from collections.abc import Coroutine
from typing import Any

import pytest

from partitions.broker.api.transactions import end_txn
from partitions.broker.coordinators.transactions.markers import MarkerWriter
from partitions.clients.kafka import ClientError
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import TRANSACTION_STATE
from partitions.testing import SimCluster, SimConsumer
from partitions.testing.reading import visible
from partitions.testing.transactions import SimCommitter
from raftlog.engine.transfer_backoff import TransferBackoff
from raftlog.testing.network import PERFECT
from tests.partitions.sim.transactions import ONE_PARTITION, TOPIC, batch

LATE_US = 3_000_000
"""Longer than clients wait for a response."""
NOT_LEADER = ErrorCode.NOT_LEADER_OR_FOLLOWER


class World:
    """A producer of transactions, whose requests can be late."""

    def __init__(self, version: int) -> None:
        self.cluster = SimCluster(1, settings=ONE_PARTITION)
        self.cluster.start()
        self.producer = self.cluster.transactional_producer("x", version)
        self._sequences = Counter[tuple[int, int]]()

    async def begin(self) -> None:
        await self.cluster.client().create_topic(TOPIC, 2, 3)
        await self.producer.start()

    async def write(self, partition: int, value: bytes) -> None:
        await self.producer.add([(TOPIC, partition)])
        key = self.producer.identity.epoch, partition
        data = batch(self.producer, value, self._sequences[key])
        await self.producer.produce(TOPIC, partition, data)
        self._sequences[key] += 1

    async def late(self, request: Coroutine[Any, Any, None], topic: str) -> int:
        """Send a request to the leader of partition 0 of a topic. Its first attempt takes LATE_US.
        Returns the time at which that arrives."""
        cluster, client = self.cluster, self.producer.address
        leader = cluster.leader(topic, 0)
        assert leader is not None
        network = cluster.world.network
        network.degrade(client, leader.node, delay_min_us=LATE_US, delay_max_us=LATE_US)
        sent = cluster.spawn(request)
        await cluster.sleep(PERFECT.delay_max_us)
        network.degrade(client, leader.node, delay_min_us=0, delay_max_us=PERFECT.delay_max_us)
        arrives_us = cluster.reactor.now_us() + LATE_US
        await sent
        return arrives_us

    async def until_after(self, when_us: int) -> None:
        assert self.cluster.reactor.now_us() < when_us, "the request was not late enough"
        await self.cluster.sleep(when_us + 100_000 - self.cluster.reactor.now_us())

    async def committed(self) -> set[bytes | None]:
        """What consumers see at the end."""
        await self.cluster.sleep(LATE_US)
        reader = self.cluster.client()
        reader.read_committed = True
        consumer = SimConsumer(reader, TOPIC, 2)
        await consumer.read_to_end()
        return {value for values in consumer.values.values() for value in values} - {None}


@pytest.mark.parametrize("version", [1, 2])
def test_only_committed_transactions_are_read(version: int) -> None:
    world = World(version)

    async def story() -> set[bytes | None]:
        await world.begin()
        for value, commits in ((b"1", True), (b"2", False), (b"3", True)):
            await world.write(0, value)
            await world.producer.end(commits=commits)
        return await world.committed()

    assert world.cluster.run(story()) == {b"1", b"3"}


@pytest.mark.parametrize("version", [1, 2])
def test_a_late_commit_does_not_commit_what_the_client_aborts(version: int) -> None:
    world = World(version)

    async def story() -> set[bytes | None]:
        await world.begin()
        await world.write(0, b"1")
        late_us = await world.late(world.producer.end(commits=True), TRANSACTION_STATE)
        await world.write(0, b"2")
        await world.until_after(late_us)
        await world.producer.end(commits=False)
        return await world.committed()

    assert world.cluster.run(story()) == {b"1"}


@pytest.mark.parametrize("version", [1, 2])
def test_a_late_abort_does_not_tear_the_next_transaction(version: int) -> None:
    world = World(version)

    async def story() -> set[bytes | None]:
        await world.begin()
        await world.write(0, b"1")
        late_us = await world.late(world.producer.end(commits=False), TRANSACTION_STATE)
        await world.write(0, b"2")
        await world.until_after(late_us)
        await world.write(1, b"3")
        await world.producer.end(commits=True)
        return await world.committed()

    assert world.cluster.run(story()) == {b"2", b"3"}


@pytest.mark.parametrize("version", [1, 2])
def test_a_late_write_is_not_added_to_the_next_transaction(version: int) -> None:
    """A partition asks the coordinator first, and drops the request of a client that has left."""
    world = World(version)

    async def give_up() -> None:
        patience_us, world.producer.patience_us = world.producer.patience_us, 1
        with pytest.raises(ClientError, check=lambda error: error.retriable):
            await world.write(0, b"1")
        world.producer.patience_us = patience_us

    async def story() -> set[bytes | None]:
        await world.begin()
        await world.write(0, b"0")
        await world.producer.end(commits=True)
        await world.producer.add([(TOPIC, 0)])
        late_us = await world.late(give_up(), TOPIC)
        await world.producer.end(commits=False)
        await world.producer.add([(TOPIC, 0)])
        await world.until_after(late_us)
        await world.write(0, b"2")
        await world.producer.end(commits=True)
        return await world.committed()

    assert world.cluster.run(story()) == {b"0", b"2"}


@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize("outage", ["long", "short", "short, and the coordinator moves"])
def test_a_commit_waits_some_seconds_for_its_markers(version, outage, monkeypatch):
    world = World(version)
    cluster = world.cluster

    async def story():
        await world.begin()
        await world.write(0, b"paid")
        with monkeypatch.context() as patch:
            patch.setattr(MarkerWriter, "write", lambda *given: given[-1](NOT_LEADER))
            ending = cluster.spawn(world.producer.end(commits=True))
            await cluster.sleep(500_000)
            if "moves" in outage:
                await cluster.leader(TRANSACTION_STATE, 0).stop()
            await cluster.sleep(500_000)
            assert not ending.done
            if outage == "long":
                await cluster.sleep(end_txn.TIMEOUT_US)
                assert ending.done
        await ending
        assert outage == "long" or len(await visible(cluster.client(), TOPIC)) == 1

    if outage == "long":
        world.producer.timeout_s = 30
    cluster.run(story())


@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize("coordinator_moves", [False, True])
def test_repeated_commit_succeeds_when_the_first_would(version, coordinator_moves, monkeypatch):
    world = World(version)
    cluster = world.cluster

    async def story():
        await world.begin()
        await world.write(0, b"paid")
        assert world.producer.timeout_s * 1_000_000 < end_txn.TIMEOUT_US
        with monkeypatch.context() as patch:
            patch.setattr(MarkerWriter, "write", lambda *given: given[-1](NOT_LEADER))
            due_us = cluster.reactor.now_us() + end_txn.TIMEOUT_US
            ending = cluster.spawn(world.producer.end(commits=True))
            await cluster.sleep(1_500_000)
            if coordinator_moves:
                await cluster.leader(TRANSACTION_STATE, 0).stop()
            await ending
            assert due_us <= cluster.reactor.now_us() < due_us + 1_000_000
        await world.write(0, b"next")
        await world.producer.end(commits=True)
        return await world.committed()

    assert cluster.run(story()) == {b"paid", b"next"}


def test_a_marker_that_gets_no_answer_goes_to_the_next_leader(monkeypatch):
    world = World(2)
    cluster = world.cluster

    async def story():
        await world.begin()
        await world.write(0, b"paid")
        replica = cluster.replicas(TOPIC, 0)[cluster.leader(TOPIC, 0).node]
        with monkeypatch.context() as patch:
            patch.setattr(MarkerWriter, "write", lambda *given: None)
            ending = cluster.spawn(world.producer.end(commits=True))
            await cluster.sleep(100_000)
        group = replica.group_handle
        successor = next(each for each in group.node.configuration.voters if each != group.node.me)
        TransferBackoff(cluster.reactor).start(group, successor)
        await ending
        assert len(await visible(cluster.client(), TOPIC)) == 1

    world.producer.timeout_s = 30
    cluster.run(story())


def test_offsets_are_added_in_a_cluster_that_has_had_no_group() -> None:
    """With version 1, the producer looks for the group's coordinator only after that."""
    world = World(1)

    async def story() -> None:
        await world.begin()
        await world.producer.commit_offsets(SimCommitter("g"), {(TOPIC, 0): 1})
        await world.producer.end(commits=True)

    world.cluster.run(story())
