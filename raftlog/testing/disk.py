"""`VirtualDisk`, an in-memory `raftlog.seams.FileSystem` that simulates power losses.

Unsynced changes are at risk. `crash()` decides their fate with the given Random, so that the same
seed and calls give the same disk:

- Content: every page written since the file's last successful sync is kept, dropped (the last
  synced content comes back) or torn (the first sectors are new, the others old).
- Size: an unsynced extension or cut may be kept, undone, or have happened in part.
- Directory entries: creations, removals and renames since the directory's last
  `sync_directory`. Of each directory an order-preserving prefix survives; directories are
  independent of each other; a rename between two directories happens in both or in neither.
  Syncing a file does not sync its name.
- A failed sync makes nothing durable, and (as Linux does) forgets that the pages are dirty: a
  second sync succeeds and still leaves them at risk, until they are written again. A block whose
  first write-back failed stays lost even then, unless it was first truncated away or evicted.

`kill()` ends the process only: everything stays as the page cache shows it, still at risk.
Files opened before a crash or kill refuse every use.

All pages are in the page cache, until `evict()` makes them cold. Reads warm them, and so do
all but direct writes.
"""

import errno
import os
from collections import Counter
from collections.abc import Callable, Sequence
from functools import lru_cache
from random import Random
from typing import NoReturn

from raftlog.testing.disk_nodes import SECTOR_BYTES, DirectoryChange, Inode, SimDirectory
from raftlog.types import Buffer

__all__ = ["SECTOR_BYTES", "PowerCut", "VirtualDisk", "VirtualFile"]

UNLIMITED_BYTES = 1 << 40
"""A disk without a capacity limit reports this size."""


class PowerCut(BaseException):
    """The disk call in which a test lets the power fail raises this. The code under test must not
    catch it."""


class Faults:
    """The errors that `VirtualDisk.fail_*` has planned for future disk calls, by kind of call."""

    __slots__ = ("pending", "raised")

    def __init__(self) -> None:
        self.pending: dict[str, list[tuple[int, int]]] = {}
        self.raised: list[str] = []
        """The kind, such as "sync", of each call that has failed with an injected error."""

    def add(self, kind: str, nth: int, code: int) -> None:
        """Make the `nth` call of `kind` from now on (1 is the next) fail with errno `code`."""
        self.pending.setdefault(kind, []).append((nth, code))

    def check(self, kind: str) -> None:
        """Count a call of this kind, and raise OSError if an error was planned for it."""
        waiting = self.pending.pop(kind, [])
        later = [(nth - 1, code) for nth, code in waiting if nth > 1]
        if later:
            self.pending[kind] = later
        for nth, code in waiting:
            if nth == 1:
                self.raised.append(kind)
                raise OSError(code, f"injected: {os.strerror(code)} on {kind}")


