"""Control records of the write-ahead log travel with other group commits, and outlast its
segments."""

from random import Random

from raftlog.testing.disk import VirtualDisk
from raftlog.wal import Wal


def reopened(disk):
    disk.crash()
    return Wal.open(disk, "wal", part_bytes=4096, random=Random(disk.calls))[0]


def test_a_control_record_causes_no_group_commit_and_is_durable_with_the_next():
    disk = VirtualDisk(Random(1))
    wal = reopened(disk)
    wal.set_control_record(7, b"first")
    assert not wal.has_staged and wal.write_round() == 0
    wal.stage_create(1, b"")
    wal.sync_now()
    wal.set_control_record(7, b"never written")
    assert reopened(disk).control_records == {7: b"first"}


def test_a_control_record_outlasts_the_segment_that_it_was_written_to():
    disk = VirtualDisk(Random(1))
    wal = reopened(disk)
    wal.set_control_record(7, b"kept")
    recycled = 0
    while recycled < 3:
        wal.stage_empty_round()
        wal.sync_now()
        for sequence in wal.surplus_parts():
            recycled += wal.recycle(sequence)
            wal.sync_now()
        if (job := wal.prepare_spare_job()) is not None:
            job()
    assert reopened(disk).control_records == {7: b"kept"}
