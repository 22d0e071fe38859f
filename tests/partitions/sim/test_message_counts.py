"""What a batch and a transaction cost in messages between brokers."""

from collections import Counter
from collections.abc import Coroutine
from typing import Any

import pytest

from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from raftlog.codec import decode
from raftlog.engine import Engine
from raftlog.engine.network import frames
from raftlog.testing.network import PERFECT
from raftlog.types import METADATA_GROUP, ReplicaId
from tests.partitions.sim.transactions import batch

TOPIC, PARTITIONS = "words", 3
RESTS_US = 1_000_000
WORD = bytes(build_batch([Record(value=b"word")], base_timestamp=1))


class Counted:
    """A cluster whose messages are counted."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self._seen = Counter[str]()
        receive = Engine.receive

        def counted(engine: Engine, sender: ReplicaId, frame: memoryview) -> None:
            if frames.kind(frame) == frames.RAFT:
                group, message = decode(frame)
                if group != METADATA_GROUP:
                    self._seen[type(message).__name__] += 1
            elif b"transaction" in bytes(frame):
                self._seen["call"] += 1
            receive(engine, sender, frame)

        patch.setattr(Engine, "receive", counted)
        self.cluster = SimCluster(1)
        self.cluster.world.network.set_quality(PERFECT)
        self.client = self.cluster.client()
        self.cluster.start()
        self.cost(self.client.create_topic(TOPIC, PARTITIONS, 3))

    def cost(self, work: Coroutine[Any, Any, object]) -> dict[str, int]:
        """The messages of partitions and of transactions, until all groups sleep again."""

        async def and_rest() -> None:
            await work
            await self.cluster.sleep(RESTS_US)

        self._seen.clear()
        self.cluster.run(and_rest())
        return dict(self._seen)

    def high_watermarks(self) -> list[int]:
        return [each.high_watermark for each in self.cluster.replicas(TOPIC, 0).values()]


def test_a_batch_takes_four_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    counted = Counted(monkeypatch)
    appends = {"AppendRequest": 2, "AppendReply": 2}
    counted.cost(counted.client.produce(TOPIC, 0, WORD))
    assert counted.cost(counted.client.produce(TOPIC, 0, WORD)) == appends
    assert counted.high_watermarks() == [2, 2, 2]


def test_a_transaction_over_three_partitions(monkeypatch: pytest.MonkeyPatch) -> None:
    """Three records of the coordinator, three batches and three markers; two other leaders ask
    whether they may write, and are asked for their markers."""
    counted = Counted(monkeypatch)
    producer = counted.cluster.transactional_producer("x", 1)
    counted.cost(producer.start())

    async def transaction(sequence: int) -> None:
        await producer.add([(TOPIC, partition) for partition in range(PARTITIONS)])
        for partition in range(PARTITIONS):
            await producer.produce(TOPIC, partition, batch(producer, b"word", sequence))
        await producer.end(commits=True)

    counted.cost(transaction(0))  # a leader's first commit may still send its own heartbeats
    assert counted.cost(transaction(1)) == {"AppendRequest": 18, "AppendReply": 18, "call": 4}
