"""Errors that are no damage name the path and the cure."""

from __future__ import annotations

import errno
import os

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
