"""Segments of the write-ahead log for which there is no space."""

import errno
from collections import Counter
from collections.abc import Sequence

import pytest

from raftlog.engine import wal_recycling
from raftlog.testing.disk import VirtualFile
from raftlog.types import Buffer, EntryKind
from raftlog.wal.wal import Wal
from tests.raftlog.engine.kit import Writer
from tests.raftlog.engine.rig import Rig
from tests.raftlog.engine.rolling import roll

WAL_SEGMENT_BYTES = 1 << 16


def test_a_spare_that_a_quota_forbids_is_tried_once_a_segment(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The file system says that there is space, and there is none for this user."""
    tries = 0
    really = VirtualFile.pwrite

    def pwrite(self: VirtualFile, buffers: Sequence[Buffer], offset: int) -> None:
        nonlocal tries
        if sum(map(len, buffers)) == WAL_SEGMENT_BYTES:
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
    monkeypatch.setattr(wal_recycling, "MANY_LOGS", logs_min)
    monkeypatch.setattr(wal_recycling, "WAIT_US_EACH", 1_000_000)
    rig = Rig(1, nodes=1, groups=4)
    rig.run(1.0)
    restart(rig)
    return rig, rig.nodes[0]


def restart(rig: Rig) -> None:
    rig.nodes[0].crash()
    rig.nodes[0].start()
    rig.run(1.0)


@pytest.mark.parametrize(("logs_min", "segments"), [(4, 2), (5, 1)])
def test_a_start_with_many_logs_syncs_them_later(monkeypatch, logs_min: int, segments: int) -> None:
    rig, node = restarted(monkeypatch, logs_min)
    assert all(map(rig.leader, rig.group_ids))
    assert node.engine.wal.statistics().parts == segments
    rig.run(4.0)
    assert node.engine.wal.statistics().parts == 1


def test_processes_that_end_while_they_wait_pile_up_no_segments(monkeypatch) -> None:
    rig, node = restarted(monkeypatch, 4)
    for _ in range(6):
        restart(rig)
        assert node.engine.wal.statistics().parts <= wal_recycling.START_SEGMENTS_MAX + 1


def test_piled_up_segments_wait_for_the_elections(monkeypatch) -> None:
    monkeypatch.setattr(wal_recycling, "PILED_UP_US_EACH", 500_000)
    rig, node = restarted(monkeypatch, 4)
    for _ in range(wal_recycling.START_SEGMENTS_MAX):
        restart(rig)
    assert all(map(rig.leader, rig.group_ids))
    assert node.engine.wal.statistics().parts == wal_recycling.START_SEGMENTS_MAX + 2
    rig.run(2.0)
    assert node.engine.wal.statistics().parts == 1


def test_nothing_is_put_off_on_a_disk_with_little_space(monkeypatch) -> None:
    rig, node = restarted(monkeypatch, 4)
    node.disk.capacity_bytes = 100 * WAL_SEGMENT_BYTES
    restart(rig)
    assert node.engine.wal.statistics().parts == 1


def test_a_long_log_ends_the_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    rig, node = restarted(monkeypatch, 4)
    began_us = rig.reactor.now_us()
    node.engine.wal.max_bytes = 0
    while not node.engine.wal.statistics().rolls > 1:
        node.group(1).propose(EntryKind.DATA, 1, bytes(WAL_SEGMENT_BYTES // 4))
        rig.run(0.05)
    rig.run(0.5)
    assert node.engine.wal.statistics().parts == 1
    assert rig.reactor.now_us() < began_us + 2_000_000


def test_groups_whose_records_fill_several_segments_are_not_carried_forward_for_ever() -> None:
    rig = Rig(1, nodes=1, groups=300, part_bytes=1 << 14)
    node = rig.wait_leader()
    wal = node.engine.wal
    for _ in range(50):
        before = wal.statistics().rolls
        node.group(1).propose(EntryKind.DATA, 1, bytes(1 << 12))
        for _ in range(10):
            rig.run(0.02)
            assert wal.statistics().rolls < before + 20
    assert wal.statistics().parts <= wal.parts_for_groups + 1 < wal.statistics().rolls


def test_a_segment_is_retired_a_few_groups_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wal_recycling, "GROUPS_PER_STEP", 3)
    rig = Rig(1, nodes=1, groups=10)
    rig.run(1.0)
    writers = [Writer(rig, group) for group in rig.group_ids]
    for writer in writers:
        writer.write(2)
        writer.wait()
    synced, carried = Counter(), Counter()
    count_by_round(monkeypatch, "stage_checkpoint", synced)
    count_by_round(monkeypatch, "_stage_creation", carried)
    restart(rig)
    assert rig.nodes[0].engine.wal.statistics().parts == 1
    assert list(synced.values()) == list(carried.values()) == [3, 3, 2, 2]
    restart(rig)
    assert [len(app.payloads) for app in rig.nodes[0].apps.values()] == [2] * 10


def count_by_round(monkeypatch: pytest.MonkeyPatch, name: str, counts: Counter) -> None:
    really = getattr(Wal, name)

    def counting(wal, *args):
        counts[wal.last_round] += 1
        really(wal, *args)

    monkeypatch.setattr(Wal, name, counting)
