"""Access to the files of partition logs.

Segment files are opened when first used, with a limit of open files. One cache may serve all logs
of a broker. A file with unsynced writes is pinned: closing it could lose the error of a failed
write-back. If too many are, further ones are closed all the same, and checked when they are synced
(`closed_writes`). Everything here runs on the event loop, except `release` and the FileSystem,
which the storage thread uses too. Reads inside `nowait` never wait for the disk (`readers`).
"""

from __future__ import annotations

import sys
from collections import OrderedDict, deque
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass

from partitions.storage.closed_writes import ClosedWrites
from partitions.storage.early_writes import EarlyWrites
from partitions.storage.file_system import PartitionFile, PartitionFileSystem
from partitions.storage.readers.budget import TURN_BYTES
from partitions.storage.readers.pool import ReadLimits, ReadPool
from partitions.storage.remote.reader import RemoteReader
from partitions.storage.removal import Remover
from partitions.storage.tables.cache import TableCache
from raftlog.disk.cold_reads import TRANSIENT
from raftlog.engine.pacing.write_back import UNSYNCED_BYTES
from raftlog.errors import WouldBlock
from raftlog.seams import File, FileSystem, Reactor
from raftlog.thresholds import threshold

OPEN_FILES_MAX = 8
"""Enough for one log; a shared cache should get a limit that suits the process."""
KNOWN_MAX = threshold(16_384, tiny=(8,))
"""Files that were opened lately. Opening any other may have to wait for the disk."""


@dataclass(slots=True)
class FileLimits:
    """What the machine allows the files of all logs. It may change at any time, on any thread."""

    idle: int = OPEN_FILES_MAX
    """Files that stay open for their next use."""
    pinned: int = sys.maxsize
    """Further files that stay open until they are synced."""
    segment_bytes: int = sys.maxsize
    """The size at which a segment is rolled, whatever its topic allows."""
    buffer_bytes: int = sys.maxsize
    """Memory for finished reads, whatever the settings allow."""
    chunk_bytes: int = ReadLimits().chunk_bytes
    unsynced_bytes: int = UNSYNCED_BYTES
    """Written bytes at which producers wait for the disk; read once, at the start."""

    def bound(self, reads: ReadLimits) -> ReadLimits:
        """The settings of the readers on this machine."""
        most = min(reads.buffer_bytes, self.buffer_bytes)
        return reads._replace(buffer_bytes=most, chunk_bytes=self.chunk_bytes)


class _Pin:
    """A file with unsynced writes."""

    __slots__ = ("count", "doomed", "path")

    def __init__(self, path: str) -> None:
        self.path = path
        self.count = 0
        self.doomed = False
        """The file was removed: close it at the last release."""


class _NoWait:
    """The blocks of `FileCache.nowait`. The outermost one is an operation."""

    __slots__ = ("depth", "pool")

    def __init__(self, pool: ReadPool | None) -> None:
        self.pool = pool
        self.depth = 0

    def __enter__(self) -> None:
        self.depth += 1

    def __exit__(self, *_: object) -> None:
        self.depth -= 1
        if not self.depth and self.pool is not None:
            self.pool.used.clear()


