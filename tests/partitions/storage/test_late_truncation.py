"""Files whose truncation is postponed behave like others, and are cut only if that is needed."""

from __future__ import annotations

from random import Random

import pytest

from partitions.storage.file_system import PartitionFileSystem
from raftlog.disk.fs import OsFile, OsFileSystem
from raftlog.testing.disk import VirtualDisk


def content(disk, name):
    file = disk.open(name)
    return file.pread(file.size(), 0)


@pytest.mark.parametrize("seed", range(40))
def test_nothing_shows_that_a_truncation_is_postponed(seed):
    random, disk = Random(seed), VirtualDisk(Random(seed))
    disk.mkdir("d")
    fs, model = PartitionFileSystem(disk), bytearray(b"x" * 50)
    disk.open("d/a", create=True).pwrite([bytes(model)], 0)
    with fs.truncating_late():
        for _ in range(12):
            file, at = fs.open("d/a", create=True), random.randrange(len(model) + 3)
            step = random.choice(["cut", "write"] * 4 + ["sync", "rename", "unlink", "rmtree"])
            if step == "cut":
                file.truncate(at)
                model = model[:at].ljust(at, b"\0")
            elif step == "write":
                file.pwrite([data := random.randbytes(7)], at)
                model = model[:at].ljust(at, b"\0") + data + model[at + 7 :]
            elif step == "sync":
                file.sync()
                assert content(disk, "d/a") == model
            elif step == "rename":
                fs.rename("d/a", "d/b")
                assert content(fs, "d/b") == model
                fs.rename("d/b", "d/a")
            else:
                fs.unlink("d/a") if step == "unlink" else fs.rmtree("d")
                fs.mkdir("d")
                file, model = fs.open("d/a", create=True), bytearray()
            assert (file.size(), file.pread(999, 0)) == (len(model), model)
    assert content(disk, "d/a") == model
    file.truncate(0)
    assert content(disk, "d/a") == b""


@pytest.mark.parametrize("seed", range(10))
def test_a_file_that_is_written_again_after_a_failed_sync_is_durable_once_synced(seed):
    disk = VirtualDisk(Random(seed))
    file = disk.open("a", create=True)
    disk.sync_directory("")
    file.pwrite([b"before"], 0)
    disk.fail_sync()
    with pytest.raises(OSError, match="injected"):
        file.sync()
    disk.kill()
    fs = PartitionFileSystem(disk)
    with fs.truncating_late():
        file = fs.open("a")
        file.truncate(0)
        file.pwrite([b"behind"], 0)
    file.sync()
    disk.crash()
    assert content(disk, "a") == b"behind"


def test_a_file_that_is_written_again_up_to_its_end_keeps_its_blocks(tmp_path, monkeypatch):
    sizes, truncate = [], OsFile.truncate
    monkeypatch.setattr(OsFile, "truncate", lambda f, size: truncate(f, size) or sizes.append(size))
    (tmp_path / "a").write_bytes(b"before")
    fs = PartitionFileSystem(OsFileSystem(tmp_path))
    with fs.truncating_late():
        file = fs.open("a")
        file.truncate(2)
        file.pwrite([b"hind"], 2)
        file.close()
    assert (tmp_path / "a").read_bytes() == b"behind"
    assert sizes == [len(b"before") - 1]
