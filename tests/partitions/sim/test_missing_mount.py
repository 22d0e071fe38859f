"""A broker without the disk of its partitions puts nothing below the mount point."""

from __future__ import annotations

import pytest

from partitions.testing import SimCluster
from partitions.testing.network import US
from tests.partitions.kit import batch_of


@pytest.mark.parametrize("disk_is", ["mounted later", "lost"])
def test_new_replicas_wait_for_the_disk(disk_is):
    cluster = SimCluster(1, 1)
    broker, client = cluster.brokers[1], cluster.client()
    cluster.start()
    cluster.run(client.create_topic("old", 1, 1))
    cluster.run(client.produce("old", 0, batch_of(b"v")))
    broker.kill()
    broker.start()  # A start is followed by checkpoints.
    cluster.reactor.run_until(cluster.reactor.now_us() + 2 * US)
    broker.kill()
    broker.disk.rename("partitions", "away")
    broker.start()
    cluster.run(client.create_topic("new", 1, 1))
    cluster.reactor.run_until(cluster.reactor.now_us() + 2 * US)
    assert broker.disk.listdir("partitions") == []
    if disk_is == "lost":
        cluster.run(client.delete_topic("old"))
    else:
        broker.kill()
        broker.disk.rename("away", "partitions")
        broker.start()
        assert cluster.run(client.list_offsets("old", 0)) == 1
    assert cluster.run(client.produce("new", 0, batch_of(b"v"))) == 0
