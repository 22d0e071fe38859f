"""Logs the synced content of changed pages, so that a simulated power loss can revert them.

Each file has an undo log that is named after its inode. An entry is written before its page
changes, and the page cache keeps it when the process is killed. The log may miss unsynced pages,
but never lists a synced one: a page without an entry counts as synced, and a real kernel may also
write any page back early.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from struct import Struct
from typing import Final, NamedTuple

from raftlog.whole_writes import write_all

PAGE_BYTES: Final = 4096
_HEAD: Final = Struct("<QQH")


class UndoRecord(NamedTuple):
    """The content that a page of a file had before its first change since the latest sync began. A
    simulated power loss uses it to revert the page."""

    size: int
    """The size of the file in bytes, before the change."""
    page: int
    content: bytes
    """The page's old bytes. At the end of the file, they are fewer than a whole page."""


class UndoLog:
    """Saves the old content of an open file's pages before they are changed, so that a simulated
    power loss can restore it. A sync of the file discards what was saved."""

    def __init__(self, directory: Path, file: int, *, fresh: bool) -> None:
        """Open the undo log (the saved old content of unsynced pages) of the file descriptor
        `file`, in `directory`. `fresh` means that the file is new, so an existing log for its inode
        is stale and is emptied."""
        self._file = file
        path = directory / str(os.fstat(file).st_ino)
        self._undo_log = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
        if fresh:
            os.ftruncate(self._undo_log, 0)
        self._noted: set[int] = set()

    def change(self, start: int, end: int) -> None:
        """Save the old content of the file's pages between these byte offsets, so that a simulated
        power loss can restore it. Call this before they are written or truncated."""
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
        write_all(self._undo_log, b"".join(parts))
        self._noted.update(pages)

    def begin_sync(self) -> int:
        """Note that a sync of the file begins. Return the current size of its undo log (the saved
        old content of unsynced pages), which the caller passes to `end_sync`.

        The sync may miss later changes, so a page that changes from now on is saved again.
        """
        self._noted = set()
        return os.fstat(self._undo_log).st_size

    def end_sync(self, begun: int) -> None:
        """Note that a sync has finished: drop the undo records of the changes made before it began,
        which a power loss can no longer revert. `begun` is the result of `begin_sync`."""
        later = os.pread(self._undo_log, os.fstat(self._undo_log).st_size - begun, begun)
        os.ftruncate(self._undo_log, 0)
        if later:
            write_all(self._undo_log, later)

    def close(self) -> None:
        os.close(self._undo_log)


def read(path: Path) -> Iterator[UndoRecord]:
    """Iterate over the records of an undo log, and ignore an incomplete last one.

    If a page has several records, the first has its synced content.
    """
    data = path.read_bytes()
    at = 0
    while at + _HEAD.size <= len(data):
        size, page, length = _HEAD.unpack_from(data, at)
        at += _HEAD.size + length
        if at > len(data):
            return
        yield UndoRecord(size, page, data[at - length : at])
