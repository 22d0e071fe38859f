"""A disk is full when any file system of the broker's folders lacks bytes or inodes."""

import os
from random import Random
from types import SimpleNamespace

import pytest

from partitions.broker.replicas import full_disk
from partitions.broker.replicas.full_disk import DiskGuard
from partitions.broker.replicas.inodes import InodeBudget
from partitions.clients.kafka import ClientError
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.testing import SimCluster
from partitions.testing.network import US
from raftlog.disk.fs import OsFileSystem
from raftlog.engine.pacing.write_back import WriteBacklog
from raftlog.testing.disk import VirtualDisk
from raftlog.testing.reactor import VirtualReactor
from raftlog.volumes import RESERVED_INODES_MIN, Volume, usable_bytes
from tests.kits.sim.clusters import batch_of

MINIMUM = 1_000_000
AMPLE = Volume(100 * MINIMUM, 50 * MINIMUM)


def guard_on(mounts):
    """`mounts` has the file systems other than the root's, by path."""
    disk = VirtualDisk(Random(1))
    disk.mkdir("partitions/7-t-0")
    fs = SimpleNamespace(listdir=disk.listdir, volume=lambda path: mounts.get(path, AMPLE))
    return DiskGuard(fs, VirtualReactor(1).process("broker"), "/data", MINIMUM, bool, pytest.fail)


@pytest.mark.parametrize("is_mutant", [False, True])
@pytest.mark.parametrize("path", ["wal", "metadata", "store", "partitions", "partitions/7-t-0"])
@pytest.mark.parametrize("lack", [{"free_bytes": 10}, {"total_inodes": 500, "free_inodes": 10}])
def test_each_file_system_of_the_broker_counts(path, lack, is_mutant, monkeypatch):
    if is_mutant:
        monkeypatch.setattr(full_disk, "one_per_volume", lambda *arguments: [""])
    mounts = {path: AMPLE._replace(device=1, **lack)}
    guard = guard_on(mounts)
    assert (guard.low, guard.full) == (not is_mutant, not is_mutant)
    mounts[path] = AMPLE._replace(device=1)
    guard.check()
    assert (guard.low, guard.full) == (False, False)


def test_a_full_mount_that_is_not_the_brokers_does_not_count():
    assert not guard_on({"certificates": Volume(10, 0, device=1)}).low


def test_writes_that_are_not_on_the_disk_yet_count_as_new_segments():
    guard = guard_on({"": AMPLE._replace(total_inodes=500, free_inodes=RESERVED_INODES_MIN + 20)})
    waiting = []
    write_back = SimpleNamespace(backlog=WriteBacklog())
    guard.attach(SimpleNamespace(after_durable=waiting.append, write_back=write_back))
    for _ in range(10):
        guard.take(1)
    with pytest.raises(KafkaError, match="inodes"):
        guard.take(1)
    for callback in waiting:
        callback()
    guard.take(1)


@pytest.mark.parametrize(
    ("total", "free", "usable"), [(0, 0, 4096), (90, -1, 4096), (90, 50, 4096), (90, 1, 0)]
)
def test_a_file_system_may_have_no_limit_of_inodes(total, free, usable, tmp_path, monkeypatch):
    usage = SimpleNamespace(f_blocks=2, f_bavail=1, f_frsize=4096, f_files=total, f_favail=free)
    monkeypatch.setattr(os, "statvfs", lambda path: usage)
    fs = OsFileSystem(tmp_path)
    assert usable_bytes(fs, "not/there/yet") == usable
    guard = DiskGuard(fs, VirtualReactor(1).process("broker"), "/data", 0, bool, pytest.fail)
    assert guard.low == (not usable)


def limit_inodes(monkeypatch, total):
    """Every virtual disk has so many. Returns a function for those that are free."""

    def count(disk, path):
        try:
            names = disk.listdir(path)
        except NotADirectoryError:
            return 1
        return 1 + sum(count(disk, f"{path}/{name}".lstrip("/")) for name in names)

    def free(disk):
        return total - count(disk, "")

    def volume(disk, path):
        return Volume(disk.total_bytes(), disk.free_bytes(), total, free(disk))

    monkeypatch.setattr(VirtualDisk, "volume", volume, raising=False)
    return free


@pytest.mark.parametrize("is_mutant", [False, True])
def test_a_broker_keeps_inodes_to_start_and_to_delete_a_topic(is_mutant, monkeypatch):
    if is_mutant:
        monkeypatch.setattr(InodeBudget, "update", lambda *arguments: None)
    free = limit_inodes(monkeypatch, 120)
    cluster = SimCluster(1, 1)
    cluster.start()
    broker, client = cluster.brokers[1], cluster.client()
    client.patience_us = 2 * US

    async def fill():
        for _ in range(40):
            await client.produce("orders", 0, batch_of(bytes(1000)))

    cluster.run(client.create_topic("orders", 1, 1, {"segment.bytes": "1024"}))
    cluster.run(client.create_topic("wide", 40, 1))
    cluster.reactor.run_until(cluster.reactor.now_us() + US)
    if is_mutant:
        assert free(broker.disk) < RESERVED_INODES_MIN
        return
    cluster.run(broker.stop())
    cluster.start()
    cluster.run(client.produce("orders", 0, batch_of(b"the wide topic has left space")))
    with pytest.raises(ClientError, check=lambda e: e.code is ErrorCode.KAFKA_STORAGE_ERROR):
        cluster.run(fill())
    assert free(broker.disk) >= RESERVED_INODES_MIN
    client.patience_us = 10 * US
    cluster.run(client.delete_topic("wide"))
    cluster.run(client.produce("orders", 0, batch_of(bytes(1000))))
