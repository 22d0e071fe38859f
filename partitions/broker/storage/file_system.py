"""Wraps the file system to tell errors that concern one partition from those of the broker.

A missing, replaced or unreadable file or directory raises CorruptLog, which takes only that
partition offline. A wrong owner or mode, or a read-only disk, raises Inaccessible, which has the
same effect and tells the operator what to fix. Failed writes and syncs, and a full disk, remain
OSErrors and end the process: they affect more than one partition, and after them it is unknown what
is durable.
"""

import errno
from collections.abc import Callable, Sequence
from functools import partial
from threading import Lock
from typing import cast

from partitions.broker.storage.write_queue import WriteQueue
from raftlog.disk.access import DENIED, cure
from raftlog.errors import CorruptLog, Inaccessible
from raftlog.seams import DirectFile, File, FileSystem
from raftlog.thresholds import threshold
from raftlog.types import Buffer
from raftlog.volumes import volume_of

CACHED_AFTER_READ = threshold(64, tiny=(1,))
"""After a file was read, this many of its large appends use the page cache instead of direct I/O,
since the new data will probably be read too. That can happen on a follower, which may serve
consumers."""

_NOT_AS_LEFT = frozenset(
    {
        errno.ENOENT,
        errno.ENOTDIR,
        errno.EISDIR,
        errno.EEXIST,
        errno.ENOTEMPTY,
        errno.ENXIO,
        errno.ELOOP,
    }
)
"""A name is missing or replaced: somebody has changed the directory."""
_UNREADABLE = _NOT_AS_LEFT | {errno.EIO}
"""Errors of a read that mean damage to one partition. From a write or sync, EIO ends the
process."""


def _raise_if_ours(
    error: OSError, path: str, what: str, codes: frozenset[int] = _NOT_AS_LEFT
) -> None:
    """Raise Inaccessible or CorruptLog if `error` concerns only one partition; otherwise return."""
    if error.errno in DENIED:
        raise Inaccessible(f"{path} {what}: {error.strerror}. {cure(error.errno)}") from error
    if error.errno in codes:
        raise CorruptLog(
            f"{path} {what}: {error.strerror}. It was removed or replaced, or its disk is not "
            "mounted or has lost it: this replica must not vote until it is back"
        ) from error


class PartitionFile:
    """A File whose read errors take one partition offline, instead of ending the broker.

    A failed read means lost data, like a failed checksum. Failed writes and syncs remain OSErrors,
    and end the process.
    """

    __slots__ = (
        "_cached_appends",
        "_failure",
        "_file",
        "_path",
        "_queue",
        "_syncing",
        "on_truncate",
        "pwrite",
    )

    def __init__(self, file: File, path: str) -> None:
        self._file = file
        self._path = path
        self._syncing = Lock()
        self._failure: OSError | None = None
        self.pwrite = file.pwrite
        self.on_truncate: Callable[[str], None] | None = None
        self._queue: WriteQueue | None = None
        self._cached_appends = 0

    def queue(self, buffers: Sequence[Buffer], offset: int) -> WriteQueue | None:
        """Queue an append for the next sync, which writes it with direct I/O; return the queue.

        If the file was read recently, or does not support direct I/O, write through the page cache
        instead, and return None.
        """
        if self._cached_appends or not hasattr(self._file, "pwrite_direct"):
            self._cached_appends = max(0, self._cached_appends - 1)
            self.pwrite(buffers, offset)
            return None
        if self._queue is None:
            self._queue = WriteQueue(cast("DirectFile", self._file))
            self.pwrite = self._queue.pwrite
        self._queue.add(buffers, offset)
        return self._queue

    def size(self) -> int:
        queue = self._queue
        if queue is not None and queue.start < queue.end:
            return queue.end
        return self._file.size()

    def truncate(self, size: int) -> None:
        if self._queue is not None:
            self._queue.finish()
        if self.on_truncate is not None:
            self.on_truncate(self._path)
        self._file.truncate(size)

    def sync(self) -> None:
        """Sync the file; after one failure, every later sync raises the same error.

        Two threads may sync a segment, and the kernel reports a lost write to only one of them.
        """
        with self._syncing:
            if self._failure is not None:
                raise self._failure
            try:
                if self._queue is not None:
                    self._queue.finish()
                self._file.sync()
            except OSError as error:
                self._failure = error
                raise

    def start_write_back(self, end: int) -> None:
        """Have the kernel begin to write the bytes before `end` (`early_writes`); thread-safe."""
        hint = getattr(self._file, "start_write_back", None)
        if hint is not None:
            hint(end)

    def close(self) -> None:
        self._file.close()

    def pread(self, length: int, offset: int) -> bytes:
        """Read bytes; raises CorruptLog instead of OSError."""
        if self._queue is not None and self._queue.holds(offset + length):
            self._queue.finish()
        try:
            return self._file.pread(length, offset)
        except OSError as error:
            raise self._unreadable(length, offset, error) from error

    def pread_nowait(self, length: int, offset: int) -> bytes | None:
        """Return the bytes if they are in the page cache, else None.

        An error also gives None, so that a blocking read decides whether the file is damaged.
        """
        self._cached_appends = CACHED_AFTER_READ
        if self._queue is not None and self._queue.holds(offset + length):
            return None
        try:
            return self._file.pread_nowait(length, offset)
        except OSError:
            return None

    def pread_once(self, length: int, offset: int) -> bytes:
        if self._queue is not None and self._queue.holds(offset + length):
            self._queue.finish()
        try:
            return self._file.pread_once(length, offset)
        except OSError as error:
            raise self._unreadable(length, offset, error) from error

    def _unreadable(self, length: int, offset: int, error: OSError) -> CorruptLog:
        return CorruptLog(f"{self._path}: {length} bytes at {offset} cannot be read: {error}")


