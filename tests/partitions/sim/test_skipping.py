"""Groups that start at the end miss no later record, while partitions are added, weeks pass and
coordinators fail."""

from contextlib import suppress
from random import Random

import pytest

from jepsen.mutants import MUTANTS
from partitions.clients.kafka import ClientError, TopicPartition, offsets, topics
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.protocol.records import iter_records, split_batches
from partitions.testing import SimCluster
from raftlog.testing import reactor
from tests.kits.sim.clusters import batch_of
from tests.kits.soak import first

DAY_MS = 86_400_000
SETTINGS = {"offsets.topic.num.partitions": "1", "offsets.retention.check.interval.ms": "500"}


class Story:
    def __init__(self, seed, monkeypatch):
        self.random, self.monkeypatch = Random(seed), monkeypatch
        self.cluster = SimCluster(seed, settings=SETTINGS)
        self.cluster.start()
        self.client = self.cluster.client()
        self.client.fetch_wait_ms = 1
        self.size, self.sent = 1, 0
        self.owed, self.got = {}, {}

    async def again(self, attempt):
        while True:
            with suppress(ClientError):
                return await attempt()
            await self.cluster.sleep(100_000)

    async def produce(self):
        for partition in range(self.size):
            self.sent += 1
            value = b"%d" % self.sent
            await self.again(lambda p=partition, v=value: self.client.produce("t", p, batch_of(v)))
            for owed in self.owed.values():
                owed.add(value)

    async def grow(self):
        self.size += self.random.randint(1, 2)
        while len((await self.again(lambda: self.client.metadata(["t"]))).topics[0].partitions) < (
            self.size
        ):
            with suppress(ClientError):
                await topics.grow(self.client, "t", self.size)
            await self.cluster.sleep(100_000)
        await self.produce()

    async def idle(self):
        days = self.random.randint(1, 20)
        self.monkeypatch.setattr(reactor, "EPOCH_MS", reactor.EPOCH_MS + days * DAY_MS)
        await self.cluster.sleep(1_000_000)

    async def fail_over(self):
        """The topic grows while the groups have no coordinator, or a new one."""
        leader = self.cluster.leader(CONSUMER_OFFSETS, 0)
        if leader is not None:
            leader.crash()
            await self.random.choice([self.grow, self.produce])()
            leader.start()
            await self.cluster.all_alive()

    async def consume(self, group=None):
        group = group or self.random.choice("abc")
        await self.again(lambda: self.job(group))
        self.owed.setdefault(group, set())

    async def job(self, group):
        """Like a consumer with auto.offset.reset=latest. Only its first run commits in partitions
        that gave it nothing."""
        partitions = [TopicPartition("t", number) for number in range(self.size)]
        stored, reached = await offsets.committed(self.client, group, partitions), {}
        for each in partitions:
            end = await self.client.list_offsets(*each)
            at = stored[each].offset if stored[each].offset >= 0 else end
            if at < end or group not in self.owed:
                reached[each] = end
            while at < end:
                for _, batch in split_batches((await self.client.fetch(*each, at))[0]):
                    for record in iter_records(batch):
                        self.got.setdefault(group, set()).add(bytes(record.value))
                        at = record.offset + 1
        if reached:
            await offsets.commit(self.client, group, reached)

    async def missed(self):
        await self.client.create_topic("t", 1, 3, {"retention.ms": "-1"})
        await self.produce()
        await self.consume("a")
        steps = [self.produce, self.grow, self.idle, self.fail_over, self.consume] * 2
        for step in self.random.sample(steps, len(steps)):
            await step()
        await self.produce()
        for group in self.owed:
            await self.consume(group)
        assert self.owed["a"]
        assert b"1" not in self.got.get("a", ()), "it began at the end"
        return {value for g, owed in self.owed.items() for value in owed - self.got.get(g, set())}


def missed(seed, monkeypatch):
    story = Story(seed, monkeypatch)
    return story.cluster.run(story.missed())


@pytest.mark.parametrize("seed", first(2, range(1, 21)))
def test_every_group_that_has_committed_gets_every_later_record(seed, monkeypatch):
    assert missed(seed, monkeypatch) == set()


@pytest.mark.parametrize("mutant", ["start-added-partitions-at-their-end", "expire-idle-offsets"])
def test_mutants_skip_records(mutant, monkeypatch):
    MUTANTS[mutant].patch(monkeypatch)
    assert any(missed(seed, monkeypatch) for seed in range(1, 11))
