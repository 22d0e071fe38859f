"""quorate's file system on failing disks."""

import errno
from contextlib import closing
from pathlib import Path
from random import Random

import pytest

from jepsen.disks.disk import NodeDisk
from jepsen.disks.fault_flags import ERROR, FULL, SLOW
from jepsen.disks.unsynced_pages import PAGE_BYTES
from jepsen.mutants import faulty_file_system
from jepsen.mutants.faulty_file_system import replace_disk
from raftlog.disk.fs import OsFile, OsFileSystem
from raftlog.testing.disk import SECTOR_BYTES

SIZE = 3 * PAGE_BYTES


@pytest.fixture
def disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> NodeDisk:
    """A disk whose node is this process."""
    disk = NodeDisk(tmp_path / "disk", tmp_path / "files")
    replace_disk(monkeypatch, disk.directory)
    return disk


@pytest.fixture
def fs(disk: NodeDisk) -> OsFileSystem:
    return OsFileSystem(disk.files)


def sectors(content: bytes, size: int) -> list[bytes]:
    """A file of this size."""
    content = content[:size].ljust(size, b"\0")
    return [content[at : at + SECTOR_BYTES] for at in range(0, size, SECTOR_BYTES)]


def change(file: OsFile, random: Random) -> None:
    if random.random() < 0.2:
        file.truncate(random.randrange(SIZE))
        return
    data = random.randbytes(random.choice((10, PAGE_BYTES, SIZE)))
    write = file.pwrite_direct if data[0] % 2 else file.pwrite
    write([data[:5], data[5:]], random.randrange(SIZE))


@pytest.mark.parametrize("seed", range(20))
def test_a_loss_of_power_may_take_back_all_that_was_not_synced(
    disk: NodeDisk, fs: OsFileSystem, seed: int
) -> None:
    random = Random(seed)
    file = fs.open("log", create=True)
    for _ in range(3):
        change(file, random)
    file.sync()
    synced = (disk.files / "log").read_bytes()
    for _ in range(3):
        change(file, random)
    disk.lose_power(random, everything=True)
    assert (disk.files / "log").read_bytes() == synced


@pytest.mark.parametrize("seed", range(20))
def test_a_loss_of_power_takes_back_what_was_not_synced(
    disk: NodeDisk, fs: OsFileSystem, seed: int
) -> None:
    random = Random(seed)
    file = fs.open("log", create=True)
    for _ in range(3):
        change(file, random)
    file.sync()
    synced = (disk.files / "log").read_bytes()
    for _ in range(seed % 3):
        change(file, random)
    last = (disk.files / "log").read_bytes()
    disk.lose_power(random)
    found = (disk.files / "log").read_bytes()
    assert min(len(synced), len(last)) <= len(found) <= max(len(synced), len(last))
    contents = (sectors(content, len(found)) for content in (found, synced, last))
    assert all(left in (old, new) for left, old, new in zip(*contents, strict=True))


def test_a_node_that_is_set_not_to_sync_loses_its_writes(disk: NodeDisk) -> None:
    with closing(OsFileSystem(disk.files, sync=False).open("log", create=True)) as file:
        file.pwrite([b"acknowledged"], 0)
        file.sync()
    disk.lose_power(Random(1), everything=True)
    assert (disk.files / "log").read_bytes() == b""


def test_all_of_it_may_be_lost_or_kept(disk: NodeDisk, fs: OsFileSystem) -> None:
    left = set()
    for seed in range(20):
        file = fs.open(f"{seed}", create=True)
        file.pwrite([b"x"], 0)
        disk.lose_power(Random(seed))
        left.add((disk.files / f"{seed}").read_bytes())
        file.close()
    assert left == {b"", b"\0", b"x"}


def test_what_is_written_during_a_sync_is_not_safe_after_it(
    disk: NodeDisk, fs: OsFileSystem, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(OsFile, "sync", lambda self: self.pwrite([b"new"], 0))
    left = set()
    for seed in range(10):
        file = fs.open(f"{seed}", create=True)
        file.pwrite([b"old"], 0)
        file.sync()
        disk.lose_power(Random(seed))
        left.add((disk.files / f"{seed}").read_bytes())
        file.close()
    assert left == {b"old", b"new"}


def test_a_file_does_not_inherit_the_undo_log_of_a_removed_one(
    disk: NodeDisk, fs: OsFileSystem
) -> None:
    for _ in range(3):  # the inode is reused immediately
        file = fs.open("log", create=True)
        file.pwrite([b"x" * SIZE], 0)
        fs.unlink("log")
        file.close()
    file = fs.open("log", create=True)
    file.sync()
    disk.lose_power(Random(1))
    assert (disk.files / "log").read_bytes() == b""


def test_a_full_disk_keeps_what_it_has(disk: NodeDisk, fs: OsFileSystem) -> None:
    file = fs.open("log", create=True)
    file.pwrite([b"1234"], 0)
    disk.set(FULL, 1)
    file.pwrite([b"5678"], 0)
    with pytest.raises(OSError) as refused:
        file.pwrite([b"90"], 3)
    assert (refused.value.errno, fs.free_bytes()) == (errno.ENOSPC, 0)
    disk.heal()
    file.pwrite([b"90"], 3)
    assert (file.pread(9, 0), fs.free_bytes() > 0) == (b"56790", True)


def test_one_sync_fails(disk: NodeDisk, fs: OsFileSystem) -> None:
    file = fs.open("log", create=True)
    disk.set(ERROR, 1)
    with pytest.raises(OSError) as failed:
        file.sync()
    assert failed.value.errno == errno.EIO
    file.sync()


def test_a_slow_disk_has_only_the_end_of_a_file_in_memory(disk, fs, monkeypatch):
    waits = []
    monkeypatch.setattr(faulty_file_system.time, "sleep", waits.append)
    with closing(fs.open("f", create=True)) as file:
        file.pwrite([bytes(SIZE)], 0)
    disk.set(SLOW, 30)
    with closing(fs.try_open("f")) as file:
        assert file.pread_nowait(1, SIZE - 1) == b"\0"
        assert file.pread_nowait(1, 0) is None
        assert (file.pread_once(1, 0), waits) == (b"\0", [0.3])
