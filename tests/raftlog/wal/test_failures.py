"""A disk that errs: what is final, and what is not."""

from contextlib import suppress
from itertools import count
from random import Random

import pytest

from raftlog.errors import DiskFailed
from raftlog.storage import Checkpoint
from raftlog.testing.disk import VirtualDisk
from raftlog.wal.witness import last_synced
from tests.raftlog.disk.driver import Driver
from tests.raftlog.disk.helpers import disk, durable, entry, filled, open_wal, position


def test_a_failed_sync_is_final() -> None:
    fs = disk()
    wal = filled(fs, 3)
    wal.stage_entries(7, [entry(4)])
    number = wal.write_round()
    first, second = wal.sync_job(), wal.sync_job()
    fs.fail_sync()
    with pytest.raises(DiskFailed, match="must end"):
        first()
    syncs = fs.syncs
    with pytest.raises(DiskFailed):
        second()
    with pytest.raises(DiskFailed):
        wal.synced(number)
    with pytest.raises(DiskFailed):
        wal.write_round()
    wal.close()
    assert fs.syncs == syncs, "a failed sync was tried again"


def test_after_a_failed_sync_the_page_cache_is_not_believed() -> None:
    """The next process reads the lost group commit from the cache: it must make it durable
    itself."""
    for seed in range(20):
        fs = disk(seed)
        wal = filled(fs, 3)
        wal.stage_entries(7, [entry(4, b"only cached")])
        wal.write_round()
        fs.fail_sync()
        with pytest.raises(DiskFailed):
            wal.sync_job()()
        fs.kill()
        _, recovered = open_wal(fs)
        assert recovered.groups[7].last_index == 4
        fs.crash()
        _, recovered = open_wal(fs)
        assert recovered.groups[7].last_index == 4


def test_witness_whose_first_sync_failed_becomes_durable() -> None:
    fs = disk()
    fs.fail_sync()
    with pytest.raises(DiskFailed):
        open_wal(fs)
    fs.kill()
    filled(fs, 3).close()
    fs.crash()
    assert last_synced(fs, "wal") >= 3


def test_reused_segment_keeps_no_block_of_a_failed_shutdown() -> None:
    """The shutdown's marker begins a new block, and the next start copies nothing."""
    fs, probe, path = disk(), disk(), "wal/0000000000000001.wal"
    filled(probe, 1, size=0)
    wal = filled(fs, 1, size=fs.page_bytes - probe.size(path))
    fs.on_sync = lambda name: name == path and fs.size(path) > fs.page_bytes and fs.fail_sync()
    with suppress(DiskFailed):
        wal.close()
    assert fs.faults.raised
    fs.on_sync = len
    fs.kill()
    wal, recovered = open_wal(fs)
    assert recovered.clean
    wal.stage_checkpoint(7, Checkpoint(position(1), b""))
    durable(wal)
    sequence = next(wal.retirable()).sequence
    wal.carry_forward(sequence)
    durable(wal)
    assert wal.recycle(sequence)
    durable(wal)
    wal.prepare_spare_job()()
    for index in range(2, 26):
        wal.stage_entries(7, [entry(index, b"paid" * 250)])
        durable(wal)
    assert b"paid" in fs.open(path).pread(fs.page_bytes, fs.page_bytes)
    fs.crash()
    assert open_wal(fs)[1].groups[7].last_index == 25


def test_logs_survive_each_failed_sync_with_a_restart_and_a_later_power_loss() -> None:
    for number in count(1):
        driver = Driver(VirtualDisk(Random(number), page_bytes=512), Random(1))
        driver.disk.fail_sync(number)
        with suppress(DiskFailed, OSError):
            driver.start()
            for _ in range(100):
                driver.step()
        if not driver.disk.faults.raised:
            break
        driver.disk.kill()
        driver.start()
        for _ in range(60):
            driver.step()
        driver.disk.crash()
        driver.start()
    assert number > 30


def test_a_failed_write_is_final() -> None:
    fs = disk()
    wal = filled(fs, 3)
    wal.stage_entries(7, [entry(4)])
    fs.fail_write()
    with pytest.raises(DiskFailed):
        wal.write_round()
    with pytest.raises(DiskFailed):
        wal.write_round()
    with pytest.raises(DiskFailed):
        wal.sync_job()()


def test_a_full_disk_stops_spares_only() -> None:
    fs = disk()
    wal = filled(fs, 2)
    fs.capacity_bytes = 16 * 1024
    job = wal.prepare_spare_job()
    assert job is not None
    job()
    assert "no space" in wal.statistics().spare_failed
    assert wal.room_bytes() == 0
    assert fs.listdir("wal") == ["0000000000000001.wal", "witness"]
    assert wal.prepare_spare_job() is None
    wal.stage_entries(7, [entry(3)])
    durable(wal)
    fs.capacity_bytes = None
    job = wal.prepare_spare_job()
    assert job is not None
    job()
    assert wal.statistics().spare_failed == ""
    assert wal.room_bytes() == 16 * 1024 - 512
