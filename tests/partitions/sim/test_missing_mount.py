"""A broker without the disk of its partitions puts nothing below the mount point."""

import pytest

from partitions.broker.replicas.mount import OUTER_MARKER
from partitions.testing import SimCluster
from partitions.testing.network import US
from raftlog.errors import Inaccessible
from raftlog.testing.reactor import steady_disk
from tests.kits.sim.clusters import batch_of
from tests.kits.sim.stories import assert_catches, wait


@pytest.mark.parametrize("disk_is", ["mounted later", "lost"])
@pytest.mark.parametrize("has_checkpoint", [False, True])
def test_new_replicas_wait_for_the_disk(disk_is, has_checkpoint):
    cluster = SimCluster(1, 1, settings={"wal.reference.min.bytes": "0"})
    broker, client = cluster.brokers[1], cluster.client()
    cluster.start()
    cluster.run(client.create_topic("old", 1, 1))
    cluster.run(client.produce("old", 0, batch_of(b"v")))
    if has_checkpoint:
        broker.broker.manager.checkpoint(cluster.replicas("old", 0)[1])
        wait(cluster, 1)
        broker.disk.unlink(OUTER_MARKER)  # Earlier releases have none.
    assert broker.broker.engine.wal.has_checkpoint(1) == has_checkpoint
    broker.crash()
    broker.disk.rename("partitions", "away")
    broker.start()
    cluster.run(client.create_topic("new", 1, 1))
    cluster.reactor.run_until(cluster.reactor.now_us() + 2 * US)
    assert broker.disk.listdir("partitions") == [], "below the mount point"
    if disk_is == "lost":
        cluster.run(client.delete_topic("old"))
    else:
        broker.kill()
        broker.disk.rename("away", "partitions")
        broker.start()
        assert cluster.run(client.list_offsets("old", 0)) == 1
    assert cluster.run(client.produce("new", 0, batch_of(b"v"))) == 0
    broker.crash()
    broker.start()
    assert cluster.run(client.list_offsets("new", 0)) == 1


def test_a_broker_without_replicas_refuses_until_the_operator_accepts_the_new_disk():
    cluster = SimCluster(1, 1)
    broker = cluster.brokers[1]
    cluster.start()
    broker.crash()
    broker.disk.rename("partitions", "away")
    calls = broker.disk.calls
    with pytest.raises(Inaccessible, match=f"remove {OUTER_MARKER}"):
        broker.start()
    assert broker.disk.calls == calls
    broker.kill()
    broker.disk.unlink(OUTER_MARKER)
    broker.start()
    assert broker.disk.exists(OUTER_MARKER)


def test_a_mutant_without_markers_is_caught():
    story = test_new_replicas_wait_for_the_disk
    assert_catches("take-a-mount-point-for-the-disk", "below the mount", story, "lost", False)


def test_a_replica_returns_with_more_new_segments_than_descriptors():
    cluster = SimCluster(1, 1, settings={"wal.reference.min.bytes": "0"})
    broker, client = cluster.brokers[1], cluster.client()
    cluster.start()
    cluster.run(client.create_topic("t", 1, 1, {"segment.bytes": "1024"}))
    cluster.run(client.produce("t", 0, batch_of(b"v")))
    broker.slow(lambda random, background: 100 * US if background else 200)
    for _ in range(40):
        cluster.run(client.produce("t", 0, batch_of(bytes(600))))
    broker.crash()
    broker.slow(steady_disk)
    broker.spare_descriptors = 0
    broker.disk.rename("partitions", "away")
    broker.start()
    broker.kill()
    broker.disk.rename("away", "partitions")
    broker.start()
    assert not broker.broker.manager.offline
    assert cluster.run(client.list_offsets("t", 0)) == 41
