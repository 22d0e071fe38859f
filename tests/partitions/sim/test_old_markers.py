"""Transactions keep their outcomes on a replica that was away while their markers were dropped."""

import pytest

from partitions.clients.kafka import TopicPartition, offsets
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.protocol.records import split_batches
from partitions.testing import SimCluster
from partitions.testing.transactions import SimCommitter
from tests.kits.soak import guards
from tests.partitions.sim.topic_kit import SECOND_US

ABORTED, COMMITTED, BUSY = [TopicPartition("input", number) for number in range(3)]
GROUP = SimCommitter("application")


@pytest.mark.parametrize("seed", guards(1, range(1, 9)))
def test_a_replica_that_left_during_transactions_becomes_the_coordinator(seed):
    cluster = SimCluster(seed, settings={"offsets.topic.num.partitions": "1"})
    cluster.start()
    client = cluster.client()
    aborting, committing = map(cluster.transactional_producer, "ab")

    def replica_of(broker):
        return cluster.replicas(CONSUMER_OFFSETS, 0)[broker.node]

    async def until(condition):
        while not condition():
            await cluster.sleep(SECOND_US // 10)

    async def scenario():
        await client.create_topic("input", 3, 3)
        for producer, partition in ((aborting, ABORTED), (committing, COMMITTED)):
            await producer.start()
            await producer.commit_offsets(GROUP, {partition: 7})
        leader = cluster.leader(CONSUMER_OFFSETS, 0)
        away, third = [each for each in cluster.running() if each is not leader]
        written = replica_of(leader).high_watermark
        await until(lambda: replica_of(away).high_watermark >= written)
        await away.stop()
        await cluster.sleep(3 * SECOND_US)

        await aborting.end(commits=False)
        await committing.end(commits=True)
        for offset in range(60):
            await aborting.commit_offsets(GROUP, {BUSY: offset})
            await aborting.end(commits=True)
        await until(lambda: replica_of(leader).compacted_end_offset > 80)
        compacted = split_batches(replica_of(leader).read(0, 1 << 20, at_least_one=True))
        markers = [header.base_offset for header, _ in compacted if header.control]
        assert len([offset for offset in markers if offset < 70]) == 1

        # The third broker misses a commit, so that only the returning one can be elected.
        away.start()
        await until(lambda: away.node in cluster.replicas(CONSUMER_OFFSETS, 0))
        await until(lambda: replica_of(away).compacted_end_offset)
        await third.stop()
        await cluster.sleep(3 * SECOND_US)
        await offsets.commit(cluster.client(), GROUP.group, {BUSY: 60})
        leader.kill()
        third.start()
        await until(lambda: cluster.leader(CONSUMER_OFFSETS, 0) is away)
        assert replica_of(away).last_stable_offset == replica_of(away).high_watermark
        return await offsets.committed(client, GROUP.group, stable=True)

    found = cluster.run(scenario())
    assert {partition: each.offset for partition, each in found.items()} == {COMMITTED: 7, BUSY: 60}
