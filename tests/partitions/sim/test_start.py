"""What a start of a broker does to its partitions, and what it costs for each."""

from __future__ import annotations

import pytest

from metadata.cluster.codec import encode_entry
from metadata.cluster.records import ConfigSet, ResourceType
from partitions.testing import SimCluster
from tests.partitions.sim.test_dynamic_settings import BROKER, TOPIC, succeed
from tests.partitions.storage.kit import batch

pytestmark = pytest.mark.sim

SECOND_US = 1_000_000


def settle(cluster, seconds=3):
    async def pause():
        await cluster.sleep(seconds * SECOND_US)

    cluster.run(pause())


def write(cluster, count=40):
    client = cluster.client()
    for _ in range(count):
        cluster.run(client.produce("t", 0, batch(-1, -1)))
    settle(cluster, 1)


def log_on(cluster, node):
    (replica,) = cluster.brokers[node].broker.manager.running()
    return replica.log


def bases(cluster, node):
    return [segment.base for segment in log_on(cluster, node).segments]


def restart(cluster, node):
    cluster.brokers[node].kill()
    cluster.brokers[node].start()


@pytest.mark.parametrize("source", ["creation", "change", "brokers", "raised", "former topic"])
def test_a_replay_makes_the_same_segments(source):
    cluster = SimCluster(1, 3, settings={"wal.part.bytes": str(4 << 20)})
    cluster.start()
    client, small = cluster.client(), {"segment.bytes": "1024"}
    cluster.run(client.create_topic("t", 1, 3, {} if source in ("change", "brokers") else small))
    if source == "change":
        succeed(cluster, TOPIC, "t", ("set", "segment.bytes", "1024"))
    elif source == "brokers":
        succeed(cluster, BROKER, "", ("set", "log.segment.bytes", "1024"))
    elif source == "former topic":
        cluster.run(client.delete_topic("t"))
        cluster.run(client.create_topic("t", 1, 3))
    write(cluster)
    if source == "raised":
        succeed(cluster, TOPIC, "t", ("set", "segment.bytes", "1000000"))
        write(cluster)
    before = bases(cluster, 1)
    assert (len(before) > 2) == (source != "former topic")
    restart(cluster, 1)
    assert bases(cluster, 1) == before


def test_a_follower_rolls_its_segments_before_it_has_heard_of_the_controller():
    cluster = SimCluster(2, 3)
    cluster.start()
    cluster.run(cluster.client().create_topic("t", 1, 3, {"segment.bytes": "1024"}))
    settle(cluster)
    restart(cluster, 2)
    assert cluster.brokers[2].broker.metadata.image.topic("t") is None
    assert log_on(cluster, 2).config.segment_bytes == 1024


def test_a_setting_that_was_never_committed_deletes_nothing_and_does_not_stay():
    cluster = SimCluster(3, 3)
    cluster.start()
    cluster.run(cluster.client().create_topic("t", 1, 3))
    settle(cluster)
    controller = cluster.controller()
    usual = log_on(cluster, controller.node).config
    cluster.cut_off(controller.node)
    changes = {"segment.bytes": "1024", "retention.ms": "1"}
    records = [ConfigSet(ResourceType.TOPIC, "t", *each) for each in changes.items()]
    controller.broker.metadata.propose(encode_entry(records), lambda outcome, delta: None)
    settle(cluster, 10)
    restart(cluster, controller.node)
    log = log_on(cluster, controller.node)
    assert (log.config.segment_bytes, log.config.retention_ms) == (1024, usual.retention_ms)
    cluster.heal()
    settle(cluster, 10)
    assert log.config == usual
