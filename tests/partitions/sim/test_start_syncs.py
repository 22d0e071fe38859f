"""How many syncs a replica costs after its broker's start."""

from collections import Counter

from partitions.broker.storage import time_check
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from raftlog.testing.disk import VirtualDisk, VirtualFile

PARTITIONS = 4
SECOND_US = 1_000_000


def test_an_idle_replica_is_synced_at_most_once_after_an_orderly_stop(monkeypatch):
    cluster = SimCluster(1)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic("t", PARTITIONS, 3, {}))
    for partition in range(PARTITIONS):
        batch = build_batch([Record(value=b"v", timestamp=1000)], base_timestamp=1000)
        cluster.run(client.produce("t", partition, bytes(batch)))
    syncs = Counter()
    sync, sync_directory = VirtualFile.sync, VirtualDisk.sync_directory

    def count(disk, path):
        if path.startswith("partitions/") and "-t-" in path:
            syncs[disk, path.split("/")[1]] += 1

    def restart():
        """Return the syncs of each replica that had any."""
        for broker in cluster.brokers.values():
            cluster.run(broker.stop())
        syncs.clear()
        cluster.start()
        cluster.run(wait())
        assert all(cluster.leader("t", partition) for partition in range(PARTITIONS))
        return list(syncs.values())

    async def wait():
        await cluster.sleep(10 * SECOND_US)

    monkeypatch.setattr(
        VirtualFile, "sync", lambda file: (count(file._disk, file.path), sync(file))
    )
    monkeypatch.setattr(
        VirtualDisk, "sync_directory", lambda *where: (count(*where), sync_directory(*where))
    )
    monkeypatch.delattr(time_check.TimeCheck, "read")  # a replayed segment needs no check
    cluster.run(wait())
    assert max(restart()) == 3, "both files and their names were never synced"
    assert {*restart(), *restart()} == {1}
