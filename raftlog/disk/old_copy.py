"""The mark of a directory that was found to be an old copy of itself.

Not every peer may know that (`raftlog.engine.network.identities`), so the mark keeps the directory
from starting again. It is a text file with the reason.
"""

from __future__ import annotations

from contextlib import closing
from typing import Final

from raftlog.disk.fs import replace_file
from raftlog.errors import CorruptLog
from raftlog.seams import FileSystem

FILE_NAME: Final = "old-copy"
_BYTES_MAX: Final = 4096


def mark_old_copy(fs: FileSystem, reason: str) -> None:
    """Write the mark durably. Raises OSError and DiskFailed."""
    replace_file(fs, FILE_NAME, f"{reason}\n".encode())


def remove_mark(fs: FileSystem) -> None:
    """Let the directory start again, durably. Raises OSError."""
    if fs.exists(FILE_NAME):
        fs.unlink(FILE_NAME)
    fs.sync_directory("")


def refuse_old_copy(fs: FileSystem) -> None:
    """Raise CorruptLog if the directory has the mark."""
    if fs.exists(FILE_NAME):
        with closing(fs.open(FILE_NAME)) as file:
            reason = bytes(file.pread(_BYTES_MAX, 0)).decode(errors="replace").strip()
        raise CorruptLog(f"{FILE_NAME}: {reason or 'this directory is an old copy of itself'}")
