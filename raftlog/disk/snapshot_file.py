"""Writes and reads the `snapshot` file of a SegmentLog in pieces, and replaces it atomically."""

import errno
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from typing import Final

from crc32c import crc32c

from raftlog.core.membership import decode_configuration, encode_configuration
from raftlog.disk.cold_reads import pread_nowait
from raftlog.disk.segment_format import (
    SNAPSHOT_HEADER_BYTES,
    SnapshotHeader,
    content_has_changed,
    decode_snapshot_header,
    encode_snapshot_header,
)
from raftlog.errors import CorruptLog
from raftlog.seams import File, FileSystem
from raftlog.types import SnapshotMeta
from raftlog.volumes import usable_bytes
from raftlog.wal.spare_files import NO_SPACE

SNAPSHOT_BYTES_MAX: Final = 2**31
"""A snapshot larger than this can only be read in pieces."""
TAKEN: Final = "snapshot.taken"
"""A snapshot of the local state machine is written under this file name until it replaces the
current one. A snapshot from the leader has another name (RECEIVED), because both may be written at
the same time."""
RECEIVED: Final = "snapshot.new"
_PIECE_BYTES: Final = 1024 * 1024


class SnapshotDiskFull(OSError):
    """A snapshot did not fit on the disk. Its unfinished file has been removed."""


class SnapshotWriter:
    """Writes a snapshot to the file `name` of the log at `path`. No file is open between calls."""

    def __init__(self, fs: FileSystem, path: str, name: str, meta: SnapshotMeta) -> None:
        self.meta = meta
        self.data_bytes = 0
        """The application's bytes that were written so far."""
        self.free_bytes_min = 0
        """A write raises SnapshotDiskFull if it would leave fewer free bytes than this on the
        disk."""
        self._fs = fs
        self._directory = path
        self._path = f"{path}/{name}"
        self._configuration = encode_configuration(meta.configuration)
        self._crc = crc32c(self._configuration)
        self._begun = False

    def write(self, parts: Sequence[bytes], *, last: bool) -> None:
        """Durably append `parts` to the snapshot's data. The file is a valid snapshot only after a
        call with `last=True`.

        Raises OSError, SnapshotDiskFull if the content does not fit on the disk, and CorruptLog.
        """
        if not self._fs.exists(self._directory):
            raise CorruptLog(f"{self._directory}: the log's directory is missing")
        file = self._fs.open(self._path, create=True)
        try:
            if not self._begun:
                file.truncate(0)
            try:
                self._append(file, parts, last)
            except OSError as error:
                if error.errno not in NO_SPACE:
                    raise
                self._fs.unlink(self._path)
                raise SnapshotDiskFull(
                    error.errno, f"no space for a snapshot: {error.strerror}"
                ) from error
            file.sync()
        finally:
            file.close()

    def _append(self, file: File, parts: Sequence[bytes], last: bool) -> None:
        least = self.free_bytes_min
        if least and usable_bytes(self._fs, self._directory) - sum(map(len, parts)) < least:
            raise OSError(
                errno.ENOSPC, "the snapshot cannot be written: the rest of the disk is reserved"
            )
        config_bytes = len(self._configuration)
        end = SNAPSHOT_HEADER_BYTES + config_bytes + self.data_bytes
        for part in parts:
            self._crc = crc32c(part, self._crc)
            self.data_bytes += len(part)
        # The header stays zeroed until the last write, so an unfinished file is never a valid
        # snapshot.
        header = bytes(SNAPSHOT_HEADER_BYTES)
        if last:
            position = self.meta.position
            header = encode_snapshot_header(position, config_bytes, self._crc, self.data_bytes)
        if not self._begun:
            self._begun = True
            file.pwrite([header, self._configuration, *parts], 0)
            return
        if file.size() != end:
            raise CorruptLog(
                f"{self._path}: the snapshot file was changed or removed while it was written"
            )
        if parts:
            file.pwrite(parts, end)
        if last:
            file.pwrite([header], 0)


def put_in_place(fs: FileSystem, path: str, name: str) -> list[File]:
    """Rename the file `name` to be the snapshot of the log at `path`. The caller syncs the
    directory.

    The replaced file, if any, is returned open. Closing it frees its disk space, which takes long
    for a large file.
    """
    place = f"{path}/snapshot"
    old = [fs.open(place)] if fs.exists(place) else []
    fs.rename(f"{path}/{name}", place)
    return old


