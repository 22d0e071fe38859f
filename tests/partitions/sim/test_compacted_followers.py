"""Followers that need compacted entries get the leader's files, and serve the same records."""

import pytest

from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage.compaction.compact import compact
from partitions.broker.storage.compaction.job import CompactionJob
from partitions.protocol.records import Record, build_batch, iter_records, split_batches
from partitions.testing import SimCluster
from partitions.testing.broker import SimBroker
from partitions.testing.client import SimClient
from raftlog.engine import snapshot_transfer
from tests.partitions.sim.topic_kit import SECOND_US, SMALL, TOPIC, leader_of

ALL = 1 << 62


async def write(client: SimClient, first: int, count: int) -> None:
    """Records of 200 bytes with one of seven keys."""
    for number in range(first, first + count):
        record = Record(key=b"%d" % (number % 7), value=b"%0200d" % number)
        await client.produce(TOPIC, 0, bytes(build_batch([record], base_timestamp=1000)))


def started(seed: int, count: int) -> tuple[SimCluster, SimClient]:
    """A cluster with `count` records in the topic."""
    cluster = SimCluster(seed)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic(TOPIC, 1, 3, SMALL))
    cluster.run(write(client, 0, count))
    return cluster, client


def replica_of(cluster: SimCluster, broker: SimBroker) -> PartitionReplica:
    """The broker's replica of the topic."""
    return cluster.replicas(TOPIC, 0)[broker.node]


def begin(replica: PartitionReplica) -> CompactionJob:
    """A compaction of all that can be compacted."""
    found = replica.compactable(ALL)
    assert found.sources
    generation = replica.log.compacted.begin(1)
    return CompactionJob(
        replica.log.path, found.sources, found.dirty_from, (), generation, 1, ALL, 2000, ALL, 1e9
    )


def compact_on(cluster: SimCluster, broker: SimBroker) -> None:
    """Compact one replica."""
    replica = replica_of(cluster, broker)
    job = begin(replica)
    assert replica.adopt(job, compact(broker.disk, job, lambda seconds: None).segments)


def records(replica: PartitionReplica) -> list[Record]:
    """All that the replica would serve."""
    found, offset = list[Record](), replica.log_start_offset
    while offset < replica.high_watermark:
        for header, batch in split_batches(replica.read(offset, 1, at_least_one=True)):
            found += iter_records(batch)
            offset = header.next_offset
    return found


def caught_up(cluster: SimCluster) -> None:
    """Run until all replicas have the whole log."""

    def equal() -> bool:
        replicas = cluster.replicas(TOPIC, 0).values()
        return len({replica.high_watermark for replica in replicas}) == 1 and len(replicas) == 3

    assert cluster.reactor.run_until(equal, limit_us=cluster.reactor.now_us() + 60 * SECOND_US)


@pytest.mark.parametrize("interrupted", [False, True])
def test_a_follower_that_was_away_gets_compacted_files(
    interrupted: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot_transfer, "SNAPSHOT_CHUNK_BYTES", 500)
    cluster, client = started(1, 20)
    leader = leader_of(cluster)
    away = next(broker for broker in cluster.running() if broker is not leader)
    away.kill()
    cluster.run(write(client, 20, 60))
    cluster.reactor.run_until(cluster.reactor.now_us() + 5 * SECOND_US)
    compact_on(cluster, leader)
    away.start()
    if interrupted:
        source = replica_of(cluster, leader)
        cluster.reactor.run_until(lambda: source.log.compacted.stream is not None)
        away.crash()
        cluster.run(write(client, 80, 30))
        cluster.reactor.run_until(cluster.reactor.now_us() + 5 * SECOND_US)
        compact_on(cluster, leader)
        away.start()
    caught_up(cluster)
    source, target = replica_of(cluster, leader), replica_of(cluster, away)
    assert target.log.snapshot() == source.log.snapshot()
    assert target.log.compacted.segments
    assert records(target) == records(source)
    before = records(target)
    assert len(before) < 40
    leader.kill()
    away.crash()
    away.start()
    cluster.run(write(client, 200, 1))
    assert records(replica_of(cluster, away))[: len(before)] == before


def test_entries_that_a_follower_still_needs_are_spared_for_a_while() -> None:
    cluster, client = started(2, 8)
    leader = leader_of(cluster)
    behind = next(broker for broker in cluster.running() if broker is not leader)
    replica = replica_of(cluster, leader)
    behind.broker.engine.refuse_entries(True)
    has = replica_of(cluster, behind).log.end
    cluster.run(write(client, 8, 4))
    replica.log.roll()
    assert replica.compactable(ALL).sources[-1].end <= has
    cluster.run(write(client, 12, 60))
    assert replica.compactable(ALL).sources[-1].end > has, "the log must not grow for ever"
    compact_on(cluster, leader)
    behind.broker.engine.refuse_entries(False)
    caught_up(cluster)
    assert records(replica_of(cluster, behind)) == records(replica)
