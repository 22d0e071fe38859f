"""The pace of a compaction: a limit of its reads and writes, and of the disk space it takes."""

from __future__ import annotations

import errno
from collections.abc import Callable

from raftlog.seams import FileSystem
from raftlog.volumes import usable_bytes


class CompactionPace:
    """Sleeps as long as the bytes should have taken, so that the rate is below its limit."""

    def __init__(
        self,
        fs: FileSystem,
        path: str,
        bytes_per_second: float,
        free_bytes_min: int,
        sleep: Callable[[float], object],
    ) -> None:
        self.bytes_read = 0
        self._fs = fs
        self._path = path
        self._bytes_per_second = bytes_per_second
        self._free_bytes_min = free_bytes_min
        self._sleep = sleep

    def read(self, size: int) -> None:
        """`size` bytes were read."""
        self.bytes_read += size
        self._sleep(size / self._bytes_per_second)

    def write(self, size: int) -> None:
        """`size` bytes will be written. Raises OSError if the broker needs this space."""
        if usable_bytes(self._fs, self._path) < self._free_bytes_min + size:
            raise OSError(
                errno.ENOSPC,
                "too little disk space for the new files: less than log.dirs.free.bytes.min would "
                "stay free",
            )
        self._sleep(size / self._bytes_per_second)
