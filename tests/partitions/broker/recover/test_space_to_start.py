"""A start copies the end of the write-ahead log, with the payloads that it refers to."""

from random import Random

import pytest

from partitions.testing import SimCluster
from raftlog.errors import DiskFailed
from raftlog.testing.disk import PowerCut
from raftlog.wal.recovery import list_files
from raftlog.wal.wal import Wal
from tests.kits.broker.recovery import WAL_SEGMENT_BYTES
from tests.kits.interruptions import cloned
from tests.kits.sim.clusters import batch_of
from tests.kits.sim.stories import TOPIC, wait, with_partition, within
from tests.partitions.broker.recover.stopped import COUNT, SIZE, served, start, stopped

SETTINGS = {
    "wal.reference.min.bytes": "1024",
    "log.dirs.free.bytes.min": str(4 * WAL_SEGMENT_BYTES),
}


def killed_while_recycling_lags():
    """A small disk at the moment when writers are stopped, and the number of its records."""
    cluster = SimCluster(1, 1, settings=SETTINGS, whole_trace=False)
    cluster.start()
    client, node = cluster.client(), cluster.brokers[1]
    node.disk.capacity_bytes = 20 * WAL_SEGMENT_BYTES
    write_back, guard = node.broker.engine.write_back, node.broker.manager.disk

    async def fill():
        await client.create_topic("t", 1, 1)
        count = 0
        while write_back._space.for_leaders >= 0 and not guard.is_tight:
            await client.produce("t", 0, batch_of(bytes(100_000)))
            await cluster.sleep(10_000)
            count += 1
        return count

    async def writers_go_on():
        while write_back.backlog.is_behind or write_back.refuses:
            await cluster.sleep(10_000)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Wal, "recycle", lambda self, sequence: False)
        patch.setattr(Wal, "dirty_through", lambda self, sequence: [])
        count = cluster.run(fill())
    disk = cloned(node.disk)
    disk.capacity_bytes = node.disk.capacity_bytes
    cluster.run(writers_go_on())
    return disk, count


def test_writers_leave_space_for_a_start_and_its_repetition():
    disk, count = killed_while_recycling_lags()
    Wal.open(disk, "wal", part_bytes=WAL_SEGMENT_BYTES, random=Random(1))
    disk.kill()
    assert len(served(disk)) == count > 40


def test_writers_that_only_heed_the_reserve_are_caught(monkeypatch):
    monkeypatch.setattr(Wal, "bytes_beside_copy", lambda self: self.bound_bytes)
    disk, _ = killed_while_recycling_lags()
    with pytest.raises(DiskFailed, match="No space left"):
        start(disk)


def test_a_follower_leaves_space_for_its_start_and_catches_up_after_it():
    cluster, client = with_partition(3, [1, 2, 3], SETTINGS)
    cluster.run(client.produce(TOPIC, 0, batch_of(b"x")))
    node = cluster.brokers[cluster.leader(TOPIC, 0).node % 3 + 1]
    node.disk.capacity_bytes = 20 * WAL_SEGMENT_BYTES
    node.broker.engine.wal.recycle = lambda sequence: False
    node.broker.engine.wal.dirty_through = lambda sequence: []

    def end():
        return cluster.replicas(TOPIC, 0)[node.node].end_offset

    for _ in range(120):
        last = cluster.run(client.produce(TOPIC, 0, batch_of(bytes(100_000))))
        wait(cluster, 0.03)
    stopped_at = end()
    node.crash()
    Wal.open(node.disk, "wal", part_bytes=WAL_SEGMENT_BYTES, random=Random(1))
    node.disk.kill()
    node.start()
    assert 20 < stopped_at < last
    wait(cluster, 2)
    assert within(cluster, 30, lambda: end() == last + 1)
    assert not cluster.world.endings


def test_followers_that_only_heed_the_reserve_are_caught(monkeypatch):
    monkeypatch.setattr(Wal, "bytes_beside_copy", lambda self: self.bound_bytes)
    with pytest.raises(DiskFailed, match="No space left"):
        test_a_follower_leaves_space_for_its_start_and_catches_up_after_it()


def test_a_copy_that_does_not_fit_gives_its_space_back():
    disk = stopped()
    for name, _ in list_files(disk, "wal").spares:
        disk.unlink(f"wal/{name}")
    disk.capacity_bytes = disk.root.used_bytes() + SIZE
    with pytest.raises(DiskFailed, match="No space left"):
        start(disk)
    assert disk.free_bytes() == SIZE
    disk.kill()
    disk.capacity_bytes = None
    assert len(served(disk)) == COUNT


def test_the_copies_of_killed_starts_do_not_pile_up():
    disk = stopped()
    for _ in range(3):
        disk.cut_at_call = disk.calls + 20
        with pytest.raises(PowerCut):
            start(disk)
        disk.kill()
        assert len(list_files(disk, "wal").void) == 1
    assert len(served(disk)) == COUNT
