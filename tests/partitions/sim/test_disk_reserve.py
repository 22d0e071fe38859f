"""Each writer stops at its part of the reserve, and what frees space may use it."""

from contextlib import nullcontext

import pytest

from jepsen.simulated.swarm.commands import complaints
from partitions.broker.assembly.operations import facts_of
from partitions.broker.ops.health import readiness
from partitions.clients.kafka import ClientError, TopicPartition, offsets
from partitions.protocol.records import Record, build_batch
from tests.kits.sim.clusters import batch_of
from tests.kits.sim.reassignments import TOPIC
from tests.kits.sim.stories import assert_catches, wait, with_partition, within
from tests.partitions.sim.full_disks import MIB, SETTINGS, leave, unknown_disks

BATCH = batch_of(bytes(250_000))
MINIMUM = 4 * MIB


def write(cluster, client, count):
    for _ in range(count):
        cluster.run(client.produce(TOPIC, 0, BATCH))


@pytest.mark.parametrize("references", ["0", "1"])
def test_the_copy_of_a_new_replica_stops_at_the_minimum(references):
    cluster, client = with_partition(2, [1], SETTINGS | {"wal.reference.min.bytes": references})
    write(cluster, client, 60)
    small = cluster.brokers[2]
    leave(small, 10 * MIB)
    wait(cluster, 1)
    cluster.run(client.reassign(TOPIC, 0, [2]))
    wait(cluster, 3)
    assert small.running and facts_of(small.broker).disk_nearly_full, "reserve overrun"
    assert small.disk.free_bytes() >= MINIMUM // 2
    write(cluster, client, 1)
    small.kill()
    small.start()
    cluster.run(client.reassign(TOPIC, 0, None))
    assert within(cluster, 10, lambda: readiness(facts_of(small.broker)).ready)


@pytest.mark.parametrize("references", ["0", "1"])
def test_a_follower_stops_in_time_and_deleted_records_get_it_out(references):
    settings = {"wal.reference.min.bytes": references, "log.retention.check.interval.ms": "1000"}
    cluster, client = with_partition(3, [1, 2, 3], SETTINGS | settings, {"retention.ms": "-1"})
    write(cluster, client, 1)
    small = next(each for each in cluster.running() if each is not cluster.leader(TOPIC, 0))
    small.kill()
    write(cluster, client, 60)
    leave(small, 10 * MIB)
    small.start()
    wait(cluster, 4)
    assert small.running and small.broker.manager.disk.full, "reserve overrun"
    assert small.disk.free_bytes() >= MINIMUM // 4
    cluster.run(client.delete_records(TOPIC, 0))
    assert within(cluster, 10, lambda: readiness(facts_of(small.broker)).ready)
    assert cluster.replicas(TOPIC, 0)[small.node].log.end == 61


@pytest.mark.parametrize("references", ["0", "1"])
@pytest.mark.parametrize("free", [5_350_000, 6_050_000])
def test_the_least_reserve_suffices_for_a_start_although_the_log_has_grown(free, references):
    settings = {"log.dirs.free.bytes.min": "0", "wal.reference.min.bytes": references}
    cluster, client = with_partition(3, [1, 2, 3], settings)
    write(cluster, client, 1)
    small = next(each for each in cluster.running() if each is not cluster.leader(TOPIC, 0))
    wait(cluster, 1)
    small.slow(lambda random, background: 30_000 if background else 300)
    leave(small, free)
    wait(cluster, 1)
    write(cluster, client, 28)
    for _ in range(2):
        wait(cluster, 3)
        small.kill()
        small.start()
    assert within(cluster, 5, lambda: small.running and small.broker.registered)


@unknown_disks
def test_new_replicas_wait_at_half_of_the_minimum_also_after_a_start():
    cluster, client = with_partition(1, [1], SETTINGS)
    broker = cluster.brokers[1]
    wait(cluster, 1)
    leave(broker, MINIMUM // 2 + 20_000)
    wait(cluster, 1)
    cluster.run(client.create_topic("many", 40, 1))
    wait(cluster, 1)
    assert facts_of(broker.broker).postponed == 40, "reserve overrun"
    cluster.run(broker.stop())
    leave(broker, MINIMUM // 2 - 1)
    broker.start()
    assert facts_of(broker.broker).postponed == 40, "reserve overrun"


def test_a_compaction_gets_a_broker_out_of_a_full_disk():
    configs = {"cleanup.policy": "compact", "segment.ms": "3000"}
    cluster, client = with_partition(1, [1], SETTINGS, configs)
    record = Record(key=b"k", value=bytes(100_000))
    batch = bytes(build_batch([record], base_timestamp=cluster.reactor.wall_ms()))
    for _ in range(30):
        cluster.run(client.produce(TOPIC, 0, batch))
    broker = cluster.brokers[1]
    wait(cluster, 0.5)
    leave(broker, MINIMUM - 1000)
    assert within(cluster, 2, lambda: facts_of(broker.broker).disk_nearly_full)
    assert within(cluster, 10, lambda: not facts_of(broker.broker).disk_nearly_full), "still full"


def test_no_segment_is_begun_for_a_compaction_without_space():
    configs = {"cleanup.policy": "compact", "segment.ms": "3000"}
    cluster, client = with_partition(1, [1], SETTINGS, configs)
    batch = build_batch([Record(key=b"k")], base_timestamp=cluster.reactor.wall_ms())
    cluster.run(client.produce(TOPIC, 0, bytes(batch)))
    wait(cluster, 1)
    leave(cluster.brokers[1], 0)
    wait(cluster, 5)
    assert cluster.brokers[1].running


def test_mutants_are_caught():
    mutant = "check-followers-once-a-second"
    assert_catches(
        mutant, "reserve overrun", test_the_copy_of_a_new_replica_stops_at_the_minimum, "0"
    )
    assert_catches(
        mutant, "reserve overrun", test_a_follower_stops_in_time_and_deleted_records_get_it_out, "1"
    )
    assert_catches(
        mutant, "reserve overrun", test_new_replicas_wait_at_half_of_the_minimum_also_after_a_start
    )
    assert_catches(
        "keep-the-reserve-from-compactions",
        "still full",
        test_a_compaction_gets_a_broker_out_of_a_full_disk,
    )


@pytest.mark.parametrize(("free", "stops"), [(MINIMUM - 1000, False), (MINIMUM // 3, True)])
def test_health_names_internal_topics_only_once_they_refuse_writes(free, stops):
    factor = {"offsets.topic.replication.factor": "1", "offsets.topic.num.partitions": "1"}
    cluster, client = with_partition(1, [1], SETTINGS | factor)
    client.patience_us, committed = 2_000_000, {TopicPartition(TOPIC, 0): 0}
    cluster.run(offsets.commit(client, "g", committed))
    leave(cluster.brokers[1], free)
    wait(cluster, 1.1)
    with pytest.raises(ClientError) if stops else nullcontext():
        cluster.run(offsets.commit(client, "g", committed))
    said = str(cluster.run(complaints(cluster)))
    assert TOPIC in said and ("__consumer_offsets" in said) == stops
