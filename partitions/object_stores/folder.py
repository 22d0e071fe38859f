"""The object store backend for `file://`, which keeps objects as files in a folder that all brokers
share.

A file is written under a temporary name that is not a valid key, synced, and renamed. Then its
directory and those above it are synced. The root folder is never created, because its absence may
mean a missing mount.
"""

import errno
import os
import secrets
import time
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from functools import partial
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from partitions.object_stores.seam import (
    PAGE_OBJECTS_MAX,
    PART_BYTES,
    ObjectInfo,
    ObjectListing,
    ObjectMissing,
    ObjectStoreDenied,
    ObjectStoreUnavailable,
    is_key,
)
from raftlog.disk.fs import OsFileSystem

UNFINISHED = "~"
"""The temporary name of a file that is still being written begins with this character, which no key
contains."""
ABANDONED_S = 3600
"""A listing deletes an unfinished file that has not been written to for this many seconds."""
_DENIED = (errno.EACCES, errno.EPERM, errno.EROFS, errno.ENOTDIR)
_ATTEMPTS = 5
TICK_S, COARSE_TICK_S = 0.02, 2.0
"""File timestamps are coarse: two changes of a directory within TICK_S seconds may leave it with
the same modification time. COARSE_TICK_S applies instead on file systems that store whole
seconds."""
_SCANS_MAX = 16


class _Scan(NamedTuple):
    """Caches the names in a large directory, for the next page of a listing."""

    version: tuple[int, int, int]
    since_s: float
    """The monotonic time at which the directory was first seen with the inode number and timestamps
    in `version`."""
    names: Sequence[str] | None
    """The directory's cached file names, sorted. It is None while the directory has changed so
    recently that a further change might not alter its timestamps, and so would go unnoticed."""


