"""Errors that are no damage name the path and the cure."""

import errno
import os
from types import SimpleNamespace

import pytest

from raftlog.disk.fs import OsFileSystem
from raftlog.disk.properties import DirectoryLock


@pytest.mark.parametrize(("code", "cure"), [(errno.EACCES, "chown"), (errno.EROFS, "for writing")])
@pytest.mark.parametrize(
    ("call", "use"),
    [
        ("open", lambda fs: fs.open("a")),
        ("open", lambda fs: fs.sync_directory("a")),
        ("open", lambda fs: DirectoryLock(fs.root).acquire()),
        ("stat", lambda fs: fs.exists("a")),
        ("listdir", lambda fs: fs.listdir("a")),
        ("mkdir", lambda fs: fs.mkdir("a")),
        ("rename", lambda fs: fs.rename("a", "b")),
        ("unlink", lambda fs: fs.unlink("a")),
    ],
)
def test_a_denied_call(tmp_path, call, use, code, cure):
    def deny(*args, **more):
        raise OSError(code, os.strerror(code))

    fs = OsFileSystem(tmp_path)
    with pytest.raises(OSError, match=f"{tmp_path}/.*{cure}") as raised:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(os, call, deny)
            use(fs)
    assert raised.value.errno == code


def test_a_link_to_a_missing_mount(tmp_path):
    (tmp_path / "wal").symlink_to(tmp_path / "disk" / "wal")
    with pytest.raises(OSError, match=f"mounted.*{tmp_path}/wal"):
        OsFileSystem(tmp_path).mkdir("wal")


@pytest.mark.parametrize(
    ("code", "blocks", "inodes", "text"),
    [
        (errno.EDQUOT, 1 << 20, 50, "the way out is to raise the quota"),
        (errno.ENOSPC, 1 << 20, 50, "a quota may be used up"),
        (errno.ENOSPC, 1 << 20, 0, "no free inodes"),
        (errno.ENOSPC, 0, 50, "No space left on device$"),
    ],
)
def test_a_failed_write_names_what_ran_out(code, blocks, inodes, text, tmp_path, monkeypatch):
    def fail(*arguments):
        raise OSError(code, os.strerror(code))

    usage = {"f_blocks": 1 << 20, "f_frsize": 4096, "f_files": 90, "f_favail": inodes}
    monkeypatch.setattr(os, "statvfs", lambda path: SimpleNamespace(f_bavail=blocks, **usage))
    monkeypatch.setattr(os, "pwrite", fail)
    for _ in range(2):  # The first attempt must not keep the lock.
        with pytest.raises(OSError, match=text):
            DirectoryLock(tmp_path).acquire()
