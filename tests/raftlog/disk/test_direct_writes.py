"""Direct writes give a real file the same bytes as ordinary ones, whatever the system allows."""

import errno
import os
import subprocess
import sys
from collections import deque
from contextlib import closing
from random import Random

import pytest

from raftlog.disk.fs import OsFileSystem
from raftlog.system import direct_writes
from raftlog.system.direct_writes import BLOCK_BYTES

SIZES = (1, BLOCK_BYTES - 1, BLOCK_BYTES, BLOCK_BYTES + 1, 4 * BLOCK_BYTES, 9 * BLOCK_BYTES + 7)


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setattr(direct_writes, "BUFFER_BYTES", 4 * BLOCK_BYTES)
    monkeypatch.setattr(direct_writes, "_buffers", deque())
    with closing(OsFileSystem(tmp_path).open("file", create=True)) as opened:
        yield opened


def append_and_compare(file) -> None:
    random, model = Random(1), b""
    for _ in range(20):
        buffers = [random.randbytes(size) for size in random.choices(SIZES, k=random.randint(1, 3))]
        file.pwrite_direct(buffers, len(model))
        model += b"".join(buffers)
        assert file.size() == len(model)
        assert file.pread(len(model), 0) == model


def test_only_whole_blocks_go_directly_and_no_page_both_ways(file, monkeypatch) -> None:
    monkeypatch.setattr(os, "O_DIRECT", 0, raising=False)  # so that every file system takes it
    pwrite, blocks = os.pwrite, {True: set(), False: set()}

    def noted(descriptor, data, offset):
        is_direct = descriptor != file.fileno()
        assert not is_direct or offset % BLOCK_BYTES == len(data) % BLOCK_BYTES == 0
        assert is_direct or len(data) < BLOCK_BYTES
        blocks[is_direct].update(
            range(offset // BLOCK_BYTES, -(-(offset + len(data)) // BLOCK_BYTES))
        )
        return pwrite(descriptor, data, offset)

    monkeypatch.setattr(os, "pwrite", noted)
    append_and_compare(file)
    assert len(blocks[True]) > len(blocks[False]) > 0
    assert blocks[True].isdisjoint(blocks[False])


@pytest.mark.parametrize("way", ["as it is", "no flag", "refused", "short", "replaced", "removed"])
def test_the_bytes_are_the_same(way: str, file, tmp_path, monkeypatch) -> None:
    pwrite = os.pwrite

    def spoiled(descriptor, data, offset):
        if descriptor == file.fileno():
            return pwrite(descriptor, data, offset)
        if way == "refused":
            raise OSError(errno.EINVAL, "Invalid argument")
        return pwrite(descriptor, data[:BLOCK_BYTES], offset)

    if way == "no flag":
        monkeypatch.delattr(os, "O_DIRECT", raising=False)
    elif way in ("refused", "short"):
        monkeypatch.setattr(os, "pwrite", spoiled)
    elif way in ("replaced", "removed"):
        (tmp_path / "file").unlink()
    if way == "replaced":
        (tmp_path / "file").touch()
    append_and_compare(file)
    assert way != "replaced" or not (tmp_path / "file").read_bytes()


def test_an_error_of_the_device_is_not_hidden_by_a_second_try(file, monkeypatch) -> None:
    def failing(descriptor, data, offset):
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(os, "O_DIRECT", 0, raising=False)
    monkeypatch.setattr(os, "pwrite", failing)
    with pytest.raises(OSError, match="Input/output"):
        file.pwrite_direct([bytes(BLOCK_BYTES)], 0)


FORK = """
import os, sys
from raftlog.system.direct_writes import _buffers, write_direct

os.O_DIRECT = 0
assert write_direct(os.open(sys.argv[1], os.O_RDWR | os.O_CREAT), sys.argv[1], [b"a"], 0)
(buffer,) = _buffers
if not os.fork():
    buffer[0] = len(_buffers)
    os._exit(0)
os.wait()
sys.exit(buffer[0])
"""


def test_a_fork_neither_copies_the_buffers_nor_uses_them(tmp_path) -> None:
    subprocess.run([sys.executable, "-c", FORK, tmp_path / "file"], check=True, timeout=60)