class PartitionFileSystem:
    """The FileSystem for partition directories: raises CorruptLog for damage to a partition.

    An open file stays usable when its name is removed; that is detected at the next change of
    names, or at the next start.
    """

    def __init__(self, fs: FileSystem) -> None:
        self._fs = fs
        self.free_bytes = fs.free_bytes
        self.total_bytes = fs.total_bytes
        self.volume = partial(volume_of, fs)
        self.queues: dict[str, WriteQueue] = {}
        """By path, for each active segment that has had direct writes."""

    def finish_writes(self, path: str) -> None:
        """Block until a file's queued writes are done, so that another descriptor sees them.

        Any thread may call this.
        """
        queue = self.queues.get(path)
        if queue is not None:
            queue.finish()

    def open(self, path: str, *, create: bool = False) -> PartitionFile:
        self.finish_writes(path)
        try:
            file = self._fs.open(path, create=create)
        except OSError as error:
            _raise_if_ours(error, path, "cannot be opened", _UNREADABLE)
            raise
        return PartitionFile(file, path)

    def try_open(self, path: str) -> PartitionFile:
        self.finish_writes(path)
        try:
            return PartitionFile(self._fs.try_open(path), path)
        except OSError as error:
            _raise_if_ours(error, path, "cannot be opened", _UNREADABLE)
            raise

    def exists(self, path: str) -> bool:
        try:
            return self._fs.exists(path)
        except OSError as error:
            _raise_if_ours(error, path, "cannot be read", _UNREADABLE)
            raise

    def modified_ms(self, path: str) -> int:
        try:
            return self._fs.modified_ms(path)
        except OSError as error:
            _raise_if_ours(error, path, "cannot be read", _UNREADABLE)
            raise

    def listdir(self, path: str) -> list[str]:
        try:
            return self._fs.listdir(path)
        except OSError as error:
            _raise_if_ours(error, path, "cannot be listed", _UNREADABLE)
            raise

    def mkdir(self, path: str) -> None:
        try:
            self._fs.mkdir(path)
        except OSError as error:
            _raise_if_ours(error, path, "cannot be created")
            raise

    def rename(self, old: str, new: str) -> None:
        try:
            self._fs.rename(old, new)
        except OSError as error:
            _raise_if_ours(error, new, "cannot be replaced")
            raise

    def unlink(self, path: str) -> None:
        try:
            self._fs.unlink(path)
        except OSError as error:
            _raise_if_ours(error, path, "cannot be removed")
            raise

    def rmtree(self, path: str) -> None:
        try:
            self._fs.rmtree(path)
        except OSError as error:
            _raise_if_ours(error, path, "cannot be removed")
            raise

    def sync_directory(self, path: str) -> None:
        """A missing directory raises CorruptLog, where a failed sync would end the process."""
        try:
            self._fs.sync_directory(path)
        except OSError as error:
            _raise_if_ours(error, path, "cannot be opened")
            raise
