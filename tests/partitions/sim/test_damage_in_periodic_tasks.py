"""If a periodic task meets a fault of one partition's files, only that replica goes offline."""

from __future__ import annotations

import errno

import pytest

from partitions.records import Record, build_batch
from tests.partitions.sim.stories import assert_catches, wait, with_partition, within
from tests.partitions.sim.test_full_disk import MIB, SETTINGS, leave, refuse
from tests.partitions.sim.test_reassignment import TOPIC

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
