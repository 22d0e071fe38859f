"""Implements `raftlog.seams.FileSystem` on the operating system's files.

Everything here blocks. Writes land in the page cache and cost microseconds; `sync` and
`sync_directory` wait for the device and belong on a storage thread.
"""

import errno
import os
import shutil
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from raftlog import system
from raftlog.buffers import drop_bytes
from raftlog.disk.access import DISK_FULL, explain
from raftlog.disk.preallocation import Preallocation
from raftlog.errors import DiskFailed
from raftlog.interruptions import raise_if_from_signal
from raftlog.only_reads import only_reads
from raftlog.seams import File, FileSystem
from raftlog.system import VECTORS_MAX, write_at
from raftlog.system.direct_writes import write_direct
from raftlog.system.files import reclaims_preallocation, start_write_back
from raftlog.system.page_cache import CachedReader, uncached
from raftlog.types import Buffer
from raftlog.volumes import Volume

_FLAGS = os.O_RDWR | os.O_CLOEXEC


def _call(function: Callable[..., Any], path: str, *args: object) -> Any:
    """Call `function` on `path`, and turn a permission error into AccessDenied, which has
    advice."""
    try:
        return function(path, *args)
    except OSError as error:
        explain(error, path)
        raise


def make_directory(path: str, mode: int = 0o700) -> None:
    """Create a directory and its parents if they are missing. An error names its cause."""
    try:
        _call(os.makedirs, path, mode, True)
    except FileExistsError:
        try:
            _call(os.stat, path)  # A failed file system raises its own error here.
        except FileNotFoundError:
            text = "It is a link to nothing. Is its disk mounted?"
            raise FileExistsError(errno.EEXIST, text, path) from None
        raise


class OpenFiles:
    """The open files of one `OsFileSystem`, and whether any of its syncs has failed."""

    def __init__(self) -> None:
        self.files: set[OsFile] = set()
        self.has_failed_sync = False

    def sync(self, fd: int, path: str, *, data_only: bool) -> None:
        """Sync a file or a directory, and remember a failure."""
        try:
            system.sync(fd, data_only=data_only)
        except OSError as error:
            self.has_failed_sync = True
            if error.errno in DISK_FULL:
                explain(error, path)
            raise

    def close(self) -> None:
        """Close what a failed node has left open."""
        for file in list(self.files):
            file.close()


