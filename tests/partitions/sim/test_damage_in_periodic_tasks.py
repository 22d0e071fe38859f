"""If a periodic task meets a fault of one partition's files, only that replica goes offline."""

import errno

import pytest

from partitions.broker.storage.log import segment_producers
from partitions.protocol.records import Record, build_batch
from tests.kits.sim.clusters import batch_of
from tests.kits.sim.reassignments import TOPIC
from tests.kits.sim.stories import assert_catches, wait, with_partition, within
from tests.partitions.sim.full_disks import MIB, SETTINGS, leave, refuse

PERIODIC_TASKS = {
    "compaction": {"cleanup.policy": "compact", "segment.ms": "3000"},
    "retention": {"retention.ms": "3000"},
    "retention on a full disk": {"retention.ms": "3000"},
    "no timestamps": {"segment.ms": "3000"},
}


@pytest.mark.parametrize("code", [errno.EACCES, errno.ENOENT])
@pytest.mark.parametrize("task", PERIODIC_TASKS)
def test_a_folder_that_takes_no_new_file(task, code):
    settings = SETTINGS | {"log.retention.check.interval.ms": "500"}
    cluster, client = with_partition(1, [1], settings, PERIODIC_TASKS[task])
    broker = cluster.brokers[1]
    cluster.run(client.create_topic("other", 1, 1))
    time_ms = -1 if task == "no timestamps" else cluster.reactor.wall_ms()
    batch = bytes(build_batch([Record(key=b"k", value=b"v")], base_timestamp=time_ms))
    for topic in TOPIC, "other":
        cluster.run(client.produce(topic, 0, batch))
    wait(cluster, 1)
    if "full" in task:
        leave(broker, MIB)
    allow = refuse(broker, code)
    assert within(cluster, 10, lambda: cluster.offline(TOPIC, 0)), "not offline"
    wait(cluster, 2)
    assert cluster.run(client.list_offsets("other", 0)) == 1
    allow()
    leave(broker, 64 * MIB)
    broker.kill()
    broker.start()
    assert cluster.run(client.list_offsets(TOPIC, 0)) == 1


@pytest.mark.parametrize("task", ["compaction", "retention on a full disk"])
def test_the_mutant_is_caught(task):
    assert_catches(
        "end-the-broker-for-one-partition",
        "not offline",
        test_a_folder_that_takes_no_new_file,
        task,
        errno.EACCES,
    )


@pytest.mark.parametrize("is_damaged", [False, True])
def test_deleting_segments_without_a_table_of_producers(is_damaged, monkeypatch):
    monkeypatch.setattr(segment_producers, "SMALL_TABLE", 0)
    monkeypatch.setattr(segment_producers, "BATCHES_PER_PRODUCER", 1000)
    settings = SETTINGS | {"log.retention.check.interval.ms": "500"}
    cluster, client = with_partition(
        1, [1], settings, {"segment.bytes": "1024", "retention.ms": "-1"}
    )
    broker = cluster.brokers[1]
    producers = [cluster.run(client.init_producer_id()) for _ in range(4)]
    batches = [
        batch_of(bytes(800), producer_id=p, producer_epoch=e, base_sequence=0) for p, e in producers
    ]
    for batch in batches:
        cluster.run(client.produce(TOPIC, 0, batch))
    deleted = cluster.replicas(TOPIC, 0)[1].log.segments[1].log_path
    wait(cluster, 1)
    if is_damaged:
        broker.disk.flip_bit(deleted, 100)
    cluster.run(client.delete_records(TOPIC, 0, 2))
    wait(cluster, 2)
    assert broker.disk.exists(deleted) is is_damaged and not cluster.offline(TOPIC, 0)
    assert [cluster.run(client.produce(TOPIC, 0, each)) for each in batches] == [0, 1, 2, 3]
    cluster.run(client.delete_records(TOPIC, 0, 4))
    assert within(cluster, 2, lambda: not broker.disk.exists(deleted))
    assert not cluster.offline(TOPIC, 0)
