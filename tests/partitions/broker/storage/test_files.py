"""What the operating system says of names that are not what they were, and what is made of it."""

import errno
from collections.abc import Callable
from pathlib import Path
from random import Random

import pytest

from partitions.broker.storage import PartitionLog
from partitions.broker.storage.file_system import PartitionFileSystem
from partitions.broker.storage.files import FileCache, FileLimits
from raftlog.disk import OsFileSystem
from raftlog.errors import CorruptLog, Inaccessible
from raftlog.testing.disk import VirtualDisk
from tests.kits.broker.storage import CREATION, TINY

Use = Callable[[PartitionFileSystem], object]


@pytest.mark.parametrize(
    ("use", "text"),
    [
        (lambda fs: fs.open("gone/1.log", create=True), "No such file"),
        (lambda fs: fs.open("gone.log"), "No such file"),
        (lambda fs: fs.open("file/1.log"), "Not a directory"),
        (lambda fs: fs.open("directory"), "Is a directory"),
        (lambda fs: fs.open("loop"), "symbolic links"),
        (lambda fs: fs.listdir("gone"), "No such file"),
        (lambda fs: fs.listdir("file"), "Not a directory"),
        (lambda fs: fs.mkdir("file"), "File exists"),
        (lambda fs: fs.rename("gone", "file"), "No such file"),
        (lambda fs: fs.rename("file", "directory"), "Is a directory"),
        (lambda fs: fs.unlink("gone"), "No such file"),
        (lambda fs: fs.unlink("directory"), "Is a directory"),
        (lambda fs: fs.rmtree("file"), "Not a directory"),
        (lambda fs: fs.sync_directory("gone"), "No such file"),
        (lambda fs: fs.sync_directory("file"), "Not a directory"),
    ],
)
def test_a_name_that_is_not_what_it_was_is_corrupt(tmp_path: Path, use: Use, text: str) -> None:
    (tmp_path / "directory").mkdir()
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to("loop")
    with pytest.raises(CorruptLog, match=text):
        use(PartitionFileSystem(OsFileSystem(tmp_path)))


class Failing(VirtualDisk):
    """Every call fails with one error."""

    def __init__(self, code: int) -> None:
        self.code = code

    def __getattribute__(self, name: str) -> object:
        code = object.__getattribute__(self, "code") if name != "free_bytes" else 0

        def fail(*_: object, **__: object) -> None:
            raise OSError(code, "injected")

        return fail


READS: list[Use] = [
    lambda fs: fs.open("a"),
    lambda fs: fs.exists("a"),
    lambda fs: fs.listdir("a"),
]
CHANGES: list[Use] = [
    lambda fs: fs.mkdir("a"),
    lambda fs: fs.rename("a", "b"),
    lambda fs: fs.unlink("a"),
    lambda fs: fs.rmtree("a"),
    lambda fs: fs.sync_directory("a"),
]


@pytest.mark.parametrize("code", [errno.EACCES, errno.EPERM, errno.EROFS])
@pytest.mark.parametrize("use", READS + CHANGES)
def test_what_is_forbidden_is_not_damaged(use: Use, code: int) -> None:
    with pytest.raises(Inaccessible, match="start again"):
        use(PartitionFileSystem(Failing(code)))


@pytest.mark.parametrize("use", READS)
def test_a_read_that_fails_is_corrupt(use: Use) -> None:
    with pytest.raises(CorruptLog):
        use(PartitionFileSystem(Failing(errno.EIO)))


@pytest.mark.parametrize("use", CHANGES)
def test_a_change_or_a_sync_that_fails_stays_an_error_of_the_disk(use: Use) -> None:
    with pytest.raises(OSError, match="injected"):
        use(PartitionFileSystem(Failing(errno.EIO)))


@pytest.mark.parametrize("code", [errno.ENOSPC, errno.EMFILE])
@pytest.mark.parametrize("use", READS + CHANGES)
def test_what_is_no_partitions_own_stays_an_error_of_the_disk(use: Use, code: int) -> None:
    with pytest.raises(OSError, match="injected"):
        use(PartitionFileSystem(Failing(code)))


def test_pinned_files_come_on_top_of_the_limit() -> None:
    disk = VirtualDisk(Random(1))
    cache = FileCache(disk, FileLimits(idle=2))
    pinned = [cache.pin(f"pinned{number}") for number in range(5)]
    idle = [cache.get(f"idle{number}", create=True) for number in range(3)]
    assert [cache.get(f"idle{number}") is idle[number] for number in (2, 1)] == [True, True]
    assert cache.get("idle0") is not idle[0]
    assert all(cache.get(f"pinned{number}") is file for number, file in enumerate(pinned))
    for file in pinned:
        cache.release(file)
    assert cache.get("pinned4") is pinned[4]
    assert cache.get("pinned0") is not pinned[0]


def lost_logs(seed):
    """Of logs that share their files' cache, those that a power loss takes after their sync. The
    third is created while the directory of all is being synced for the first."""
    disk = VirtualDisk(Random(seed))
    disk.mkdir("all")
    disk.sync_directory("")
    files, logs, sync_directory = FileCache(disk), [], disk.sync_directory

    def create():
        logs.append(PartitionLog.create(disk, f"all/{len(logs)}", TINY, CREATION, files=files))

    def create_meanwhile(path):
        sync_directory(path)
        if path == "all" and len(logs) == 2:
            create()

    disk.sync_directory = create_meanwhile
    create()
    create()
    for log in logs:
        log.sync_job()()
    disk.crash()
    return [log.path for log in logs if not disk.exists(log.path)]


def count_later_directories(self, parent, number):
    """The mutant takes a directory for durable that was made after the sync had begun."""
    if number > self._durable_directories.get(parent, 0):
        self.fs.sync_directory(parent)
        self._durable_directories[parent] = self._directories


def test_a_shared_sync_of_the_parent_serves_only_the_logs_that_were_there(monkeypatch):
    assert not any(map(lost_logs, range(20)))
    monkeypatch.setattr(FileCache, "sync_parent", count_later_directories)
    assert any(map(lost_logs, range(20)))
