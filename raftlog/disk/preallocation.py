"""Counts XFS's speculative preallocation as free space.

XFS allocates up to as much again behind the end of a growing file. `statvfs` reports these blocks
as used, although XFS takes them back before it lets a write fail. A node that stops writing before
the disk is full never gets that far, and would leave half of the volume empty.
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from glob import escape, iglob
from typing import Final

from raftlog.volumes import Volume

FILES_MAX: Final = 16_384
"""At most this many recently used files are remembered. The space behind others counts as used."""
AMPLE_BYTES: Final = 8 * 1024**3
COUNT_VALID_S: Final = 0.5
INODE_BYTES_MAX: Final = 2048


class Preallocation:
    """The space behind the ends of a data directory's files on one XFS volume, for any thread."""

    def __init__(self, root: str, device: int, *, has_other_writer: bool) -> None:
        self._root = escape(root)
        self._device = device
        self._has_other_writer = has_other_writer
        self._is_first = True
        self._lock = threading.Lock()
        self._used: set[str] = set()
        """The files that were opened or written since the last count."""
        self._preallocated: set[str] = set()
        """The files that had preallocated space at the last count."""
        self._counted_bytes = self._free_at_count = self._written_bytes = 0
        self._valid_until = 0.0

    def note(self, path: str, written_bytes: int) -> None:
        """Remember a file that was opened or written."""
        if len(self._used) >= FILES_MAX:
            self._used.clear()  # Those that still grow come back with their next write.
        self._used.add(path)
        self._written_bytes += written_bytes

    def corrected(self, measure: Callable[[], Volume]) -> Volume:
        """Measure the volume and, unless it is far from full, add the preallocated space.

        A count costs a `stat` for each file, so it is reused while little changes. All that was
        written or freed meanwhile may have come out of the preallocated space, and is subtracted.
        """
        volume = measure()
        # What an earlier or another process has written is only found by listing the directory.
        lists_files, self._is_first = self._is_first or self._has_other_writer, False
        total = volume.total_bytes
        if volume.free_bytes > max(total // 4, min(total // 2, AMPLE_BYTES)):
            return volume
        with self._lock:
            has_changed = (
                self._changed_bytes(volume) > max(self._counted_bytes, volume.free_bytes) // 8
            )
            if has_changed or time.monotonic() >= self._valid_until:
                self._count(volume.free_bytes, lists_files)
                volume = measure()
            extra = max(0, self._counted_bytes - self._changed_bytes(volume))
        # XFS makes inodes from free blocks, so it reports few of them when it has few blocks.
        are_inodes_limited = volume.free_inodes < volume.free_bytes // INODE_BYTES_MAX
        inodes = 0 if are_inodes_limited else extra // INODE_BYTES_MAX
        return volume._replace(
            free_bytes=volume.free_bytes + extra,
            total_inodes=volume.total_inodes + inodes,
            free_inodes=volume.free_inodes + inodes,
        )

    def _changed_bytes(self, volume: Volume) -> int:
        return self._written_bytes + abs(volume.free_bytes - self._free_at_count)

    def _count(self, free_bytes: int, lists_files: bool) -> None:
        self._free_at_count, self._written_bytes = free_bytes, 0
        used, self._used = self._used, set()
        paths = self._preallocated | used
        if lists_files:
            paths.update(iglob(f"{self._root}/*/*"), iglob(f"{self._root}/*/*/*"))
        known, self._preallocated = self._preallocated, set()
        by_inode = {}
        for path in paths:
            with suppress(OSError):  # It was deleted, for example.
                file = os.stat(path)
                if path not in known and self._bytes_behind_end(file):
                    # XFS does not take back what it preallocated before a power cut, so that must
                    # not count. The file's first close frees it.
                    os.close(os.open(path, os.O_RDWR | os.O_CLOEXEC))
                    file = os.stat(path)
                if size := self._bytes_behind_end(file):
                    by_inode[file.st_ino] = size
                    self._preallocated.add(path)
        self._counted_bytes = sum(by_inode.values())
        self._valid_until = time.monotonic() + COUNT_VALID_S

    def _bytes_behind_end(self, file: os.stat_result) -> int:
        # The last block is partly empty, and the list of extents takes up to 16 bytes per 4 KiB.
        needed = file.st_size + file.st_blksize + file.st_size // 256
        return max(0, file.st_blocks * 512 - needed) if file.st_dev == self._device else 0
