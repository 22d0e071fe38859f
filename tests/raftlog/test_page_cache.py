"""Every way of reading without a wait tells cold pages from those in memory."""

import errno
import os
import threading
from contextlib import closing

import pytest
import trio

from raftlog.disk.fs import OsFileSystem
from raftlog.host import TrioReactor
from raftlog.system import page_cache

SIZE = 4 << 20
DATA = bytes(range(256)) * (SIZE // 256)


def refuse(*arguments):
    raise OSError(errno.EOPNOTSUPP, "refused")


@pytest.fixture(params=["nowait", "refused", "portable"])
def file(request, monkeypatch, tmp_path):
    if request.param == "refused":
        monkeypatch.setattr(os, "preadv", refuse, raising=False)
    elif request.param == "portable":
        monkeypatch.delattr(os, "RWF_NOWAIT", raising=False)
    with closing(OsFileSystem(tmp_path).open("f", create=True)) as file:
        file.pwrite([DATA], 0)
        yield file


@pytest.mark.parametrize("length", [0, 1, 5000, 100_000, SIZE + 1])
def test_what_is_in_memory_is_read(file, length):
    for at in (0, 4097, SIZE - 1, SIZE, SIZE + 5000):
        found = file.pread_nowait(length, at)
        assert type(found) is bytes and found == DATA[at : at + length]


def test_what_was_read_once_is_not_in_memory(file):
    file.sync()
    assert file.pread_once(SIZE, 0) == DATA
    if page_cache.is_resident(file.fileno(), SIZE, 0):
        pytest.skip("this file system keeps all pages in memory")
    assert file.pread_nowait(10, SIZE) == b""
    assert file.pread_nowait(SIZE, 0) is None
    assert file.pread(10, 0) == file.pread_nowait(10, 0) == DATA[:10]
    assert file.pread_nowait(SIZE, 0) is None


def test_a_system_that_does_not_tell_is_read_at_once(file, monkeypatch):
    monkeypatch.setattr(page_cache, "_mincore", lambda: None)
    assert file.pread_nowait(10, 0) == DATA[:10]


async def test_a_read_that_hangs_delays_neither_other_reads_nor_the_end():
    reactor, hang, errors, done = TrioReactor(), threading.Event(), [], trio.Event()
    async with trio.open_nursery() as nursery:
        await nursery.start(reactor.run)
        reactor.offload_read(hang.wait, errors.append)
        reactor.offload_read(refuse, lambda error: (errors.append(error), done.set()))
        await done.wait()
        nursery.cancel_scope.cancel()
    hang.set()
    assert [error.errno for error in errors] == [errno.EOPNOTSUPP]