def remove_unfinished(fs: FileSystem, path: str) -> None:
    """Remove unfinished snapshots of an earlier process."""
    for name in (TAKEN, RECEIVED):
        if fs.exists(f"{path}/{name}"):
            fs.unlink(f"{path}/{name}")


class SnapshotReader:
    """Reads and verifies the snapshot of the log at `path`. Its methods raise CorruptLog.

    Make a new reader when the snapshot is replaced.
    """

    def __init__(self, fs: FileSystem, path: str) -> None:
        self._fs = fs
        self._path = f"{path}/snapshot"
        self._crcs: dict[int, int] = {}
        """The CRC up to each position at which a read has ended, so that the next read can continue
        it."""

    def size(self) -> int:
        """Return the size in bytes of the application's data in the snapshot."""
        with self._opened() as (_, header):
            return header.data_bytes

    def meta(self) -> SnapshotMeta:
        """Verify the whole file, and return the snapshot's log position and configuration."""
        with self._opened() as (file, header):
            if _crc(file, header, header.data_bytes) != header.crc:
                raise content_has_changed(self._path)
            encoded = file.pread(header.config_bytes, SNAPSHOT_HEADER_BYTES)
        try:
            return SnapshotMeta(header.position, decode_configuration(encoded))
        except ValueError as error:
            raise CorruptLog(f"{self._path}: {error}") from None

    def whole(self) -> bytes:
        """Read and verify all of the application's data in the snapshot."""
        if (size := self.size()) > SNAPSHOT_BYTES_MAX:
            raise CorruptLog(f"{self._path}: {size} bytes are too many to be read at once")
        return self.read(0, size)[0]

    def read(self, cursor: int, max_bytes: int) -> tuple[bytes, bool]:
        """Return up to `max_bytes` of the application's data at `cursor`, and whether that is the
        end.

        The last piece is returned only if the checksum of all the pieces before it is right too.
        """
        with self._opened() as (file, header):
            cursor = min(cursor, header.data_bytes)
            before = self._crcs.get(cursor) if cursor else None
            if before is None:
                before = _crc(file, header, cursor)
            wanted = min(max_bytes, header.data_bytes - cursor)
            part = file.pread(wanted, SNAPSHOT_HEADER_BYTES + header.config_bytes + cursor)
        crc, done = crc32c(part, before), cursor + wanted == header.data_bytes
        if crc != (header.crc if done else self._crcs.setdefault(cursor + wanted, crc)):
            raise content_has_changed(self._path)
        return part, done

    def is_in_memory(self, cursor: int, max_bytes: int) -> bool:
        """Return whether up to `max_bytes` of the snapshot's data, from byte `cursor` on, can be
        read quickly and without waiting for the disk.

        At a cursor where no earlier read ended, `read` has to checksum all the bytes before it.
        """
        first = cursor if cursor in self._crcs else 0
        if cursor - first > _PIECE_BYTES:
            return False
        with closing(self._fs.open(self._path)) as file:
            head = pread_nowait(file, SNAPSHOT_HEADER_BYTES, 0)
            if head is None:
                return False
            size = (
                decode_snapshot_header(self._path, head).config_bytes + cursor + max_bytes - first
            )
            return pread_nowait(file, size, SNAPSHOT_HEADER_BYTES + first) is not None

    def read_ahead(self, cursor: int, size: int) -> None:
        """Load a part of the snapshot into the page cache, on any thread. Errors are left to
        `read`."""
        with suppress(OSError, CorruptLog), self._opened() as (file, _):
            for at in range(cursor, cursor + size, _PIECE_BYTES):
                file.pread(_PIECE_BYTES, at)

    @contextmanager
    def _opened(self) -> Iterator[tuple[File, SnapshotHeader]]:
        file = self._fs.open(self._path)
        try:
            header = decode_snapshot_header(self._path, file.pread(SNAPSHOT_HEADER_BYTES, 0))
            if file.size() != SNAPSHOT_HEADER_BYTES + header.config_bytes + header.data_bytes:
                raise content_has_changed(self._path)
            yield file, header
        finally:
            file.close()


def _crc(file: File, header: SnapshotHeader, cursor: int) -> int:
    """Return the checksum of a snapshot's membership configuration and of the first `cursor` bytes
    of its state machine data."""
    crc, end = 0, SNAPSHOT_HEADER_BYTES + header.config_bytes + cursor
    for at in range(SNAPSHOT_HEADER_BYTES, end, _PIECE_BYTES):
        crc = crc32c(file.pread(min(_PIECE_BYTES, end - at), at), crc)
    return crc
