"""Closes the files of old WAL segments to save descriptors: they pile up if recycling lags."""

from collections.abc import Sequence
from contextlib import closing
from typing import NoReturn

from raftlog.seams import FileSystem
from raftlog.thresholds import threshold
from raftlog.types import Buffer
from raftlog.wal.state import WalSegment

OPEN_SEGMENTS = threshold(4, tiny=(1,))
"""How many of the newest segments stay open. So does any that is not yet durable."""


class ClosedFile:
    """A read-only stand-in for a closed segment file, which opens the file anew for each read."""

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
        """Do nothing, because a segment is closed only when it has no unsynced writes."""

    def close(self) -> None:
        """Do nothing, because no descriptor is held between reads."""


def close_segment(fs: FileSystem, directory: str, segment: WalSegment) -> None:
    """Replace the segment's file by a `ClosedFile`. The segment must have no unsynced writes."""
    file, segment.file = segment.file, ClosedFile(fs, f"{directory}/{segment.name}")
    file.close()
