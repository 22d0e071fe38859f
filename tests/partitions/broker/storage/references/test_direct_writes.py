"""A follower's large appends wait in a queue for their sync, which writes them past the page cache.
Nobody can tell, not after a crash either."""

import errno
from contextlib import closing
from itertools import count
from random import Random

import pytest

from partitions.broker.storage import FileCache, file_system
from partitions.broker.storage.file_system import PartitionFile, PartitionFileSystem
from partitions.broker.storage.log import partition_log
from partitions.broker.storage.readers.pool import ReadLimits, ReadPool
from partitions.broker.storage.syncing import SyncState
from partitions.broker.storage.write_queue import WriteQueue
from raftlog.errors import CorruptLog, DiskFailed, WouldBlock
from raftlog.testing.disk import VirtualDisk, VirtualFile
from raftlog.testing.reactor import VirtualReactor
from tests.kits.soak import first
from tests.partitions.broker.storage.references.crashes import WAYS, cut_everywhere, recover, story
from tests.partitions.broker.storage.references.follower import (
    AMPLE,
    CREATION,
    LARGE,
    SEGMENT,
    SMALL,
    Follower,
)

PATH = "segment"


@pytest.fixture(autouse=True)
def small_sizes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(partition_log, "DIRECT_BYTES_MIN", LARGE)
    monkeypatch.setattr(partition_log, "DIRECT_FREE_BYTES", 0)
    monkeypatch.setattr(file_system, "CACHED_AFTER_READ", 0)


def content(disk: VirtualDisk, path: str = PATH) -> bytes:
    with closing(disk.open(path)) as file:
        return file.pread(file.size(), 0)


def test_the_sync_writes_a_large_batch_and_the_small_ones_behind_it() -> None:
    follower = Follower(**AMPLE).warm_up()
    disk, partition = follower.disk, follower.partitions[1]
    before = disk.size(SEGMENT)
    for size in (5 * LARGE, SMALL):
        partition.append(size)
        follower.run(0)
    assert (disk.size(SEGMENT), partition.promised) == (before, 1)
    follower.run()
    assert (disk.size(SEGMENT), partition.promised) == (partition.log.size_bytes, 3)
    assert disk.direct_bytes == disk.size(SEGMENT) - before
    assert disk.open(SEGMENT).pread_nowait(5 * LARGE, before) is None
    partition.append(SMALL)
    follower.run(0)
    assert disk.size(SEGMENT) == partition.log.size_bytes
    assert partition.entries() == list(partition.sent.values())


def test_a_sealed_segment_is_whole_for_other_processes() -> None:
    follower = Follower(segment_bytes=6 * LARGE).warm_up()
    partition = follower.partitions[1]
    for size in (LARGE, 4 * LARGE):
        partition.append(size)
        follower.run(0)
    sealed, _ = partition.log.segments
    assert follower.disk.direct_bytes
    assert follower.disk.size(f"{CREATION.path(1)}/{0:020d}.log") == sealed.size


@pytest.mark.parametrize("seed", range(20))
def test_every_way_to_read_sees_every_write(seed: int) -> None:
    random, reactor = Random(seed), VirtualReactor(seed)
    disk = VirtualDisk(random, page_bytes=512)
    pool = ReadPool(disk, reactor.process("broker"), ReadLimits(chunk_bytes=512))
    files = FileCache(disk, pool=pool)
    state, model = SyncState(files, ""), bytearray()
    for _ in range(60):
        action, data = random.randrange(10), random.randbytes(random.randint(1, 1500))
        at = random.randint(0, len(model))
        if action < 5:
            (state.write_direct if action < 3 else state.write)(PATH, [data], len(model))
            model += data
            assert files.size(PATH) == len(model)
        elif action == 5:
            state.cut(PATH, at, len(model))
            del model[at:]
        elif model and action == 6:
            with closing(random.choice((files.fs.open, files.fs.try_open))(PATH)) as other:
                assert other.pread(len(model), at) == model[at:]
        elif model and action == 7:
            assert files.read(PATH, len(model) - at, at) == model[at:]
        elif model and action == 8:
            assert without_waiting(files, reactor, len(model) - at, at) == model[at:]
        elif model:
            state.job()()
            assert content(disk) == model
    assert disk.direct_bytes


