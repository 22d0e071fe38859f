"""Access to the files of partition logs.

Segment files are opened when first used, with a limit of open files. One cache may serve all logs
of a broker. A file with unsynced writes is pinned: closing it could lose the error of a failed
write-back. If too many are, further ones are closed all the same, and checked when they are synced
(`closed_writes`). Everything here runs on the event loop, except `release` and the FileSystem,
which the storage thread uses too. Reads inside `nowait` never wait for the disk (`readers`).
"""

import sys
from collections import OrderedDict, deque
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass

from partitions.broker.storage.closed_writes import ClosedWrites
from partitions.broker.storage.early_writes import EarlyWrites
from partitions.broker.storage.file_system import PartitionFile, PartitionFileSystem
from partitions.broker.storage.readers.budget import TURN_BYTES
from partitions.broker.storage.readers.pool import ReadLimits, ReadPool
from partitions.broker.storage.remote.reader import RemoteReader
from partitions.broker.storage.removal import Remover
from partitions.broker.storage.tables.cache import TableCache
from raftlog.disk.cold_reads import TRANSIENT
from raftlog.engine.pacing.write_back import UNSYNCED_BYTES
from raftlog.errors import WouldBlock
from raftlog.seams import File, FileSystem, Reactor
from raftlog.thresholds import threshold

OPEN_FILES_MAX = 8
"""The default limit of idle open files: enough for one log, but not for a shared cache."""
KNOWN_MAX = threshold(16_384, tiny=(8,))
"""The cache remembers this many recently opened paths, and assumes that the event loop can open
them again without waiting for the disk."""


@dataclass(slots=True)
class FileLimits:
    """Limits on open files and memory that all logs share. Any thread may change them."""

    idle: int = OPEN_FILES_MAX
    """How many unused files stay open for their next use."""
    pinned: int = sys.maxsize
    """Besides the idle files, this many may stay open because they have unsynced writes."""
    segment_bytes: int = sys.maxsize
    """A segment is rolled at this size, even if its topic allows more."""
    buffer_bytes: int = sys.maxsize
    """The buffer for data that threads have read from the disk has at most this size, even if the
    broker's settings allow more."""
    chunk_bytes: int = ReadLimits().chunk_bytes
    unsynced_bytes: int = UNSYNCED_BYTES
    """Producers wait for the disk when this many bytes are unsynced. Changes of this limit after
    the broker's start have no effect."""

    def bound(self, reads: ReadLimits) -> ReadLimits:
        """Return `reads`, the settings of the disk-reading threads, adjusted to these limits: with
        `self.chunk_bytes`, and a buffer of at most `self.buffer_bytes`."""
        most = min(reads.buffer_bytes, self.buffer_bytes)
        return reads._replace(buffer_bytes=most, chunk_bytes=self.chunk_bytes)


class _Pin:
    """A file with unsynced writes."""

    __slots__ = ("count", "doomed", "path")

    def __init__(self, path: str) -> None:
        self.path = path
        self.count = 0
        self.doomed = False
        """The file was removed, so it is closed when its last pin is released."""


