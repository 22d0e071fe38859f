"""Replaces quorate's file system by one that fails on command, and logs unsynced pages.

File names are durable immediately, as if every change of a directory were synced. Only simulations
lose them (`raftlog.testing.disk`).
"""

import errno
import os
import time
from collections.abc import Sequence
from mmap import mmap
from pathlib import Path

from jepsen.disks.fault_flags import ERROR, FULL, MET, SLOW, map_flags
from jepsen.disks.unsynced_pages import UndoLog
from jepsen.mutants.table import Patch
from raftlog.disk.fs import OsFile, OsFileSystem
from raftlog.types import Buffer
from raftlog.volumes import Volume

CACHED_BYTES = 512


class FaultyFile(OsFile):
    __slots__ = ("_flags", "_has_missed", "_undo_log")

    def __init__(self, path: str, create: bool, undo_path: Path, flags: mmap, syncs: bool) -> None:
        fresh = create and not Path(path).exists()
        super().__init__(path, create=create, syncs=syncs)
        self._flags = flags
        self._has_missed = False
        self._undo_log = UndoLog(undo_path, self.fileno(), fresh=fresh)

    def pwrite(self, buffers: Sequence[Buffer], offset: int) -> None:
        self._before_write(buffers, offset)
        super().pwrite(buffers, offset)

    def pwrite_direct(self, buffers: Sequence[Buffer], offset: int) -> None:
        self._before_write(buffers, offset)
        super().pwrite_direct(buffers, offset)

    def _before_write(self, buffers: Sequence[Buffer], offset: int) -> None:
        end = offset + sum(map(len, buffers))
        if self._flags[FULL] and end > self.size():
            self._flags[MET + FULL] = 1
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        self._undo_log.change(offset, end)

    def truncate(self, size: int) -> None:
        self._undo_log.change(*sorted((size, self.size())))
        super().truncate(size)

    def pread_nowait(self, length: int, offset: int) -> bytes | None:
        """Read only from the page cache. While the disk is slow, only the end of a file counts as
        cached."""
        self._has_missed = bool(self._flags[SLOW]) and offset < self.size() - CACHED_BYTES
        return None if self._has_missed else super().pread_nowait(length, offset)

    def pread(self, length: int, offset: int) -> bytes:
        if self._has_missed:
            self._has_missed = False
            time.sleep(self._flags[SLOW] / 100)
        return super().pread(length, offset)

    def sync(self) -> None:
        if not self._syncs:
            return
        if self._flags[SLOW]:
            self._flags[MET + SLOW] = 1
            time.sleep(self._flags[SLOW] / 100)
        if self._flags[ERROR]:
            self._flags[ERROR], self._flags[MET + ERROR] = 0, 1
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        begun = self._undo_log.begin_sync()
        super().sync()
        self._undo_log.end_sync(begun)

    def close(self) -> None:
        if self.fileno() >= 0:
            self._undo_log.close()
        super().close()


def replace_disk(patch: Patch, directory: Path) -> None:
    """Make all files that this process opens from now on subject to injected disk faults.
    `directory` has the flags with which a test makes the disk full, slow or failing, and receives
    the old content of unsynced pages, for a simulated power loss."""
    flags, undo_path = map_flags(directory / "flags"), directory / "notes"
    volume = OsFileSystem.volume

    def open_(self: OsFileSystem, path: str, *, create: bool = False) -> OsFile:
        return FaultyFile(self._resolve(path), create, undo_path, flags, self._syncs)

    def measure(self: OsFileSystem, path: str) -> Volume:
        if not flags[FULL]:
            return volume(self, path)
        flags[MET + FULL] = 1
        return volume(self, path)._replace(free_bytes=0)

    patch.setattr(OsFileSystem, "open", open_)
    patch.setattr(OsFileSystem, "volume", measure)
    patch.setattr(OsFileSystem, "free_bytes", lambda self: measure(self, "").free_bytes)
