"""An embedded store's directory is marked before an entry or a snapshot of level 2 is written."""

import pytest

from metadata.store.level_marker import StoreLevelMarker
from metadata.store.operations import Put
from metadata.store.state.machine import encode_entry
from raftlog.disk.properties import Properties, read_properties, write_properties
from raftlog.engine import MachineReplica
from raftlog.testing.disk import VirtualDisk, VirtualFile
from tests.kits.store.virtual import VirtualStore


@pytest.fixture
def store(monkeypatch):
    start = MachineReplica.start

    def marking(replica, engine, group, hard_state):
        disk = replica.log._fs
        if not disk.exists("meta.properties"):
            write_properties(disk, Properties("c", engine.me.node, bytes(16), formatting=bytes(16)))
        marker = StoreLevelMarker(disk)
        replica.before_command = marker.before_command
        replica.before_snapshot = marker.before_snapshot
        start(replica, engine, group, hard_state)

    monkeypatch.setattr(MachineReplica, "start", marking)
    return VirtualStore(1, snapshot_entries=5)


def versions_at(patch, content):
    found, pwrite = {}, VirtualFile.pwrite

    def watched(file, buffers, offset):
        if content in b"".join(buffers):
            properties = read_properties(file._disk)
            found.setdefault(properties.node_id, properties.format_version)
        pwrite(file, buffers, offset)

    patch.setattr(VirtualFile, "pwrite", watched)
    return found


def test_before_the_entry(store, monkeypatch):
    found = versions_at(monkeypatch, encode_entry([], 2))
    store.run_until(lambda: len(found) == 3)
    assert found == {1: 4, 2: 4, 3: 4}


def test_before_the_leaders_snapshot(store, monkeypatch):
    store.run_until(lambda: all(each.machine.level == 2 for each in store.members.values()))
    number = store.leader() % 3 + 1
    node = store.service.nodes[number]
    node.kill()
    disk: VirtualDisk = node.disk
    disk.unlink("meta.properties")  # The next start has one without a mark.
    store.service.run(5)
    for key in (b"only in the snapshot", *[b"k"] * 20):
        store.do(store.leader(), Put(key, b""))
    found = versions_at(monkeypatch, b"only in the snapshot")
    store.start(number)
    store.run_until(lambda: number in found)
    assert found[number] == 4
