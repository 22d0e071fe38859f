"""Parts of the write-ahead log for which there is no room."""

from __future__ import annotations

import errno
from collections.abc import Sequence

import pytest

from raftlog.engine import wal_recycling
from raftlog.testing.disk import VirtualFile
from raftlog.types import Buffer, EntryKind
from tests.raftlog.engine.rig import Rig
from tests.raftlog.engine.test_engine import Writer
from tests.raftlog.engine.test_offline import roll

PART_BYTES = 1 << 16


def test_a_spare_that_a_quota_forbids_is_tried_once_a_part(monkeypatch: pytest.MonkeyPatch) -> None:
    """The file system says that there is space, and there is none for this user."""
    tries = 0
    really = VirtualFile.pwrite

    def pwrite(self: VirtualFile, buffers: Sequence[Buffer], offset: int) -> None:
        nonlocal tries
        if sum(map(len, buffers)) == PART_BYTES:
            tries += 1
            raise OSError(errno.EDQUOT, "Disk quota exceeded")
        really(self, buffers, offset)

    monkeypatch.setattr(VirtualFile, "pwrite", pwrite)
    rig = Rig(1, nodes=1)
    node = rig.wait_leader()
    roll(rig, Writer(rig, 1), node, 5)
    rig.run(2.0)
    assert 0 < tries <= 2 * node.engine.wal.statistics().rolls
    assert node.engine.wal.statistics().parts <= 3, "the old ones go all the same"
    assert not node.failures


def restarted(monkeypatch: pytest.MonkeyPatch, logs_min: int):
    monkeypatch.setattr(wal_recycling, "START_LOGS_MIN", logs_min)
    monkeypatch.setattr(wal_recycling, "START_US_EACH", 1_000_000)
    rig = Rig(1, nodes=1, groups=4)
    rig.run(1.0)
    restart(rig)
    return rig, rig.nodes[0]


def restart(rig: Rig) -> None:
    rig.nodes[0].crash()
    rig.nodes[0].start()
    rig.run(1.0)


@pytest.mark.parametrize(("logs_min", "parts"), [(4, 2), (5, 1)])
def test_a_start_with_many_logs_syncs_them_later(monkeypatch, logs_min: int, parts: int) -> None:
    rig, node = restarted(monkeypatch, logs_min)
    assert all(map(rig.leader, rig.group_ids))
    assert node.engine.wal.statistics().parts == parts
    rig.run(4.0)
    assert node.engine.wal.statistics().parts == 1


def test_processes_that_end_while_they_wait_pile_up_no_parts(monkeypatch) -> None:
    rig, node = restarted(monkeypatch, 4)
    for _ in range(6):
        restart(rig)
        assert node.engine.wal.statistics().parts <= wal_recycling.START_PARTS_MAX + 1


def test_a_full_part_ends_the_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    rig, node = restarted(monkeypatch, 4)
    began_us = rig.reactor.now_us()
    while not node.engine.wal.statistics().rolls > 1:
        node.group(1).propose(EntryKind.DATA, 1, bytes(PART_BYTES // 4))
        rig.run(0.05)
    rig.run(0.5)
    assert node.engine.wal.statistics().parts == 1
    assert rig.reactor.now_us() < began_us + 2_000_000
