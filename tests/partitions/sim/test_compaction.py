"""Compacted topics in a cluster: every broker compacts its replicas, and nobody misses a value."""

from partitions.broker.replicas.compaction import CompactedPartition
from partitions.broker.replicas.replica import PartitionReplica
from partitions.protocol.records import iter_records, split_batches
from partitions.testing import SimCluster
from partitions.testing.broker import SimBroker
from partitions.testing.client import SimClient
from tests.partitions.sim.keyed_records import TOPIC, write
from tests.partitions.sim.settings_kit import TOPIC as TOPIC_RESOURCE
from tests.partitions.sim.settings_kit import succeed
from tests.partitions.sim.topic_kit import flip

SECOND_US = 1_000_000
COMPACTED = {"cleanup.policy": "compact", "segment.bytes": "2000"}


def started(seed: int, **configs: str) -> tuple[SimCluster, SimClient]:
    """A cluster with a compacted topic."""
    cluster = SimCluster(seed)
    cluster.start()
    client = cluster.client()
    named = {name.replace("_", "."): value for name, value in configs.items()}
    cluster.run(client.create_topic(TOPIC, 1, 3, {**COMPACTED, **named}))
    return cluster, client


async def read(client: SimClient) -> list[int]:
    """The numbers of all records that a new consumer gets."""
    found, offset, end = [], 0, await client.list_offsets(TOPIC, 0)
    while offset < end:
        fetched = await client.fetch(TOPIC, 0, offset)
        for header, batch in split_batches(fetched.records):
            found += [int((record.value or b"")[:6]) for record in iter_records(batch)]
            offset = header.next_offset
    return found


def latest_of(replica: PartitionReplica) -> set[int]:
    """The latest number of each key on one replica."""
    latest, offset = {}, 0
    while offset < replica.high_watermark:
        for header, batch in split_batches(replica.read(offset, 1 << 20, at_least_one=True)):
            latest.update({record.key: record.value for record in iter_records(batch)})
            offset = header.next_offset
    return {int((value or b"")[:6]) for value in latest.values()}


def state_of(broker: SimBroker) -> CompactedPartition:
    """The compaction of the topic's only partition on one broker."""
    (state,) = broker.broker.upkeep.compactions.partitions.values()
    return state


def pass_time(cluster: SimCluster, seconds: int = 20) -> None:
    """Long enough for every broker to check, and to compact."""
    cluster.reactor.run_until(cluster.reactor.now_us() + seconds * SECOND_US)


def test_a_broker_that_was_away_gets_the_latest_values() -> None:
    cluster, client = started(1)
    away = cluster.brokers[3]
    cluster.run(write(client, 0, 20))
    away.kill()
    cluster.run(write(client, 20, 100))
    pass_time(cluster)
    assert all(state_of(broker).ended_ms for broker in cluster.running())
    away.start()
    pass_time(cluster)
    cluster.run(write(client, 120, 30))
    pass_time(cluster)
    numbers = cluster.run(read(client))
    assert numbers == sorted(numbers)
    assert set(range(145, 150)) <= set(numbers)
    assert len(numbers) < 40
    copies = [latest_of(replica) for replica in cluster.replicas(TOPIC, 0).values()]
    assert copies == 3 * [set(range(145, 150))]


def test_a_compaction_can_be_requested() -> None:
    """All of the active segment, too, on every broker, and only once."""
    cluster, client = started(2, min_cleanable_dirty_ratio="1", segment_bytes="1000000")
    cluster.run(write(client, 0))
    pass_time(cluster)
    assert not any(state_of(broker).ended_ms for broker in cluster.running())
    process = cluster.brokers[1].process
    assert process is not None
    now_ms = str(process.wall_ms())
    succeed(cluster, TOPIC_RESOURCE, TOPIC, ("set", "compaction.requested.ms", now_ms))
    pass_time(cluster, 60)
    for broker in cluster.running():
        assert state_of(broker).completed_ms == int(now_ms)
        assert broker.broker.upkeep.compactions.statistics.runs == 1
    assert cluster.run(read(client)) == list(range(55, 60))


def test_a_clock_that_was_ahead_hides_no_later_request() -> None:
    cluster, client = started(2, min_cleanable_dirty_ratio="1", segment_bytes="1000000")
    for first, error_ms in (0, 86_400_000), (30, 0):
        cluster.run(write(client, first, 30))
        for broker in cluster.running():
            broker.set_clock(error_ms)
        now_ms = cluster.reactor.wall_ms() + error_ms
        succeed(cluster, TOPIC_RESOURCE, TOPIC, ("set", "compaction.requested.ms", str(now_ms)))
        pass_time(cluster, 3)
        assert [state_of(broker).completed_ms for broker in cluster.running()] == 3 * [now_ms]
        assert cluster.run(read(client)) == list(range(first + 25, first + 30))
        for broker in cluster.running():
            broker.set_clock(0)


def test_a_request_whose_first_job_ended_early_is_finished_after_a_restart(monkeypatch) -> None:
    monkeypatch.setattr("partitions.broker.storage.compaction.bounds.SEGMENTS_PER_JOB", 1)
    cluster, client = started(2, min_cleanable_dirty_ratio="1")
    cluster.run(write(client, 0, 30))
    pass_time(cluster)
    broker = cluster.brokers[1]
    now_ms = broker.process.wall_ms()
    succeed(cluster, TOPIC_RESOURCE, TOPIC, ("set", "compaction.requested.ms", str(now_ms)))
    while not state_of(broker).ended_ms:
        pass_time(cluster, 1)
    assert state_of(broker).completed_ms < now_ms
    cluster.run(broker.stop())
    broker.start()
    pass_time(cluster, 120)
    state = state_of(broker)
    assert state.completed_ms == now_ms
    assert state.replica.log.compacted.end == 30

    # Later records have old timestamps, too. Yet the next start does not repeat the request.
    cluster.run(write(client, 30, 10))
    cluster.run(broker.stop())
    broker.start()
    pass_time(cluster, 120)
    assert state_of(broker).replica.log.compacted.end == 30


def test_a_corrupt_segment_takes_one_replica_offline() -> None:
    cluster, client = started(3)
    cluster.run(write(client, 0))
    flip(cluster.brokers[2])
    pass_time(cluster)
    assert cluster.offline(TOPIC, 0) == {2}
    assert set(range(55, 60)) <= set(cluster.run(read(client)))
