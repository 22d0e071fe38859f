"""Protocols of a group's log. The core only reads, through `LogReader`; hosts write `GroupLog`.

Durability is not the GroupLog's job: entries are durable in the shared write-ahead log
first. A GroupLog writes its own files at once and without fsync; `sync` makes them durable
before the segment of the write-ahead log that covers them is recycled.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import NamedTuple, Protocol, runtime_checkable

from raftlog.types import Configuration, Entry, LogPosition, SnapshotMeta


class LogReader(Protocol):
    """Read access to the entries of earlier Readies, which the host has stored.

    `end_offset` and `read` may raise WouldBlock instead of waiting for the disk: see
    `raftlog.ready.PausedRead`. The other methods answer from memory.
    """

    def snapshot(self) -> SnapshotMeta:
        """The snapshot before the log; for a new group position zero and its first members."""

    def last(self) -> LogPosition:
        """The last entry's position (the snapshot's when the log is empty)."""

    def term(self, index: int) -> int:
        """Term of `index`, snapshot.index <= index <= last.index; else Compacted / IndexError."""

    def end_offset(self, index: int) -> int:
        """Offset after entry `index`; same range as `term`."""

    def read(self, low: int, high: int, max_bytes: int) -> list[Entry]:
        """Entries low..high-1, in order, cut after `max_bytes` of payload but at least one.

        Raises Compacted when `low` <= snapshot.index.
        """

    def configurations(self) -> list[tuple[int, Configuration]]:
        """The CONFIG entries in the log, (index, configuration), oldest first."""


class Checkpoint(NamedTuple):
    """The position up to which a GroupLog's own files are durable, kept in the write-ahead log."""

    position: LogPosition
    detail: bytes
    """Data of the GroupLog, opaque here (for a partition: segment base and byte position)."""


class GroupLog(LogReader, Protocol):
    """A group's log on disk. Errors: OSError from the disk, CorruptLog."""

    def append(self, entries: Sequence[Entry]) -> None:
        """Write entries that follow `last()`; readable when this returns, not durable."""

    def truncate(self, first: int) -> None:
        """Delete `first` and everything after it; never below the snapshot."""

    def checkpoint(self) -> Checkpoint:
        """The current end, to be recorded once a `sync_job` made at the same time has run."""

    def sync_job(self) -> Callable[[], None]:
        """A job for the storage thread that makes all entries appended so far durable.

        If it raises OSError, the process ends. CorruptLog, for example for a missing directory,
        only takes this group offline.
        """

    def close(self) -> None:
        """Close the files."""


class NonBlockingLog(GroupLog, Protocol):
    """A GroupLog that may be larger than memory. The engine uses these methods if it finds them."""

    def nowait(self) -> AbstractContextManager[object]:
        """Within it, reads of entries and of the snapshot raise WouldBlock rather than wait."""

    def prepare_truncate(self, first: int) -> None:
        """Read what `truncate(first)` needs, which may follow in this pass. Raises WouldBlock."""


class PinnedFile(Protocol):
    """A file of a GroupLog that stays open until it is released, whatever happens to the log."""

    path: str
    """In the file system of the write-ahead log."""

    def sync(self) -> None:
        """Make the file and its name durable. On any thread, any number of times.

        Errors are those of `GroupLog.sync_job`. After another sync of the file has failed, this
        one must fail too.
        """

    def release(self) -> None:
        """No sync follows."""


class FileEnd(NamedTuple):
    """The payloads of the DATA entries from `first_index` on are back to back, up to `size`."""

    file: PinnedFile
    first_index: int
    size: int


@runtime_checkable
class ReferableLog(GroupLog, Protocol):
    """A GroupLog whose payloads the write-ahead log may refer to, instead of holding them.

    Such bytes must stay in their place until they are truncated, a checkpoint covers them, or a
    durable snapshot does with which the log is opened. A checkpoint makes the name of the log's
    directory durable.
    """

    def pin_end(self) -> FileEnd | None:
        """The file with the newest payloads; None if there is none, or it cannot stay open."""


@runtime_checkable
class DirectLog(ReferableLog, Protocol):
    """A ReferableLog that may leave the writing of payloads to the sync of their file."""

    def append_direct(self, entries: Sequence[Entry]) -> None:
        """Like `append`. The caller then syncs the file of `pin_end` soon, and does not expect to
        read the entries."""
