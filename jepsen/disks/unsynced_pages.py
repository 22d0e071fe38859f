"""Logs the synced content of changed pages, so that a power loss can revert them.

Each file has a log named by its inode. An entry is written before the page, and survives the
process in the page cache. The log may miss pages, but never has too many: a page without an entry
is considered synced, which is always possible.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from struct import Struct
from typing import Final, NamedTuple

PAGE_BYTES: Final = 4096
_HEAD: Final = Struct("<QQH")


class UndoRecord(NamedTuple):
    """The synced content of a page, noted at the first change since a sync began."""

    size: int
    """The size of the file."""
    page: int
    content: bytes
    """Shorter than a page at the end of the file."""


class UndoLog:
    """Logs the pages of an open file before they are changed, until the next sync."""

    def __init__(self, directory: Path, file: int, *, fresh: bool) -> None:
        """`fresh`: the file is new, so an old log of the same inode belongs to another file."""
        self._file = file
        path = directory / str(os.fstat(file).st_ino)
        self._undo_log = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
        if fresh:
            os.ftruncate(self._undo_log, 0)
        self._noted: set[int] = set()

    def change(self, start: int, end: int) -> None:
        """Call this before the file changes, grows or shrinks between these offsets."""
        first, last = start // PAGE_BYTES, (max(start + 1, end) - 1) // PAGE_BYTES
        pages = [page for page in range(first, last + 1) if page not in self._noted]
        if not pages:
            return
        size = os.fstat(self._file).st_size
        content = os.pread(self._file, (last - first + 1) * PAGE_BYTES, first * PAGE_BYTES)
        parts = []
        for page in pages:
            at = (page - first) * PAGE_BYTES
            old = content[at : at + PAGE_BYTES]
            parts += [_HEAD.pack(size, page, len(old)), old]
        os.write(self._undo_log, b"".join(parts))
        self._noted.update(pages)

    def begin_sync(self) -> int:
        """Log pages again if they change from now on. Returns the argument for `end_sync`."""
        self._noted = set()
        return os.fstat(self._undo_log).st_size

    def end_sync(self, begun: int) -> None:
        """Remove the pages that were logged before the sync."""
        later = os.pread(self._undo_log, os.fstat(self._undo_log).st_size - begun, begun)
        os.ftruncate(self._undo_log, 0)
        if later:
            os.write(self._undo_log, later)

    def close(self) -> None:
        os.close(self._undo_log)


def read(path: Path) -> Iterator[UndoRecord]:
    """Read a log. A page's first record counts; an incomplete last record is ignored."""
    data = path.read_bytes()
    at = 0
    while at + _HEAD.size <= len(data):
        size, page, length = _HEAD.unpack_from(data, at)
        at += _HEAD.size + length
        if at > len(data):
            return
        yield UndoRecord(size, page, data[at - length : at])
