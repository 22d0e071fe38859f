"""The replicas of a compacted topic."""

from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage.compaction.compact import compact
from partitions.broker.storage.compaction.job import CompactionJob
from partitions.protocol.records import Record, build_batch, iter_records, split_batches
from partitions.testing import SimCluster
from partitions.testing.broker import SimBroker
from partitions.testing.client import SimClient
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


def run(cluster: SimCluster, seconds: float) -> None:
    cluster.reactor.run_until(cluster.reactor.now_us() + int(seconds * SECOND_US))


def one_away(seed: int = 1):
    cluster, client = started(seed, 5)
    leader = leader_of(cluster)
    away = next(broker for broker in cluster.running() if broker is not leader)
    away.kill()
    cluster.run(write(client, 5, 30))
    return cluster, client, leader, away