class OsFile:
    """An open file of the operating system, which implements `raftlog.seams.File`."""

    __slots__ = ("_cached", "_fd", "_opened", "_syncs", "on_closed", "path", "preallocation")

    def __init__(
        self, path: str, *, create: bool, syncs: bool = True, opened: OpenFiles | None = None
    ) -> None:
        self.path = path
        self.preallocation: Preallocation | None = None
        self.on_closed: Callable[[], object] | None = None
        self._syncs = syncs
        self._cached: CachedReader | None = None
        self._fd: int = _call(os.open, path, _FLAGS | os.O_CREAT if create else _FLAGS, 0o600)
        self._opened = opened or OpenFiles()
        self._opened.files.add(self)

    def fileno(self) -> int:
        """Return the file descriptor, for example for sendfile."""
        return self._fd

    def pwrite(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write all of `buffers` (byte-sized items only) at `offset`, or raise OSError."""
        total = sum(map(len, buffers))
        if self.preallocation is not None:
            self.preallocation.note(self.path, total)
        try:
            if len(buffers) <= VECTORS_MAX and write_at(self._fd, buffers, offset) == total:
                return
            # Too many vectors, or the kernel took only a part (at most 2 GiB per call, a full
            # disk, a signal): writing the same bytes again is harmless, so start over in slices.
            for start in range(0, len(buffers), VECTORS_MAX):
                offset = self._write_slice(buffers[start : start + VECTORS_MAX], offset)
        except OSError as error:
            explain(error, self.path)
            raise

    def pwrite_direct(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write like `pwrite`, but bypass the page cache where possible
        (`raftlog.seams.DirectFile`)."""
        try:
            if self._syncs and write_direct(self._fd, self.path, buffers, offset):
                if self.preallocation is not None:
                    self.preallocation.note(self.path, sum(map(len, buffers)))
                return
        except OSError as error:
            # XFS takes back all preallocated space only for a write through the page cache.
            if self.preallocation is None or error.errno not in DISK_FULL:
                explain(error, self.path)
                raise
        self.pwrite(buffers, offset)

    def _write_slice(self, buffers: Sequence[Buffer], offset: int) -> int:
        rest = [buffer for buffer in buffers if len(buffer)]
        while rest:
            written = write_at(self._fd, rest, offset)
            offset += written
            drop_bytes(rest, written)
        return offset

    @only_reads
    def pread(self, length: int, offset: int) -> bytes:
        """Read `length` bytes at `offset`. Fewer are returned only at the end of the file."""
        data = os.pread(self._fd, length, offset)
        if len(data) == length or not data:
            return data
        pieces = [data]
        missing = length - len(data)
        while missing and (piece := os.pread(self._fd, missing, offset + length - missing)):
            pieces.append(piece)
            missing -= len(piece)
        return b"".join(pieces)

    @only_reads
    def pread_nowait(self, length: int, offset: int) -> bytes | None:
        """Read `length` bytes at `offset`, or return None if that would have to wait for the
        disk."""
        cached = self._cached
        if cached is None:
            cached = self._cached = CachedReader(self._fd)
        return cached.read(length, offset)

    @only_reads
    def pread_once(self, length: int, offset: int) -> bytes:
        """Read like `pread`, and then drop the bytes from the page cache."""
        with uncached(self._fd, length, offset):
            return self.pread(length, offset)

    def sync(self) -> None:
        """Make the file's data durable. Never retry after an error: the kernel may have dropped
        pages."""
        if self._syncs:
            self._opened.sync(self._fd, self.path, data_only=True)

    def start_write_back(self, end: int) -> None:
        """Ask the kernel to start writing the bytes before `end`, because they will be synced soon.

        This is only a hint, which other implementations of File may ignore.
        """
        if self._syncs:
            start_write_back(self._fd, end)

    def truncate(self, size: int) -> None:
        """Set the file's length to `size` bytes, by cutting it or by extending it with zeros."""
        _call(lambda _: os.ftruncate(self._fd, size), self.path)

    @only_reads
    def size(self) -> int:
        """Return the file's length in bytes."""
        return os.fstat(self._fd).st_size

    def close(self) -> None:
        """Close the file without a sync. A second call does nothing."""
        fd, self._fd, self._cached = self._fd, -1, None
        if fd >= 0:
            self._opened.files.discard(self)
            os.close(fd)
            if self.on_closed is not None:
                self.on_closed()


class OsFileSystem:
    """The directory tree below `root`, as a `raftlog.seams.FileSystem`.

    A missing root is created with mode 0700. Paths are relative and '/' separated, and "" is the
    root itself. A path that could leave the tree ('..', or an absolute one) raises ValueError,
    because it is a bug of the caller. With `sync=False` nothing waits for the device, so that a
    power loss can lose acknowledged data.
    """

    def __init__(self, root: str | os.PathLike[str], *, sync: bool = True) -> None:
        self.root = Path(root)
        self._syncs = sync
        make_directory(str(self.root))
        self._prefix = f"{self.root}/"  # joining Paths takes 50 times as long
        self.opened = OpenFiles()
        self.has_other_writer = False
        """Whether another process writes here too, so that `volume` must look for its files."""
        self._preallocation: dict[int, Preallocation | None] = {}
        """For each device that `volume` has measured; None unless it has XFS."""

    def _resolve(self, path: str) -> str:
        if path.startswith("/") or ".." in path.split("/") or "\0" in path:
            raise ValueError(f"path {path!r} would leave the directory {self.root}")
        return self._prefix + path

    def open(self, path: str, *, create: bool = False) -> OsFile:
        """Open a file for reading and writing. With `create`, a missing file is made with mode
        0600."""
        file = OsFile(self._resolve(path), create=create, syncs=self._syncs, opened=self.opened)
        if any(self._preallocation.values()):
            file.preallocation = self._preallocation.get(os.fstat(file.fileno()).st_dev)
            if file.preallocation is not None:
                file.preallocation.note(file.path, 0)
        return file

    def try_open(self, path: str) -> OsFile:
        """Open an existing file for a caller that can handle a failure.

        If the process is out of file descriptors, `open` may wait for a free one (in the subclass
        `ReserveFileSystem`), but this never does.
        """
        return OsFileSystem.open(self, path)

    @only_reads
    def exists(self, path: str) -> bool:
        """Return whether a file or a directory exists at `path`."""
        try:
            _call(os.stat, self._resolve(path))
        except OSError as error:
            if error.errno not in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
                raise
            return False
        return True

    @only_reads
    def modified_ms(self, path: str) -> int:
        """Return the time of the last write to a file, in milliseconds since 1970."""
        return os.stat(self._resolve(path)).st_mtime_ns // 1_000_000

    @only_reads
    def listdir(self, path: str) -> list[str]:
        """Return the names in the directory, sorted."""
        return sorted(_call(os.listdir, self._resolve(path)))

    def mkdir(self, path: str) -> None:
        """Create the directory and its parents with mode 0700, unless they exist."""
        self._resolve(path)
        made = self.root
        for name in filter(None, path.split("/")):
            made /= name
            make_directory(str(made))

    def rename(self, old: str, new: str) -> None:
        """Replace `new` by `old` atomically."""
        _call(os.rename, self._resolve(old), self._resolve(new))

    def unlink(self, path: str) -> None:
        """Remove a file."""
        _call(os.unlink, self._resolve(path))

    def rmtree(self, path: str) -> None:
        """Remove a directory and all below it."""
        _call(shutil.rmtree, self._resolve(path))

    def sync_directory(self, path: str) -> None:
        """Make creations, renames and removals in the directory durable."""
        if not self._syncs:
            return
        fd = _call(os.open, self._resolve(path), os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            self.opened.sync(fd, self._resolve(path), data_only=False)
        finally:
            os.close(fd)

    @only_reads
    def free_bytes(self) -> int:
        """Return the bytes that an unprivileged process may still allocate on the file system that
        holds this directory tree."""
        return self.volume("").free_bytes

    @only_reads
    def total_bytes(self) -> int:
        """Return the total size in bytes of the file system that holds this directory tree."""
        usage = os.statvfs(self.root)
        return usage.f_blocks * usage.f_frsize

    @only_reads
    def volume(self, path: str) -> Volume:
        """Return the size and free space of the file system that holds `path`.

        If `path` is missing or inaccessible, its nearest accessible parent is used.
        """
        try:
            device = os.stat(self._resolve(path)).st_dev
            if device not in self._preallocation:
                found = Preallocation(
                    str(self.root), device, has_other_writer=self.has_other_writer
                )
                self._preallocation[device] = found if reclaims_preallocation(device) else None
            measure = partial(_measure, self._resolve(path), device)
            preallocation = self._preallocation[device]
            return measure() if preallocation is None else preallocation.corrected(measure)
        except OSError as error:
            raise_if_from_signal(error)
            if not path:
                raise
            return self.volume(path.rpartition("/")[0])


def _measure(path: str, device: int) -> Volume:
    usage = os.statvfs(path)
    total_bytes, free_bytes = usage.f_blocks * usage.f_frsize, usage.f_bavail * usage.f_frsize
    if usage.f_files <= 0 or usage.f_favail < 0:  # btrfs has no total, and CephFS no free ones
        return Volume(total_bytes, free_bytes, 0, 0, device)
    return Volume(total_bytes, free_bytes, usage.f_files, usage.f_favail, device)


def replace_file(fs: FileSystem, name: str, data: bytes) -> None:
    """Write a small file in the root atomically: after a crash it has the old or the new content.

    Durable when this returns. Raises OSError if it cannot be written, for example on a full disk,
    and DiskFailed after a failed sync, which ends the process.
    """
    file = fs.open(f"{name}.new", create=True)
    try:
        file.truncate(0)
        file.pwrite([data], 0)
        _sync(name, file.sync)
    finally:
        file.close()
    fs.rename(f"{name}.new", name)
    _sync(name, lambda: fs.sync_directory(""))


def sync_or_truncate(file: File, former_size: int) -> None:
    """Sync a file that no start repairs. If that fails, truncate what was appended, and raise.

    Otherwise the next process would write to blocks that never reach the disk.
    """
    try:
        file.sync()
    except OSError:
        file.truncate(former_size)
        raise


def _sync(name: str, sync: Callable[[], None]) -> None:
    try:
        sync()
    except OSError as error:
        raise DiskFailed(f"{name}: {error}") from error
