"""Throttles a compaction's reads and writes, and stops it before it fills the disk."""

import errno
from collections.abc import Callable

from raftlog.seams import FileSystem
from raftlog.volumes import usable_bytes, volume_of


class CompactionPace:
    """Throttles a compaction: for each read or write, it sleeps as long as those bytes would take
    at the allowed rate."""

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
        """Count `size` bytes that were just read, and sleep as long as they would take at the
        compaction's allowed rate."""
        self.bytes_read += size
        self._sleep(size / self._bytes_per_second)

    def write(self, size: int) -> None:
        """Sleep before a write of `size` bytes. Raises OSError if it would leave too little free
        space."""
        if usable_bytes(self._fs, self._path) < self._free_bytes_min + size:
            if volume_of(self._fs, self._path).lacks_inodes:
                raise OSError(errno.ENOSPC, "too few free inodes for the new files: see `df -i`")
            raise OSError(
                errno.ENOSPC,
                "too little disk space for the new files: less than log.dirs.free.bytes.min would "
                "stay free",
            )
        self._sleep(size / self._bytes_per_second)