class _NoWait:
    """The context manager behind `FileCache.nowait`, inside which reads raise WouldBlock instead of
    waiting for the disk. It counts how deeply it is nested, and the outermost exit ends the read
    operation."""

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
    """Keeps the most recently used files of partition logs open. Pinned files, which have unsynced
    writes, do not count against the limit.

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
        """Create a cache of open files. `pool` has the threads that read for the event loop;
        without it, all reads block their caller."""
        self.fs = PartitionFileSystem(fs)
        self.pool = pool
        self.reactor: Reactor | None = None
        self.remover: Remover | None = None
        """Deletes files on the background thread. Until `use_background` sets it, deletions
        block."""
        self.early: EarlyWrites | None = None
        self.remote = remote
        """Without it, records in the object store cannot be read."""
        self._nowait = _NoWait(pool)
        self._known: OrderedDict[str, None] = OrderedDict()
        if pool is not None:
            pool.on_opened = self._know
            pool.before_read = self.fs.finish_writes
        self._limits = limits or FileLimits()
        self._open: dict[str, File] = {}
        self._idle: OrderedDict[int, str] = OrderedDict()
        """The paths of the files that may be closed, by `id` of the file, least recently used
        first."""
        self._pins: dict[int, _Pin] = {}
        self._closed: dict[str, ClosedWrites] = {}
        """Files with unsynced writes beyond the limit of open files, by path."""
        self._pinned_open = 0
        self._released: deque[File] = deque()
        self._directories = 0
        self._durable_directories: dict[str, int] = {}
        """Log directories are numbered by `note_directory`. This maps each parent directory to
        the highest number at the time of its last sync: the logs up to that number have durable
        names."""
        self.tables = TableCache() if tables is None else tables

    @property
    def pinned(self) -> int:
        """The number of files with unsynced writes."""
        self.settle()
        return len(self._pins)

    def use_background(self, reactor: Reactor) -> Remover:
        """From now on, use the reactor's background thread for slow file work: scans of logs,
        write-back hints to the kernel, and deletions. Return the object that does the deletions."""
        self.reactor, self.remover = reactor, Remover(self.fs, reactor, self.settle)
        self.early = EarlyWrites(reactor, self.pin, self.release)
        return self.remover

    def note_directory(self) -> int:
        """Register that a log's directory was created or opened, so that its name may not be
        durable yet. Return a sequence number, by which `sync_parent` can tell whether a sync has
        covered that name since."""
        self._directories += 1
        return self._directories

    def sync_parent(self, parent: str, number: int) -> None:
        """Sync the directory `parent`, to make the name of a log's directory in it durable. Any
        thread may call this. It does nothing if a sync has begun and finished since
        `note_directory` returned `number`, so one sync serves thousands of logs at a broker's
        start."""
        if number > self._durable_directories.get(parent, 0):
            noted = self._directories
            self.fs.sync_directory(parent)
            self._durable_directories[parent] = noted

    def get(self, path: str, *, create: bool = False) -> File:
        """Return the open file at `path`. Unless it is pinned, a later call may close it."""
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
        """Return a context in which `read` and `size` raise WouldBlock instead of waiting for the
        disk. The operation is then retried from its beginning, so it must change nothing before its
        last read. Such contexts may be nested."""
        return self._nowait

    @property
    def may_wait(self) -> bool:
        """Whether reads may block on the disk now. That is false inside a `nowait` context, where
        they raise WouldBlock instead."""
        return not self._nowait.depth

    def refuse(self, text: str) -> None:
        """Fail the current read with a retriable error that says `text`, if it runs in the
        non-blocking mode of `nowait`. That raises a WouldBlock whose wait ends with the error. In
        blocking mode, do nothing."""
        if self._nowait.depth and self.pool is not None:
            raise self.pool.refusal(text)

    def read(self, path: str, length: int, position: int) -> bytes:
        """Read bytes of an existing file. Raises CorruptLog if it is unreadable. Inside a `nowait`
        context, raises WouldBlock instead of waiting for the disk."""
        if length <= 0:
            return b""
        if self._nowait.depth and self.pool is not None:
            return self.pool.read(path, length, position, self._get_nowait)
        if self.pool is not None and path in self.pool.buffer.files:
            with self._nowait, suppress(WouldBlock):  # the caller may have prepared this read
                return self.pool.read(path, length, position, self._get_nowait)
        return self.get(path).pread(length, position)

    def size(self, path: str) -> int:
        """Return the size of an existing file. Inside a `nowait` context, raises WouldBlock if
        opening the file might wait for the disk."""
        if not self._nowait.depth or self.pool is None:
            return self.get(path).size()
        if self._get_nowait(path) is None:
            self.read(path, 1, 0)
            self._know(path)
        return (self._get_nowait(path) or self.get(path)).size()

    def pause(self) -> None:
        """Interrupt a long read operation by raising WouldBlock, so that the event loop can do
        other work before the retry. This does nothing outside a `nowait` context. Only an operation
        that remembers its progress may call it."""
        if self._nowait.depth and self.pool is not None:
            budget = self.pool.budget
            budget.spend(TURN_BYTES)
            raise WouldBlock(lambda callback, urgent: budget.later(lambda: callback(None)))

    def _get_nowait(self, path: str) -> File | None:
        """Return the open file, or None if opening it might have to wait for the disk."""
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
        """Open or create the file at `path`, and keep it usable for writes and syncs until
        `release`.

        If too many files are pinned, the result is a stand-in that may close the file, and verifies
        its writes when it is synced. That check includes the file's last `recent_bytes`, which may
        be unsynced already.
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
        """Close a file that is deleted or no longer used, as soon as no sync uses it."""
        closed = self._closed.pop(path, None)
        if closed is not None:
            closed.close()
        self.close(path)

    def close(self, path: str) -> None:
        """Close a file as soon as no sync uses it. Pending syncs may still read it back to verify
        its writes (which `forget` would cancel), so it must stay on disk until they have ended."""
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
        """Unpin, on the event loop, the files that any thread has passed to `release`."""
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
