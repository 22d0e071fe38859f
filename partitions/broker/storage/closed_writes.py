"""Verifies the unsynced writes to a file that has to be closed before it is synced, because too
many files are open.

A sync through a new descriptor writes all dirty pages of the file, and reports a failed write-back
that nobody has seen. But the kernel keeps that error with the cached inode, which it may drop once
the file is closed. Then it has dropped the pages too, and a read returns what the disk has. So the
bytes are read back after the sync, and compared with a checksum of what was written: a lost write
is a failed sync either way.
"""

import errno
from collections import deque
from collections.abc import Callable, Sequence
from threading import Lock
from typing import NamedTuple

from crc32c import crc32c

from raftlog.errors import CorruptLog
from raftlog.seams import File, FileSystem
from raftlog.thresholds import threshold
from raftlog.types import Buffer

READ_BYTES = 1024 * 1024
ENDS_MAX = threshold(256, tiny=(1,))


class _ChecksumPoint(NamedTuple):
    """A position, and the running checksum of the bytes before it."""

    position: int
    crc: int


class ClosedWrites:
    """Stands in for a dirty file that cannot stay open, and verifies its writes when it is synced.
    `sync` may run on any thread."""

    __slots__ = ("_borrow", "_ends", "_fs", "_is_forgotten", "_lock", "_synced", "_written", "path")

    def __init__(
        self, fs: FileSystem, path: str, borrow: Callable[[str], File], recent_bytes: int
    ) -> None:
        """Begin to track the writes to the file at `path`.

        `borrow(path)` returns the open file, which may only be used for one call on the event loop.
        The file's last `recent_bytes` may not be synced yet, so the next sync verifies them too.
        """
        self.path = path
        self._fs = fs
        self._borrow = borrow
        self._lock = Lock()
        """A sync holds this lock, so that the bytes that it verifies do not change."""
        self._is_forgotten = False
        file = borrow(path)
        size = file.size()
        self._synced = _ChecksumPoint(max(0, size - recent_bytes), 0)
        self._written = _read(file, self._synced, size)
        self._ends = deque([self._written], ENDS_MAX)
        """For each of the most recently written buffers, this has the file position of its end, and
        the checksum of the unsynced bytes up to there. A truncation to one of those positions need
        not read the file to recompute the checksum."""

    def pwrite(self, buffers: Sequence[Buffer], offset: int) -> None:
        if offset != self._written.position:  # the checksum is of one run of bytes
            self.sync()
            with self._lock:
                self._synced = self._written = _ChecksumPoint(offset, 0)
            self._ends.clear()
        self._borrow(self.path).pwrite(buffers, offset)
        crc = self._written.crc
        for buffer in buffers:
            crc = crc32c(buffer, crc)
            offset += len(buffer)
            self._ends.append(_ChecksumPoint(offset, crc))
        self._written = _ChecksumPoint(offset, crc)

    def truncate(self, size: int) -> None:
        file = self._borrow(self.path)
        while self._ends and self._ends[-1].position > size:
            self._ends.pop()
        with self._lock:
            if size <= self._synced.position:
                self._synced = self._written = _ChecksumPoint(size, 0)
                self._ends.clear()
            elif self._ends and self._ends[-1].position == size:
                self._written = self._ends[-1]
            elif size < self._written.position:
                kept = _read(file, self._synced, size)
                self._compare(file, kept, self._written)
                self._written = kept
            file.truncate(size)

    def sync(self) -> None:
        with self._lock:
            written = self._written
            try:
                file = self._fs.open(self.path)
            except CorruptLog:
                if self._is_forgotten:
                    return
                raise
            try:
                file.sync()
                if not self._is_forgotten:
                    self._compare(file, self._synced, written)
            finally:
                file.close()
            self._synced = written

    def _compare(self, file: File, start: _ChecksumPoint, end: _ChecksumPoint) -> None:
        if _read(file, start, end.position) != end and not self._is_forgotten:
            text = f"bytes {start.position} to {end.position} differ from what was written"
            raise OSError(errno.EIO, text, self.path)

    def pread(self, length: int, offset: int) -> bytes:
        return self._borrow(self.path).pread(length, offset)

    pread_nowait = pread_once = pread

    def size(self) -> int:
        return self._borrow(self.path).size()

    def close(self) -> None:
        """Stop verifying the file: it is about to be removed, and another one may get its name."""
        self._is_forgotten = True  # without the lock: the loop must not wait for a sync


def _read(file: File, start: _ChecksumPoint, end: int) -> _ChecksumPoint:
    """Continue a checksum with the file's bytes up to `end`, or up to its end."""
    position, crc = start
    while position < end and (data := file.pread(min(READ_BYTES, end - position), position)):
        position, crc = position + len(data), crc32c(data, crc)
    return _ChecksumPoint(position, crc)
