"""Files that are closed before they are synced: as durable, and no lost write goes unnoticed."""

import errno
from random import Random

import pytest

from partitions.broker.storage import FileCache, FileLimits
from partitions.broker.storage.syncing import SyncState
from raftlog.errors import CorruptLog
from raftlog.testing.disk import VirtualDisk


def few(seed: int = 0, pinned: int = 0) -> tuple[VirtualDisk, SyncState]:
    disk = VirtualDisk(Random(seed))
    disk.mkdir("log")
    disk.descriptors_max = pinned + 2 + 1
    return disk, SyncState(FileCache(disk, FileLimits(idle=2, pinned=pinned)), "log")


@pytest.mark.parametrize("seed", range(20))
def test_a_job_makes_many_files_durable_with_few_descriptors(seed: int) -> None:
    random = Random(seed)
    disk, state = few(seed, pinned=seed % 4)
    contents = {f"log/{number}": b"" for number in range(12)}
    jobs = []
    for _ in range(200):
        path, action = random.choice(list(contents)), random.random()
        old, data = contents[path], random.randbytes(random.randrange(1, 3000))
        at = random.randrange(len(old) + 1)
        if action < 0.7:
            state.write(path, [data[:1], data[1:]], len(old))
            contents[path] += data
        elif action < 0.75:
            state.write(path, [data], at)
            contents[path] = old[:at] + data + old[at + len(data) :]
        elif action < 0.85:
            state.cut(path, at, len(old))
            contents[path] = old[:at]
        elif action < 0.95:
            jobs.append(state.job())
        elif jobs:
            jobs.pop(0)()
    for job in [*jobs, state.job()]:
        job()
    assert state.files.pinned == 0
    disk.crash()
    disk.descriptors_max = None
    assert {path: disk.open(path).pread(1 << 30, 0) for path in contents} == contents


@pytest.mark.parametrize("then", ["nothing", "append", "cut"])
def test_a_write_that_the_kernel_lost_without_an_error_is_a_failed_sync(then: str) -> None:
    disk, state = few()
    state.write("log/a", [b"durable"], 0)
    state.job()()
    state.write("log/a", [b"lost"], 7)
    disk.flip_bit("log/a", 8)

    def go_on() -> None:
        if then == "append":
            state.write("log/a", [b"more"], 11)
        elif then == "cut":
            state.cut("log/a", 10, 11)
        state.job()()

    with pytest.raises(OSError, match="differ from what was written") as caught:
        go_on()
    assert caught.value.errno == errno.EIO


def test_what_the_opening_of_a_log_wrote_is_checked_too() -> None:
    disk, state = few()
    state.files.get("log/a", create=True).pwrite([b"start"], 0)
    state.touch("log/a")
    disk.flip_bit("log/a", 0)
    with pytest.raises(OSError, match="differ from what was written"):
        state.job()()


def test_a_file_that_waits_for_its_removal_is_synced_by_an_earlier_job() -> None:
    disk, state = few()
    state.write("log/a", [b"lost"], 0)
    earlier = state.job()
    state.job(b"manifest", ["log/a"])
    disk.flip_bit("log/a", 0)
    with pytest.raises(OSError, match="differ from what was written"):
        earlier()


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_job_does_not_miss_a_file_that_the_log_has_removed(is_replaced: bool) -> None:
    disk, state = few()
    state.write("log/a", [b"first"], 0)
    job = state.job()
    state.files.forget("log/a")
    disk.unlink("log/a")
    if is_replaced:
        state.create("log/a", [b"second"])
    job()
    state.job()()
    assert disk.listdir("log") == ["a"] * is_replaced


def test_a_file_that_somebody_else_has_removed_is_damage() -> None:
    disk, state = few()
    state.write("log/a", [b"first"], 0)
    disk.unlink("log/a")
    with pytest.raises(CorruptLog, match="log/a cannot be opened"):
        state.job()()
