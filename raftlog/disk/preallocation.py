"""Counts XFS's speculative preallocation as free space.

XFS allocates up to as much again behind the end of a growing file. `statvfs` reports these blocks
as used, although XFS takes them back before it lets a write fail. A node that stops writing before
the disk is full never gets that far, and would leave half of the volume empty.

Other blocks behind a file's end stay allocated, and count as used: see `reclaimable_bytes`.
"""

import os
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from glob import escape, iglob
from typing import Final, NamedTuple

from raftlog.interruptions import raise_if_from_signal
from raftlog.system.files import reclaimable_bytes
from raftlog.volumes import Volume

FILES_MAX: Final = 16_384
"""At most this many recently used files are remembered. The space behind others counts as used."""
FILES_AT_ONCE: Final = 256
"""More files are counted on a thread, because the caller may be the event loop."""
AMPLE_BYTES: Final = 8 * 1024**3
COUNT_VALID_S: Final = 0.5
INODE_BYTES_MAX: Final = 2048


class _Count(NamedTuple):
    """The preallocated bytes, with the free and the written ones when their count began."""

    preallocated: int = 0
    free: int = 0
    written: int = 0
    valid_until: float = 0.0


class Preallocation:
    """The space behind the ends of a data directory's files on one XFS volume, for any thread."""

    def __init__(self, root: str, device: int, *, has_other_writer: bool) -> None:
        self._root = escape(root)
        self._device = device
        self._has_other_writer = has_other_writer
        self._is_first = True
        self._counting = threading.Lock()
        self._used: set[str] = set()
        """The files that were opened or written since the last count."""
        self._preallocated: set[str] = set()
        """The files that had preallocated space at the last count."""
        self._written_bytes = 0
        self._last = _Count()

    def note(self, path: str, written_bytes: int) -> None:
        """Remember a file that was opened or written."""
        if len(self._used) >= FILES_MAX:
            self._used.clear()  # Those that still grow come back with their next write.
        self._used.add(path)
        self._written_bytes += written_bytes

    def corrected(self, measure: Callable[[], Volume]) -> Volume:
        """Measure the volume and, unless it is far from full, add the preallocated space.

        A count costs system calls for each file, so it is reused while little changes. All that was
        written or freed meanwhile may have come out of the preallocated space, and is subtracted.
        """
        volume = measure()
        # What an earlier or another process has written is only found by listing the directory.
        lists_files, self._is_first = self._is_first or self._has_other_writer, False
        total = volume.total_bytes
        if volume.free_bytes > max(total // 4, min(total // 2, AMPLE_BYTES)):
            self._last = _Count()
            return volume
        last = self._last
        has_changed = self._changed(last, volume) > max(last.preallocated, volume.free_bytes) // 8
        if has_changed or time.monotonic() >= last.valid_until:
            # A start, and a compaction's process, have no clients that would wait.
            if lists_files or len(self._used) + len(self._preallocated) <= FILES_AT_ONCE:
                self._count(measure, lists_files)
            elif not self._counting.locked():
                with suppress(RuntimeError):  # Without a thread, the last count runs down.
                    threading.Thread(target=self._count, args=(measure, False), daemon=True).start()
        last, volume = self._last, measure()
        extra = max(0, last.preallocated - self._changed(last, volume))
        # XFS makes inodes from free blocks, so it reports few of them when it has few blocks.
        are_inodes_limited = volume.free_inodes < volume.free_bytes // INODE_BYTES_MAX
        inodes = 0 if are_inodes_limited else extra // INODE_BYTES_MAX
        return volume._replace(
            free_bytes=volume.free_bytes + extra,
            total_inodes=volume.total_inodes + inodes,
            free_inodes=volume.free_inodes + inodes,
        )

    def _changed(self, since: _Count, volume: Volume) -> int:
        return self._written_bytes - since.written + abs(volume.free_bytes - since.free)

    def _count(self, measure: Callable[[], Volume], lists_files: bool) -> None:
        if not self._counting.acquire(blocking=False):
            return
        try:
            written, free = self._written_bytes, measure().free_bytes
            found = self._preallocated_bytes(lists_files)
            self._last = _Count(found, free, written, time.monotonic() + COUNT_VALID_S)
        except OSError as error:
            raise_if_from_signal(error)
            self._last = _Count()
        finally:
            self._counting.release()

    def _preallocated_bytes(self, lists_files: bool) -> int:
        used, self._used = self._used, set()
        paths = self._preallocated | used
        if lists_files:
            paths.update(iglob(f"{self._root}/*/*"), iglob(f"{self._root}/*/*/*"))
        known, self._preallocated = self._preallocated, set()
        by_inode = {}
        for path in paths:
            with suppress(OSError):  # It was deleted, for example.
                file = os.stat(path)
                if path not in known and self._reclaimable_bytes(path, file):
                    # XFS does not take back what it preallocated before a power cut, so that must
                    # not count. The file's first close frees it.
                    os.close(os.open(path, os.O_RDWR | os.O_CLOEXEC))
                    file = os.stat(path)
                if size := self._reclaimable_bytes(path, file):
                    by_inode[file.st_ino] = size
                    self._preallocated.add(path)
        return sum(by_inode.values())

    def _reclaimable_bytes(self, path: str, file: os.stat_result) -> int:
        # The last block is partly empty, and the list of extents takes up to 16 bytes per 4 KiB.
        needed = file.st_size + file.st_blksize + file.st_size // 256
        behind_end = file.st_blocks * 512 - needed
        if behind_end <= 0 or file.st_dev != self._device:
            return 0
        return reclaimable_bytes(path, behind_end)
