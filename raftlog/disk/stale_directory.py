"""Marks a data directory that was found to be stale: replaced by an earlier copy of itself.

Only some peers may be able to notice that (`raftlog.engine.network.identities`), so a marker file
keeps the directory from starting again. The file has the reason as text.
"""

from contextlib import closing
from typing import Final

from raftlog.disk.fs import replace_file
from raftlog.errors import CorruptLog
from raftlog.seams import FileSystem

FILE_NAME: Final = "old-copy"  # the stored spelling
_BYTES_MAX: Final = 4096


def mark_stale(fs: FileSystem, reason: str) -> None:
    """Durably mark the data directory as stale (replaced by an earlier copy of itself), so that no
    node can start on it. Raises OSError and DiskFailed."""
    replace_file(fs, FILE_NAME, f"{reason}\n".encode())


def remove_marker(fs: FileSystem) -> None:
    """Durably remove the file that marks the data directory as an outdated copy of itself, so that
    a node can start on it again. Raises OSError."""
    if fs.exists(FILE_NAME):
        fs.unlink(FILE_NAME)
    fs.sync_directory("")


def refuse_stale_directory(fs: FileSystem) -> None:
    """Raise CorruptLog, with the recorded reason, if the data directory is marked as stale
    (replaced by an earlier copy of itself)."""
    if fs.exists(FILE_NAME):
        with closing(fs.open(FILE_NAME)) as file:
            reason = bytes(file.pread(_BYTES_MAX, 0)).decode(errors="replace").strip()
        raise CorruptLog(f"{FILE_NAME}: {reason or 'this directory is stale'}")
