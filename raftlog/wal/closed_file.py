"""Files of old segments, which are not kept open: there are many while recycling lags behind."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from typing import NoReturn

from raftlog.seams import FileSystem
from raftlog.thresholds import threshold
from raftlog.types import Buffer
from raftlog.wal.state import WalSegment

OPEN_SEGMENTS = threshold(4, tiny=(1,))
"""The newest segments stay open, and so do those with group commits that are not durable."""


class ClosedFile:
    """A File that is opened for each read, and cannot be changed."""

    __slots__ = ("_fs", "_path")

    def __init__(self, fs: FileSystem, path: str) -> None:
        self._fs = fs
        self._path = path

    def pread(self, length: int, offset: int) -> bytes:
        with closing(self._fs.open(self._path)) as file:
            return file.pread(length, offset)

    pread_nowait = pread_once = pread

    def size(self) -> int:
        with closing(self._fs.open(self._path)) as file:
            return file.size()

    def pwrite(self, buffers: Sequence[Buffer], offset: int) -> NoReturn:
        raise ValueError(f"{self._path} is closed")

    def truncate(self, size: int) -> NoReturn:
        raise ValueError(f"{self._path} is closed")

    def sync(self) -> None:
        """Does nothing: this process has no unsynced writes in it."""

    def close(self) -> None:
        """Does nothing."""


def close_segment(fs: FileSystem, directory: str, segment: WalSegment) -> None:
    """Release the descriptor of a segment that this process has no unsynced writes in."""
    file, segment.file = segment.file, ClosedFile(fs, f"{directory}/{segment.name}")
    file.close()
