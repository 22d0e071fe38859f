"""The marker of a directory that was found to be stale: an earlier copy of itself.

Not every peer may know that (`raftlog.engine.network.identities`), so the marker keeps the
directory from starting again. It is a text file with the reason.
"""

from __future__ import annotations

from contextlib import closing
from typing import Final

from raftlog.disk.fs import replace_file
from raftlog.errors import CorruptLog
from raftlog.seams import FileSystem

FILE_NAME: Final = "old-copy"  # the stored spelling
_BYTES_MAX: Final = 4096


def mark_stale(fs: FileSystem, reason: str) -> None:
    """Write the marker durably. Raises OSError and DiskFailed."""
    replace_file(fs, FILE_NAME, f"{reason}\n".encode())


def remove_marker(fs: FileSystem) -> None:
    """Let the directory start again, durably. Raises OSError."""
    if fs.exists(FILE_NAME):
        fs.unlink(FILE_NAME)
    fs.sync_directory("")


def refuse_stale_directory(fs: FileSystem) -> None:
    """Raise CorruptLog if the directory has the marker."""
    if fs.exists(FILE_NAME):
        with closing(fs.open(FILE_NAME)) as file:
            reason = bytes(file.pread(_BYTES_MAX, 0)).decode(errors="replace").strip()
        raise CorruptLog(f"{FILE_NAME}: {reason or 'this directory is stale'}")
