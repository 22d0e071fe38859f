"""A file system that can only read, so that a dump cannot change a broker's directory."""

import errno
import os
import stat
from collections.abc import Sequence
from pathlib import Path
from typing import NoReturn

from raftlog.types import Buffer


class ReadOnlyFile:
    """A `raftlog.seams.File` on which every write raises OSError."""

    def __init__(self, path: Path) -> None:
        # Non-blocking, in case the path is a named pipe.
        self._fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
        if not stat.S_ISREG(os.fstat(self._fd).st_mode):
            self.close()
            raise OSError(errno.EINVAL, "not a regular file", str(path))

    def pread(self, length: int, offset: int) -> bytes:
        """Read `length` bytes at `offset`, or fewer only at the end of the file."""
        pieces, missing = [], length
        while missing and (piece := os.pread(self._fd, missing, offset + length - missing)):
            pieces.append(piece)
            missing -= len(piece)
        return b"".join(pieces)

    pread_nowait = pread_once = pread

    def size(self) -> int:
        """Return the file's size in bytes."""
        return os.fstat(self._fd).st_size

    def close(self) -> None:
        """Release the descriptor; a second call does nothing."""
        fd, self._fd = self._fd, -1
        if fd >= 0:
            os.close(fd)

    def pwrite(self, buffers: Sequence[Buffer], offset: int) -> None:
        _refuse()

    def truncate(self, size: int) -> None:
        _refuse()

    def sync(self) -> None:
        _refuse()


class ReadOnlyFileSystem:
    """A `raftlog.seams.FileSystem` that reads the existing tree below `root`."""

    def __init__(self, root: Path) -> None:
        self.root = root

    def open(self, path: str, *, create: bool = False) -> ReadOnlyFile:
        """Open a file for reading; a missing one is not created."""
        return ReadOnlyFile(self.root / path)

    try_open = open

    def exists(self, path: str) -> bool:
        """Return whether a file or a directory exists at the path."""
        return (self.root / path).exists()

    def modified_ms(self, path: str) -> int:
        """Return the time of the last write to a file, in milliseconds since 1970."""
        return (self.root / path).stat().st_mtime_ns // 1_000_000

    def listdir(self, path: str) -> list[str]:
        """Return the sorted names in a directory."""
        return sorted(os.listdir(self.root / path))

    def free_bytes(self) -> int:
        """Return 0, as if the disk were full, because nothing may be written."""
        return 0

    def total_bytes(self) -> int:
        """Return 0, because no reader needs the size of the disk."""
        return 0

    def mkdir(self, path: str) -> None:
        _refuse()

    def rename(self, old: str, new: str) -> None:
        _refuse()

    def unlink(self, path: str) -> None:
        _refuse()

    def rmtree(self, path: str) -> None:
        _refuse()

    def sync_directory(self, path: str) -> None:
        _refuse()


def _refuse() -> NoReturn:
    raise OSError(errno.EROFS, "this file system is read-only")
