"""Defines the interfaces of a Raft group's log. The Raft core only reads, through `LogReader`; the
engine writes to a `GroupLog`.

Durability is not the GroupLog's job: entries are durable in the shared write-ahead log first. A
GroupLog writes its own files at once and without fsync. Its `sync_job` makes them durable before
the segment of the write-ahead log that covers them is recycled.
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import NamedTuple, Protocol, runtime_checkable

from raftlog.types import Configuration, Entry, LogPosition, SnapshotMeta


class LogReader(Protocol):
    """Through this interface the Raft algorithm reads the log entries that were already handed out
    for storing.

    `end_offset` and `read` may raise WouldBlock instead of waiting for the disk: see
    `raftlog.ready.PausedRead`. The other methods answer from memory.
    """

    def snapshot(self) -> SnapshotMeta:
        """Return the position and members of the snapshot that the log starts after. For a new
        group, these are position zero and the initial members."""

    def last(self) -> LogPosition:
        """Return the position of the last entry, or that of the snapshot if the log is empty."""

    def term(self, index: int) -> int:
        """Return the term of entry `index`. Raises Compacted below the snapshot's index, and
        IndexError after the last entry."""

    def end_offset(self, index: int) -> int:
        """Return the offset after entry `index`, which must be between the snapshot's index and the
        last entry, inclusive."""

    def read(self, low: int, high: int, max_bytes: int) -> list[Entry]:
        """Return the entries from `low` up to, but not including, `high`: at least one, and
        otherwise at most `max_bytes` of payload.

        Raises Compacted if the snapshot covers `low`.
        """

    def configurations(self) -> list[tuple[int, Configuration]]:
        """Return (index, configuration) for each CONFIG entry in the log, oldest first."""


class Checkpoint(NamedTuple):
    """A checkpoint is the position up to which a group's own files are synced. It is kept in the
    write-ahead log, and recovery replays from there."""

    position: LogPosition
    detail: bytes
    """The GroupLog stores here what it needs to reopen its files. For a partition, that is a
    segment's base offset and a byte position."""


class GroupLog(LogReader, Protocol):
    """A GroupLog keeps one Raft group's entries in files of its own. Its methods may raise OSError
    and CorruptLog."""

    def append(self, entries: Sequence[Entry]) -> None:
        """Write entries that follow `last()`. They are readable when the call returns, but not
        durable."""

    def truncate(self, first: int) -> None:
        """Delete entry `first` and all later ones. `first` is always after the snapshot."""

    def checkpoint(self) -> Checkpoint:
        """Return a checkpoint: a record of the log's current end, from which crash recovery can
        reopen its files. It may be saved only after the files are synced, by a function that
        `sync_job` returned at the same time."""

    def sync_job(self) -> Callable[[], None]:
        """Return a job for the storage thread that makes all entries appended so far durable.

        If the job raises OSError, the process ends. CorruptLog, for example for a missing
        directory, only takes this group offline.
        """

    def close(self) -> None:
        """Close the files."""


class NonBlockingLog(GroupLog, Protocol):
    """A GroupLog that may be larger than memory implements these methods, so that its reads do not
    block the event loop. The engine uses them if they exist."""

    def nowait(self) -> AbstractContextManager[object]:
        """Return a context in which reads of entries and of the snapshot raise WouldBlock instead
        of waiting for the disk."""

    def prepare_truncate(self, first: int) -> None:
        """Load what `truncate(first)` needs, so that it does not block if it follows in this
        iteration of the loop. Raises WouldBlock."""


class PinnedFile(Protocol):
    """A pinned file belongs to a GroupLog, and stays open until it is released, whatever happens to
    the log."""

    path: str
    """The path is relative to the file system that holds the write-ahead log."""

    def sync(self) -> None:
        """Make the file and its directory entry durable. Any thread may call this, any number of
        times.

        An OSError ends the process, and CorruptLog takes only this Raft group offline. After
        another sync of the file has failed, this one must fail too.
        """

    def release(self) -> None:
        """Allow the file to be closed. The caller will not sync it again."""


class FileEnd(NamedTuple):
    """Where a log's newest payloads are.

    Those of the DATA entries from `first_index` on lie back to back in `file`, and end at byte
    `size`.
    """

    file: PinnedFile
    first_index: int
    size: int


@runtime_checkable
class ReferableLog(GroupLog, Protocol):
    """A GroupLog implements this extension so that the write-ahead log can store pointers to
    payloads in the log's own files, instead of a second copy.

    Those bytes must stay where they are until their entries are truncated, a checkpoint covers
    them, or the log would be opened with a durable snapshot that covers them. A checkpoint makes
    the name of the log's directory durable.
    """

    def pin_end(self) -> FileEnd | None:
        """Return the file with the log's newest payloads and the position where they end, and keep
        that file open until the caller releases it. Return None if there is no such file, or it
        cannot stay open."""


@runtime_checkable
class DirectLog(ReferableLog, Protocol):
    """A Raft group's log implements this interface, in addition to `ReferableLog`, if it can hold
    appended payloads in memory and write them only when their file is synced."""

    def append_direct(self, entries: Sequence[Entry]) -> None:
        """Append entries like `append`, except that the log may put off writing their payloads
        until their file is synced.

        The caller must soon sync that file, which `pin_end` returns. Use this for entries that are
        unlikely to be read soon, as on a follower.
        """