class Folder:
    """Implements `ObjectStoreBackend` with files below a root folder, which must exist.

    The files and directories that it creates are closed to other users. Their group keeps what the
    umask allows, because brokers may share a folder through it, unless `is_private` is set.
    """

    def __init__(self, root: str, *, sync: bool = True, is_private: bool = False) -> None:
        self._mode = 0o700 if is_private else 0o770
        self._root = Path(root)
        self._scans: dict[str, _Scan] = {}
        with self._errors():
            self._check_root()
            self._fs = OsFileSystem(self._root, sync=sync)

    def put(
        self,
        key: str,
        size: int,
        parts: Iterator[bytes],
        goes_on: Callable[[], None] = lambda: None,
    ) -> None:
        """Write an object as a file, atomically and durably."""
        folder = key.rpartition("/")[0]
        unfinished = f"{folder}/{UNFINISHED}{secrets.token_hex(16)}".lstrip("/")
        with self._errors():
            try:
                self._create(unfinished)
                with closing(self._fs.open(unfinished)) as file:
                    position = 0
                    for part in parts:
                        file.pwrite([part], position)
                        position += len(part)
                        file.sync()  # a whole segment at once would delay the disk's other syncs
                goes_on()  # It raises if the upload was given up while the disk was hanging.
                self._fs.rename(unfinished, key)
            except BaseException:
                with suppress(OSError):
                    self._fs.unlink(unfinished)
                raise
            while folder:  # also if they exist: whoever made them may not have synced them yet
                self._fs.sync_directory(folder)
                folder = folder.rpartition("/")[0]
            self._fs.sync_directory("")

    def _create(self, name: str) -> None:
        """Create an empty file and its directories. It retries, because a concurrent `delete` may
        remove an empty directory at any moment."""
        for left in reversed(range(_ATTEMPTS)):
            try:
                for above in reversed(Path(name).parents[:-1]):
                    with suppress(FileExistsError):
                        (self._root / above).mkdir(self._mode)
                (self._root / name).touch(self._mode & 0o666, exist_ok=False)
            except FileNotFoundError:
                if not left:
                    raise
            else:
                return

    def get(
        self, key: str, position: int, length: int, goes_on: Callable[[], None] | None = None
    ) -> bytes:
        """Read up to `length` bytes of an object's file, from `position`."""
        parts = []
        with self._errors(key), open(f"{self._root}/{key}", "rb", buffering=0) as file:
            file.seek(position)
            left = min(length, os.fstat(file.fileno()).st_size - position)
            while left > 0 and (part := file.read(min(left, PART_BYTES))):
                parts.append(part)
                left -= len(part)
                if goes_on is not None:
                    goes_on()
        return b"".join(parts)

    def copy(self, source: str, key: str) -> None:
        """Copy an object's bytes to a new file. A hard link is not used, because it would change
        the source's inode."""
        with self._errors(source), (self._root / source).open("rb") as file:
            size = os.fstat(file.fileno()).st_size
            self.put(key, size, iter(partial(file.read, PART_BYTES), b""))

    def list(self, folder: str, after: str) -> ObjectListing:
        """Return one page of the files below `folder` whose keys are greater than `after`."""
        with self._errors():
            found = tuple(islice(self._walk(folder, after), PAGE_OBJECTS_MAX + 1))
        return ObjectListing(found[:PAGE_OBJECTS_MAX], len(found) > PAGE_OBJECTS_MAX)

    def _walk(self, folder: str, after: str) -> Iterator[ObjectInfo]:
        """Yield the objects below `folder` after the key `after`, in the order of their keys, in
        which `a.b` precedes `a/b`."""
        start = f"{folder}/"
        names = self._names(folder)
        at = bisect_left(names, after[len(start) :].partition("/")[0] * after.startswith(start))
        if at == len(names):  # The scan is kept for a caller that searches for the last page.
            return
        while at < len(names):
            name, at = names[at], at + 1
            key = start + name
            if name.endswith("/"):
                if key > after or after.startswith(key):
                    yield from self._walk(key[:-1], after)
            elif key > after:
                try:
                    status = os.stat(f"{self._root}/{key}")
                except FileNotFoundError:
                    # Whoever has removed it may have written its successor since the scan.
                    if len(names) <= PAGE_OBJECTS_MAX:
                        names, at = [each for each in self._names(folder) if each > name], 0
                    continue
                yield ObjectInfo(key, status.st_size, status.st_mtime_ns // 1_000_000)
        self._scans.pop(folder, None)

    def folders(self, folder: str) -> tuple[str, ...]:
        """Return the names of the directories directly in `folder`, sorted."""
        with self._errors():
            return tuple(sorted([name[:-1] for name in self._scan(folder) if name.endswith("/")]))

    def _names(self, folder: str) -> Sequence[str]:
        """Return a directory's sorted names. They come from a cache if the directory is unchanged
        since the previous page of a paginated listing."""
        try:
            descriptor = os.open(self._root / folder, os.O_RDONLY)  # NFS then asks its server.
        except FileNotFoundError:
            return self._scan(folder)
        try:
            status, now_s = os.fstat(descriptor), time.monotonic()
        finally:
            os.close(descriptor)
        version = status.st_ino, status.st_mtime_ns, status.st_ctime_ns
        last = self._scans.get(folder)
        if last is None or last.version != version:
            last = _Scan(version, now_s, None)
        if last.names is not None:
            return last.names
        names = self._scan(folder)
        if len(names) > PAGE_OBJECTS_MAX:
            if len(self._scans) > _SCANS_MAX:
                self._scans.clear()
            tick_s = TICK_S if status.st_ctime_ns % 10**9 else COARSE_TICK_S
            is_settled = now_s >= last.since_s + tick_s
            self._scans[folder] = last._replace(names=names if is_settled else None)
        return names

    def _scan(self, folder: str) -> Sequence[str]:
        """Return a directory's sorted names, with `/` after those of directories, and delete
        abandoned unfinished files."""
        names = []
        try:
            with os.scandir(self._root / folder) as entries:
                for entry in entries:
                    if entry.name.startswith(UNFINISHED):
                        with suppress(OSError):
                            if entry.stat().st_mtime < time.time() - ABANDONED_S:
                                os.unlink(entry.path)
                    elif is_key(entry.name):
                        names.append(entry.name + "/" * entry.is_dir(follow_symlinks=False))
        except FileNotFoundError:
            self._check_root()
        return sorted(names)

    def delete(self, keys: Sequence[str]) -> None:
        """Remove files, durably, and then the directories that are empty."""
        with self._errors():
            self._check_root()
            refusal = None
            for key in keys:
                try:
                    (self._root / key).unlink(missing_ok=True)
                except PermissionError as error:
                    refusal = refusal or error
            for folder in {key.rpartition("/")[0] for key in keys}:
                with suppress(FileNotFoundError):
                    self._fs.sync_directory(folder)
                with suppress(OSError):
                    for each in (Path(folder), *Path(folder).parents)[:-1]:
                        (self._root / each).rmdir()
            if refusal:
                raise refusal

    def is_versioned(self, key: str) -> bool:
        """Return False, because a file system keeps no versions of deleted files."""
        return False

    def _check_root(self) -> None:
        if not self._root.is_dir():
            raise ObjectStoreDenied(f"there is no folder {self._root}: create it, or mount it")

    @contextmanager
    def _errors(self, read: str = "") -> Iterator[None]:
        try:
            yield
        except OSError as error:
            if isinstance(error, FileNotFoundError):
                self._check_root()
                if read:
                    raise ObjectMissing(f"the object {read} does not exist") from error
            kind = ObjectStoreDenied if error.errno in _DENIED else ObjectStoreUnavailable
            raise kind(f"the folder {self._root}: {error.strerror}") from error