class VirtualFile:
    """An open file of a VirtualDisk; implements `raftlog.seams.File`."""

    __slots__ = ("_disk", "_incarnation", "_inode", "_missed", "_open", "path")

    def __init__(self, disk: VirtualDisk, inode: Inode, path: str = "") -> None:
        self.path = path
        self._missed = (0, 0)
        """The (length, offset) of the last read that `pread_nowait` missed in the page cache."""
        self._disk = disk
        self._inode = inode
        self._incarnation = disk.incarnation
        self._open = True
        disk.open_files += 1
        disk.handles[inode] += 1

    def _check(self) -> None:
        if not self._open or self._incarnation != self._disk.incarnation:
            raise OSError(errno.EBADF, "file is closed, or was opened before a crash")

    def pwrite(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write all buffers. On a full disk the part that fits is written, as on a real one."""
        disk = self._disk
        if not self._open or self._incarnation != disk.incarnation:
            self._check()
        if disk.faults.pending:
            disk.faults.check("write")
        data = buffers[0] if len(buffers) == 1 else b"".join(buffers)
        if disk.capacity_bytes is None:
            self._inode.write(data, offset)
        else:
            self._write_within_capacity(data, offset)
        self._inode.modified_ms = disk.wall_ms()
        disk.written_bytes += len(data)
        disk.count("write")

    def pwrite_direct(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write like O_DIRECT: the fully written pages leave the page cache.

        A crash can still lose them before a sync, because a disk has a cache too, and the file's
        size is not durable.
        """
        self.pwrite(buffers, offset)
        page_bytes, end = self._disk.page_bytes, offset + sum(map(len, buffers))
        pages = range(-(-offset // page_bytes), end // page_bytes)
        self._inode.cold.update(pages)
        self._inode.unwritten.difference_update(pages)
        self._disk.direct_bytes += end - offset

    def _write_within_capacity(self, data: Buffer, offset: int) -> None:
        grown = max(0, offset + len(data) - len(self._inode.content))
        missing = grown - self._disk.free_bytes()
        if missing > 0:
            self._inode.write(data[: max(0, len(data) - missing)], offset)
            self._disk.count("write")
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        self._inode.write(data, offset)

    def pread(self, length: int, offset: int) -> bytes:
        """Read bytes, and load evicted pages back into the page cache unless `keeps_pages` is
        off."""
        inode = self._inode
        if inode.cold and self._from_disk(length, offset) and self._disk.keeps_pages:
            inode.cold.difference_update(inode.pages(length, offset))
        return self._read(length, offset)

    def pread_nowait(self, length: int, offset: int) -> bytes | None:
        """Read from the page cache only. Return None if the read would have to wait for the
        disk."""
        self._check()
        if self._inode.cold and self._is_cold(length, offset):
            self._missed = length, offset
            return None
        if not self._disk.tells_pages and self._inode.pages(length, offset):
            return None
        return self._read(length, offset)

    def pread_once(self, length: int, offset: int) -> bytes:
        """Read bytes, and then evict their pages from the page cache."""
        self._from_disk(length, offset)
        data = self._read(length, offset)
        self._inode.evict(self._inode.pages(length, offset))
        return data

    def _is_cold(self, length: int, offset: int) -> bool:
        return not self._inode.cold.isdisjoint(self._inode.pages(length, offset))

    def _from_disk(self, length: int, offset: int) -> bool:
        self._check()
        if not self._is_cold(length, offset):
            return False
        self._disk.cold_reads += 1
        self._disk.on_cold_read(self.path)
        if self._missed == (length, offset):
            self._disk.faults.check("read")
        return True

    def _read(self, length: int, offset: int) -> bytes:
        self._check()
        if self._inode.unreadable:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        with memoryview(self._inode.content) as content:
            return bytes(content[offset : offset + length])

    def sync(self) -> None:
        """Make the file's content and size durable.

        After an injected failure the pages count as clean, as on Linux, so a second sync succeeds
        without making them durable.
        """
        self._check()
        self._disk.count("sync")
        self._disk.on_sync(self.path)
        if self._disk.faults.pending:
            try:
                self._disk.faults.check("sync")
            except OSError:
                self._inode.sync_failed()
                raise
        self._inode.synced()

    def truncate(self, size: int) -> None:
        """Truncate or extend the file. A crash can undo that until the file is synced."""
        self._check()
        self._disk.faults.check("write")
        self._inode.truncate(size)
        self._disk.count("truncate")

    def size(self) -> int:
        """Return the file's length in bytes, including unsynced changes."""
        self._check()
        return len(self._inode.content)

    def close(self) -> None:
        """Close the file without a sync."""
        if self._open and self._incarnation == self._disk.incarnation:
            self._disk.open_files -= 1
            self._disk.closed(self._inode, self.path)
        self._open = False


class VirtualDisk:
    """A simulated disk. Its counters are `calls` (changes and syncs), `syncs`, `written_bytes`."""

    def __init__(self, random: Random, page_bytes: int = 4096) -> None:
        if page_bytes % SECTOR_BYTES:
            raise ValueError(f"page_bytes must be a multiple of {SECTOR_BYTES}")
        self.random = random
        self.page_bytes = page_bytes
        self.root = SimDirectory()
        self.faults = Faults()
        self.incarnation = 0
        self.calls = 0
        self.syncs = 0
        self.written_bytes = 0
        self.direct_bytes = 0
        """The written bytes that bypassed the page cache, as with O_DIRECT."""
        self.wall_ms: Callable[[], int] = int
        """The clock for files' modification times; by default always 0."""
        self.capacity_bytes: int | None = None
        """Writes fail with ENOSPC once the files' lengths add up to this. None means no limit."""
        self.open_files = 0
        self.descriptors_max: int | None = None
        """With this many files open, calls that need a descriptor fail with EMFILE. None means no
        limit."""
        self.forbidden: set[str] = set()
        """Paths that act as if their owner or mode were wrong: using them, or anything below them,
        fails with EACCES. Files that are open already still work."""
        self.keeps_pages = True
        """If False, a read does not bring evicted pages back into the page cache, as under memory
        pressure."""
        self.tells_pages = True
        """With False, every `pread_nowait` misses the page cache, as on a file system that has a
        cache of its own."""
        self.cold_reads = 0
        self.on_cold_read: Callable[[str], object] = len
        """Called with the path whenever a read waits for the disk."""
        self.on_sync: Callable[[str], object] = len
        """Called with the path whenever a file is synced."""
        self.handles: Counter[Inode] = Counter()
        self._unlinked: set[Inode] = set()
        """Files that were deleted, but are still open."""
        self.on_unlink: Callable[[str], object] = len
        self.on_last_close: Callable[[str], object] = len
        """`on_unlink` is called with the path when a file is deleted, and `on_last_close` when a
        deleted file is closed for the last time. On a real disk, the later of the two frees the
        file's space, which takes long."""
        self.on_call: Callable[[], object] | None = None
        """Called in every disk call in which the power could fail."""
        self.cut_at_call: int | None = None
        """The power fails, and PowerCut is raised, when the count of the disk's changes and syncs
        (`calls`) reaches this number. The test then calls `crash()`."""

    # Faults ---------------------------------------------------------------------------

    def fail_sync(self, nth: int = 1, code: int = errno.EIO) -> None:
        """Make the nth file sync from now fail (1 is the next)."""
        self.faults.add("sync", nth, code)

    def fail_sync_directory(self, nth: int = 1, code: int = errno.EIO) -> None:
        """Make the nth directory sync from now fail (1 is the next)."""
        self.faults.add("sync_directory", nth, code)

    def fail_write(self, nth: int = 1, code: int = errno.EIO) -> None:
        """Make the nth write from now fail without writing anything (1 is the next)."""
        self.faults.add("write", nth, code)

    def fail_read(self, nth: int = 1, code: int = errno.ENOMEM) -> None:
        """Make the `nth` blocking read from now fail with errno `code`. Only reads count that retry
        a non-blocking read (`pread_nowait`) which missed the page cache."""
        self.faults.add("read", nth, code)

    def evict(self, path: str = "", share: float = 1.0) -> None:
        """Evict a share of the pages of a file, or of all files below a directory, from the page
        cache.

        A share of 0 does the opposite, and puts all these pages into the cache.
        """
        parent, name = self._parent(path) if path else (None, "")
        nodes = [self.root if parent is None else parent.entries.get(name)]
        while nodes:
            node = nodes.pop()
            if isinstance(node, SimDirectory):
                nodes += node.entries.values()
            elif node is not None and not share:
                node.cold.clear()
            elif node is not None:
                pages = node.pages(len(node.content), 0)
                node.evict([p for p in pages if share >= 1 or self.random.random() < share])

    def size(self, path: str) -> int:
        """Length of a file in bytes."""
        return len(self._inode(path).content)

    def is_synced(self, path: str) -> bool:
        """Return whether no page of this file is waiting for a sync."""
        return not self._inode(path).at_risk

    def flip_bit(self, path: str, position: int, bit: int = 0) -> None:
        """Corrupt a file by changing one durable bit."""
        inode = self._inode(path)
        inode.content[position] ^= 1 << bit

    def make_unreadable(self, path: str) -> None:
        """Let every read of the file fail from now on; writes still succeed."""
        self._inode(path).unreadable = True

    def copy(self, random: Random, *, frozen: bool = True) -> VirtualDisk:
        """Return a snapshot of the volume, on which everything is durable.

        The snapshot of a `frozen` file system has all that was written so far. Otherwise it lacks
        what was not synced.
        """
        copy = VirtualDisk(random, self.page_bytes)
        copy.root = self.root.copy() if frozen else self.root.synced_copy()
        return copy

    def crash(self) -> None:
        """Lose power and restart: decide the fate of all unsynced changes, and close all files."""
        self.kill()
        self.root.crash(self.random)

    def kill(self) -> None:
        """Kill the process only: the page cache is kept, and all files are closed."""
        self.incarnation += 1
        self.open_files = 0
        self.handles.clear()
        self._unlinked.clear()
        self.cut_at_call = None

    def count(self, kind: str) -> None:
        """Count a change or sync of the disk, and raise PowerCut if the test has planned a power
        failure for this call (`cut_at_call`)."""
        self.calls += 1
        if kind == "sync":
            self.syncs += 1
        if self.on_call is not None:
            self.on_call()
        if self.calls == self.cut_at_call:
            self.cut(kind)

    def cut(self, kind: str) -> NoReturn:
        """Raise PowerCut, as if the power failed during a disk call of this kind."""
        raise PowerCut(f"power lost in call {self.calls} ({kind})")

    def closed(self, inode: Inode, path: str) -> None:
        """Release a handle of a file, and call `on_last_close` if it was a deleted file's last
        one."""
        self.handles[inode] -= 1
        if not self.handles[inode]:
            del self.handles[inode]
            if inode in self._unlinked:
                self._unlinked.remove(inode)
                self.on_last_close(path)

    def _unlinking(self, node: Inode | SimDirectory, path: str) -> None:
        if isinstance(node, SimDirectory):
            for name, below in node.entries.items():
                self._unlinking(below, f"{path}/{name}")
            return
        self.on_unlink(path)
        if node in self.handles:
            self._unlinked.add(node)

    def _need_permission(self, path: str) -> None:
        if self.forbidden and any(f"{path}/".startswith(f"{each}/") for each in self.forbidden):
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), path)

    def _need_descriptor(self, path: str) -> None:
        self._need_permission(path)
        if self.descriptors_max is not None and self.open_files >= self.descriptors_max:
            raise OSError(errno.EMFILE, os.strerror(errno.EMFILE), path)

    # FileSystem -----------------------------------------------------------------------

    def open(self, path: str, *, create: bool = False) -> VirtualFile:
        """Open a file. A crash can lose a newly created file until its directory is synced."""
        self._need_descriptor(path)
        parent, name = self._parent(path)
        node = parent.entries.get(name)
        if node is None:
            if not create:
                raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
            node = Inode(self.page_bytes)
            parent.change(DirectoryChange({name: node}))
            self.count("create")
        if isinstance(node, SimDirectory):
            raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), path)
        return VirtualFile(self, node, path)

    def try_open(self, path: str) -> VirtualFile:
        """Open an existing file."""
        return self.open(path)

    def exists(self, path: str) -> bool:
        """Return whether there is a file or a directory at this path."""
        node: Inode | SimDirectory | None = self.root
        for name in _names(path):
            node = node.entries.get(name) if isinstance(node, SimDirectory) else None
        return node is not None

    def modified_ms(self, path: str) -> int:
        """Return the time of the last write to a file, by the clock `wall_ms`."""
        return self._inode(path).modified_ms

    def listdir(self, path: str) -> list[str]:
        """Return the sorted names in a directory."""
        self._need_descriptor(path)
        return sorted(self._directory(path).entries)

    def mkdir(self, path: str) -> None:
        """Make the directory and its parents."""
        node = self.root
        for name in _names(path):
            below = node.entries.get(name)
            if below is None:
                self._need_permission(path)
                below = SimDirectory()
                node.change(DirectoryChange({name: below}))
                self.count("mkdir")
            if isinstance(below, Inode):
                raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), path)
            node = below

    def rename(self, old: str, new: str) -> None:
        """Rename a file or directory. A crash can undo that until a parent directory is synced."""
        self._need_permission(old.rpartition("/")[0])
        source, old_name = self._parent(old)
        target, new_name = self._parent(new)
        node = source.entries.get(old_name)
        if node is None:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), old)
        there = target.entries.get(new_name)
        if isinstance(there, SimDirectory) and there.entries:
            raise OSError(errno.ENOTEMPTY, os.strerror(errno.ENOTEMPTY), new)
        if source is target:
            source.change(DirectoryChange({old_name: None, new_name: node}))
        else:
            removal = DirectoryChange({old_name: None})
            source.change(removal)
            target.change(DirectoryChange({new_name: node}, counterpart=removal))
        self.count("rename")

    def unlink(self, path: str) -> None:
        """Remove a file."""
        self._need_permission(path.rpartition("/")[0])
        parent, name = self._parent(path)
        self._unlinking(self._inode(path), path)
        parent.change(DirectoryChange({name: None}))
        self.count("unlink")

    def rmtree(self, path: str) -> None:
        """Remove a directory and all below it, as one change of its parent."""
        self._need_descriptor(path)
        parent, name = self._parent(path)
        self._unlinking(self._directory(path), path)
        parent.change(DirectoryChange({name: None}))
        self.count("rmtree")

    def sync_directory(self, path: str) -> None:
        """Make the directory's entries durable (not the content of its files)."""
        self._need_descriptor(path)
        directory = self._directory(path)
        self.count("sync_directory")
        self.faults.check("sync_directory")
        directory.synced()

    def free_bytes(self) -> int:
        """Return how much of `capacity_bytes` is unused, or 1 TiB if there is no limit."""
        if self.capacity_bytes is None:
            return UNLIMITED_BYTES
        return max(0, self.capacity_bytes - self.root.used_bytes())

    def total_bytes(self) -> int:
        """Return `capacity_bytes`, or 1 TiB if there is no limit."""
        return UNLIMITED_BYTES if self.capacity_bytes is None else self.capacity_bytes

    # Paths ----------------------------------------------------------------------------

    def _directory(self, path: str) -> SimDirectory:
        return self._walk(_names(path), path)

    def _walk(self, names: Sequence[str], path: str) -> SimDirectory:
        node: Inode | SimDirectory | None = self.root
        for name in names:
            node = node.entries.get(name) if isinstance(node, SimDirectory) else None
        if node is None:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        if isinstance(node, Inode):
            raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), path)
        return node

    def _parent(self, path: str) -> tuple[SimDirectory, str]:
        names = _names(path)
        if not names:
            raise ValueError("the root is not a file")
        return self._walk(names[:-1], path), names[-1]

    def _inode(self, path: str) -> Inode:
        parent, name = self._parent(path)
        node = parent.entries.get(name)
        if not isinstance(node, Inode):
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        return node


@lru_cache(maxsize=4096)
def _names(path: str) -> tuple[str, ...]:
    names = tuple([name for name in path.split("/") if name not in ("", ".")])
    if path.startswith("/") or ".." in names:
        raise ValueError(f"path {path!r} would leave the disk")
    return names