def without_waiting(files: FileCache, reactor: VirtualReactor, length: int, at: int) -> bytes:
    for _ in range(20):
        try:
            with files.nowait():
                return files.read(PATH, length, at)
        except WouldBlock as blocked:
            blocked.wait(lambda error: None)
        reactor.run_until(reactor.now_us() + 100_000)
    raise AssertionError("the read does not end")


@pytest.mark.parametrize("is_direct", [False, True])
def test_what_comes_during_a_direct_write_follows_it(is_direct: bool, monkeypatch) -> None:
    """An ordinary write may have no sync after it, and must not stay in memory."""
    disk = VirtualDisk(Random(0))
    queue, write = WriteQueue(disk.open(PATH, create=True)), VirtualFile.pwrite_direct

    def slowly(file, buffers, offset):
        if not offset:
            (queue.add if is_direct else queue.pwrite)([b"second"], 5)
            assert not content(disk)
        write(file, buffers, offset)

    monkeypatch.setattr(VirtualFile, "pwrite_direct", slowly)
    queue.add([b"first"], 0)
    queue.finish()
    assert content(disk) == (b"first" if is_direct else b"firstsecond")
    assert (queue.holds(5), queue.holds(6)) == (False, is_direct)
    queue.finish()
    assert content(disk) == b"firstsecond"


def test_a_file_that_is_read_stays_in_the_page_cache(monkeypatch) -> None:
    monkeypatch.setattr(file_system, "CACHED_AFTER_READ", 2)
    file = PartitionFileSystem(VirtualDisk(Random(0))).open(PATH, create=True)
    file.pread_nowait(1, 0)
    assert [file.queue([b"x"], at) is None for at in range(3)] == [True, True, False]


def test_a_write_that_has_failed_for_a_reader_fails_the_sync() -> None:
    disk = VirtualDisk(Random(0))
    file = PartitionFileSystem(disk).open(PATH, create=True)
    queue = file.queue([b"lost"], 0)
    disk.fail_write(code=errno.ENOSPC)
    for call in (queue.finish, file.sync):
        with pytest.raises(OSError, match="No space"):
            call()


def test_a_crash_after_some_calls() -> None:
    follower = Follower(2)
    story(follower, 2)
    assert follower.disk.direct_bytes
    cut_everywhere(2, WAYS, stride=17)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(1, 5))
def test_a_crash_after_every_call(seed: int) -> None:
    cut_everywhere(seed, WAYS)


def test_a_failure_of_every_direct_write(monkeypatch) -> None:
    write = VirtualFile.pwrite_direct
    for number in count(1):
        follower, calls = Follower(2), count(1)

        def failing(file, buffers, offset, calls=calls, number=number):
            if next(calls) == number:
                file._disk.fail_write()
            write(file, buffers, offset)

        monkeypatch.setattr(VirtualFile, "pwrite_direct", failing)
        try:
            story(follower, 2)
        except DiskFailed, OSError:
            recover(follower, "kill", Random(number))
        else:
            assert 1 < number == next(calls)
            return


def writes_after_the_sync(patch) -> None:
    def sync(self):
        self._file.sync()
        if self._queue is not None:
            self._queue.finish()

    patch.setattr(PartitionFile, "sync", sync)


def takes_a_direct_write_for_a_sync(patch) -> None:
    sync = PartitionFile.sync
    patch.setattr(PartitionFile, "sync", lambda f: f._queue.finish() if f._queue else sync(f))


def leaves_the_queue_unwritten(patch) -> None:
    patch.setattr(PartitionFile, "sync", lambda self: self._file.sync())


MUTANTS = (writes_after_the_sync, takes_a_direct_write_for_a_sync, leaves_the_queue_unwritten)


@pytest.mark.parametrize("mutant", first(1, MUTANTS, pytest.mark.guard))
def test_a_mutant_is_caught(mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    mutant(monkeypatch)
    with pytest.raises((AssertionError, CorruptLog)) as caught:
        cut_everywhere(2, ("power",), stride=5)
    assert "restart" in [frame.name for frame in caught.traceback]
