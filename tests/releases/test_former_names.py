"""Calls as the first release documented them still work, and warn with the new spelling."""

from __future__ import annotations

import socket
from random import Random
from unittest.mock import Mock

import pytest
import trio

import metadata
import raftlog
import raftlog.disk
import raftlog.wal
from metadata.cluster.codec import encode_entry
from metadata.cluster.machine import MetadataStateMachine
from metadata.cluster.records import ClusterCreated
from raftlog import Configuration, Entry, EntryKind, LogPosition, Outcome, ReplicaId, SnapshotMeta
from raftlog.disk import OsFileSystem, SegmentLog
from raftlog.disk.known_peers import KnownPeers
from raftlog.engine.network.handshake import CONTROL, Hello
from raftlog.host import Mesh, PeerAddress
from raftlog.testing import VirtualProcess, VirtualReactor, VirtualService
from raftlog.testing import service as virtual_service
from raftlog.testing.reactor import steady_disk
from raftlog.types import ZERO_POSITION

ONE, TWO = (ReplicaId(node, bytes([node]) * 16) for node in (1, 2))
INITIAL = SnapshotMeta(ZERO_POSITION, Configuration((ONE,)))


class Counter:
    count = 0

    def apply(self, command):
        self.count += int(command)
        return self.count

    def snapshot(self):
        return b"%d" % self.count

    def restore(self, snapshot):
        self.count = int(snapshot)


def test_a_machine_without_positions_runs_in_groups_of_open_machines(monkeypatch) -> None:
    def open_groups(engine, recovered, machines):
        fs, initial_voters = machines._fs, machines._initial_voters
        raftlog.open_machines(fs, engine, recovered, initial_voters, machines._machines)

    monkeypatch.setattr(virtual_service, "open_groups", open_groups)
    with pytest.deprecated_call() as warned:
        service = VirtualService(1, lambda: {1: Counter()})
    said = " ".join(str(each.message) for each in warned)
    assert "use apply(command, position)" in said and "use open_groups" in said
    leader = service.wait_leader(1)
    asked = leader.propose(1, b"2")
    service.run_until(lambda: asked.outcome is not None)
    assert (asked.outcome, asked.result) == (Outcome.DONE, 2)

    replica, reads, changes = leader.engine.groups[1].app, [], []
    with pytest.deprecated_call() as warned:
        replica.read(reads.append, now_us=1)
        replica.in_service().read(reads.append, 1)
        replica.on_leadership = lambda: changes.append(replica.state.leader)
        assert replica.group.due_us == (replica.group.node.deadline or 0)
    assert [each.filename for each in warned] == [__file__] * 5
    service.run_until(lambda: reads == [Outcome.DONE] * 2)
    replica.offline("a test")
    assert changes == [None]


def test_names_that_have_moved_say_where_to() -> None:
    with pytest.deprecated_call(match=r"use raftlog\.wal\.Wal$"):
        assert raftlog.disk.Wal is raftlog.wal.Wal
    with pytest.deprecated_call(match=r"use metadata\.cluster\.image\.EMPTY_IMAGE"):
        assert metadata.EMPTY_IMAGE is MetadataStateMachine().image


def test_the_metadata_machine_takes_entries() -> None:
    with pytest.deprecated_call():
        machine, other = metadata.MetadataMachine(), metadata.MetadataMachine()
    machine.apply(entry(1, encode_entry([ClusterCreated("cluster", 1)])))
    other.install(machine.snapshot())
    assert other.image == machine.image and other.image.feature_level == 1


def entry(index: int, payload: bytes = b"x") -> Entry:
    return Entry(index, 1, EntryKind.DATA, index - 1, 1, payload)


def test_compact_writes_the_snapshot_that_it_is_given(tmp_path) -> None:
    fs = OsFileSystem(tmp_path)
    log = SegmentLog.create(fs, "log", INITIAL)
    log.append([entry(1), entry(2)])
    meta = INITIAL._replace(position=LogPosition(2, 1, 2))
    with pytest.deprecated_call(match="snapshot_job"):
        log.compact(meta, b"state")
    log.close()
    log = SegmentLog.open(fs, "log", None, 2)
    assert (log.snapshot(), log.snapshot_bytes()) == (meta, b"state")
    log.close()


def test_a_checkpoint_from_before_a_truncation_is_refused(tmp_path) -> None:
    fs = OsFileSystem(tmp_path)
    wal, _ = raftlog.wal.Wal.open(fs, "wal", part_bytes=2**20, random=Random(0))
    wal.stage_create(1, b"")
    wal.stage_entries(1, [entry(1), entry(2)])
    checkpoint = raftlog.Checkpoint(LogPosition(1, 1, 1), b"")
    with pytest.deprecated_call():
        before = wal.stamp()
        wal.stage_truncate(1, 2)
        assert not wal.stage_checkpoint(1, checkpoint, as_of=before)
        assert wal.checkpoint_of(1) is None
        assert wal.stage_checkpoint(1, checkpoint, as_of=wal.stamp())
        assert wal.checkpoint_of(1) == checkpoint
    wal.close()


def test_a_virtual_process_has_a_skewed_wall_clock() -> None:
    reactor = VirtualReactor(1)
    how = reactor, "p", Random(0), 0, 0
    with pytest.deprecated_call():
        by_position = VirtualProcess(*how, 70, steady_disk)
    by_name = VirtualProcess(*how, wall_skew_ms=70, latency=steady_disk)
    for process in (by_position, by_name, reactor.process("p", wall_skew_ms=70)):
        assert (process.wall_ms(), process.latency) == (reactor.wall_ms() + 70, steady_disk)


async def test_a_mesh_finds_a_voter_of_another_quorum(tmp_path) -> None:
    def mesh(me: ReplicaId, listener: socket.socket) -> Mesh:
        (tmp_path / str(me.node)).mkdir()
        made = Mesh(
            Hello("cluster", me, 1, CONTROL, voters=(me,)),
            listener,
            acquaintances=KnownPeers(OsFileSystem(tmp_path / str(me.node))),
            voters=frozenset((1, 2)),
            max_frame_bytes=2**20,
            max_pending_bytes=2**20,
            finish_pass=lambda: passes.append("finished"),
            complaints=Mock(),
        )
        made.events = Mock()
        return made

    passes = []
    with (
        socket.create_server(("127.0.0.1", 0)) as first,
        socket.create_server(("127.0.0.1", 0)) as second,
        pytest.deprecated_call(),
    ):
        asking, asked = mesh(ONE, first), mesh(TWO, second)
        asking.run_pass(passes.append, "handled")
        assert passes == ["handled", "finished"]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(asked.run)
            asking.set_peers({2: PeerAddress(*second.getsockname())})
            assert asking.disagreement() is None
            await asking.inquire()
            assert "other voters than the one of node 2" in asking.disagreement()
            nursery.cancel_scope.cancel()