class FileCache:
    """Least recently used files of one FileSystem; pinned ones do not count against the limit.

    There may be thousands of pinned files, so no method iterates over them.
    """

    def __init__(
        self,
        fs: FileSystem,
        limits: FileLimits | None = None,
        pool: ReadPool | None = None,
        *,
        remote: RemoteReader | None = None,
        tables: TableCache | None = None,
    ) -> None:
        """Without a `pool`, all reads wait for the disk."""
        self.fs = PartitionFileSystem(fs)
        self.pool = pool
        self.reactor: Reactor | None = None
        self.remover: Remover | None = None
        """Without these two, whoever needs a scan or a removal waits for it."""
        self.early: EarlyWrites | None = None
        self.remote = remote
        """Without it, records in object storage cannot be read."""
        self._nowait = _NoWait(pool)
        self._known: OrderedDict[str, None] = OrderedDict()
        if pool is not None:
            pool.on_opened = self._know
            pool.before_read = self.fs.finish_writes
        self._limits = limits or FileLimits()
        self._open: dict[str, File] = {}
        self._idle: OrderedDict[int, str] = OrderedDict()
        """Paths of the files that may be closed, by id of the file, least recently used first."""
        self._pins: dict[int, _Pin] = {}
        self._closed: dict[str, ClosedWrites] = {}
        """The pinned files that do not stay open, by path."""
        self._pinned_open = 0
        self._released: deque[File] = deque()
        self._directories = 0
        self._durable_directories: dict[str, int] = {}
        """By parent: the directories up to this number existed before its last sync began."""
        self.tables = TableCache() if tables is None else tables

    @property
    def pinned(self) -> int:
        """Number of files with unsynced writes."""
        self.settle()
        return len(self._pins)

    def use_background(self, reactor: Reactor) -> Remover:
        """Scan, write back and remove files on the reactor's background thread from now on."""
        self.reactor, self.remover = reactor, Remover(self.fs, reactor, self.settle)
        self.early = EarlyWrites(reactor, self.pin, self.release)
        return self.remover

    def note_directory(self) -> int:
        """A log's directory exists, and its name may not be durable. Returns a number for
        `sync_parent`."""
        self._directories += 1
        return self._directories

    def sync_parent(self, parent: str, number: int) -> None:
        """Make the name of a log's directory durable; on any thread. One sync serves all logs that
        were created or opened before it, which at a start are thousands."""
        if number > self._durable_directories.get(parent, 0):
            noted = self._directories
            self.fs.sync_directory(parent)
            self._durable_directories[parent] = noted

    def get(self, path: str, *, create: bool = False) -> File:
        """The open file at `path`."""
        file = self._open.get(path)
        if file is None:
            file = self._keep(path, self.fs.open(path, create=create))
        elif id(file) in self._idle:
            self._idle.move_to_end(id(file))
        self.settle()
        while len(self._idle) > self._limits.idle:
            self._close_oldest(file)
        return file

    def _keep(self, path: str, file: PartitionFile) -> File:
        self._open[path] = file
        self._idle[id(file)] = path
        if self.pool is not None:
            file.on_truncate = self.pool.drop
            self._know(path)
        return file

    def _know(self, path: str) -> None:
        self._known[path] = None
        self._known.move_to_end(path)
        if len(self._known) > KNOWN_MAX:
            self._known.popitem(last=False)

    def nowait(self) -> AbstractContextManager[None]:
        """In this block, `read` and `size` raise WouldBlock instead of waiting for the
        disk. Code in it changes nothing before its last read. Blocks may be nested."""
        return self._nowait

    @property
    def may_wait(self) -> bool:
        """False inside `nowait`."""
        return not self._nowait.depth

    def refuse(self, text: str) -> None:
        """In `nowait`, raise the error for an operation that should be tried again later."""
        if self._nowait.depth and self.pool is not None:
            raise self.pool.refusal(text)

    def read(self, path: str, length: int, position: int) -> bytes:
        """Bytes of an existing file, as `File.pread`. Raises CorruptLog; see also `nowait`."""
        if length <= 0:
            return b""
        if self._nowait.depth and self.pool is not None:
            return self.pool.read(path, length, position, self._get_nowait)
        if self.pool is not None and path in self.pool.buffer.files:
            with self._nowait, suppress(WouldBlock):  # the caller may have prepared this read
                return self.pool.read(path, length, position, self._get_nowait)
        return self.get(path).pread(length, position)

    def size(self, path: str) -> int:
        """The length of an existing file; see also `nowait`."""
        if not self._nowait.depth or self.pool is None:
            return self.get(path).size()
        if self._get_nowait(path) is None:
            self.read(path, 1, 0)
            self._know(path)
        return (self._get_nowait(path) or self.get(path)).size()

    def pause(self) -> None:
        """Under `nowait`, let other work come first: for operations that continue where they
        were."""
        if self._nowait.depth and self.pool is not None:
            budget = self.pool.budget
            budget.spend(TURN_BYTES)
            raise WouldBlock(lambda callback, urgent: budget.later(lambda: callback(None)))

    def _get_nowait(self, path: str) -> File | None:
        """The open file; None if the system may have to read its name or its inode first."""
        assert self.pool is not None
        if path not in self._open:
            if path not in self._known:
                return None
            try:
                self._keep(path, self.fs.try_open(path))
            except OSError as error:
                if error.errno not in TRANSIENT:
                    raise
                raise self.pool.refusal(f"{path} cannot be opened: {error}") from error
        return self.get(path)

    def _close_oldest(self, wanted: File) -> None:
        """Close the least recently used file, but not `wanted`."""
        if next(iter(self._idle)) == id(wanted):
            self._idle.move_to_end(id(wanted))
        _, path = self._idle.popitem(last=False)
        self._open.pop(path).close()

    def pin(self, path: str, recent_bytes: int = 0) -> File:
        """The file at `path`, created if missing, to write and sync until a matching `release`.

        Its last `recent_bytes` may have been written through `get` just now.
        """
        opened = self.get(path, create=True)
        file = self._closed.get(path, opened)
        pin = self._pins.get(id(file))
        if pin is None:
            if self._pinned_open < self._limits.pinned:
                self._pinned_open += 1
                del self._idle[id(file)]
            else:
                file = self._closed[path] = ClosedWrites(self.fs, path, self.get, recent_bytes)
            pin = self._pins[id(file)] = _Pin(path)
        pin.count += 1
        return file

    def release(self, file: File) -> None:
        """Undo one `pin`; may be called from any thread."""
        self._released.append(file)

    def forget(self, path: str) -> None:
        """The file is removed, or no longer used: close it when no sync uses it."""
        closed = self._closed.pop(path, None)
        if closed is not None:
            closed.close()
        self.close(path)

    def close(self, path: str) -> None:
        """Like `forget`, for a file that stays as it is until its syncs have ended."""
        self.settle()
        if self.pool is not None:
            self.pool.drop(path)
            self._known.pop(path, None)
        file = self._open.pop(path, None)
        if file is None:
            return
        if id(file) in self._pins:
            self._pins[id(file)].doomed = True
        else:
            del self._idle[id(file)]
            file.close()

    def settle(self) -> None:
        """Carry out the calls of `release`."""
        while self._released:
            file = self._released.popleft()
            pin = self._pins[id(file)]
            pin.count -= 1
            if not pin.count:
                self._unpin(file)

    def _unpin(self, file: File) -> None:
        pin = self._pins.pop(id(file))
        if isinstance(file, ClosedWrites):
            if self._closed.get(pin.path) is file:
                del self._closed[pin.path]
            return
        self._pinned_open -= 1
        if pin.doomed:
            file.close()
        else:
            self._idle[id(file)] = pin.path
