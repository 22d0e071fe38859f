"""An in-memory GroupLog, for tests and simulations of code that uses a log.

It asserts every rule of the protocol: entries follow without gaps in index and offset, terms never
fall, and no entry at or below the snapshot is truncated.
"""

from collections.abc import Callable, Sequence

from raftlog.core.membership import configuration_from_disk
from raftlog.errors import Compacted
from raftlog.storage import Checkpoint
from raftlog.types import (
    ZERO_POSITION,
    Configuration,
    Entry,
    EntryKind,
    LogPosition,
    SnapshotMeta,
)


class MemoryLog:
    """The log of one Raft group, kept in memory for tests. Its user calls `compact` after taking a
    snapshot, and `install` after receiving one."""

    def __init__(self, start: SnapshotMeta | Configuration, entries: Sequence[Entry] = ()) -> None:
        if isinstance(start, Configuration):
            start = SnapshotMeta(ZERO_POSITION, start)
        self._start = start
        self._entries: list[Entry] = []
        self.append(entries)

    def snapshot(self) -> SnapshotMeta:
        """The snapshot before the log's first entry."""
        return self._start

    def last(self) -> LogPosition:
        """Return the position of the last entry, or of the snapshot if there are no entries."""
        if not self._entries:
            return self._start.position
        entry = self._entries[-1]
        return LogPosition(entry.index, entry.term, entry.end)

    def term(self, index: int) -> int:
        """Return the term at `index`. Raise Compacted before the snapshot, and IndexError after the
        log's end."""
        position = self._start.position
        return position.term if index == position.index else self._at(index).term

    def end_offset(self, index: int) -> int:
        """Return the offset after the entry at `index`. Raise Compacted or IndexError as `term`
        does."""
        position = self._start.position
        return position.offset if index == position.index else self._at(index).end

    def read(self, low: int, high: int, max_bytes: int) -> list[Entry]:
        """Return the entries from `low` to `high - 1` that fit in `max_bytes` of payload, but at
        least one."""
        result = [self._at(low)]
        size = len(result[0].payload)
        for index in range(low + 1, high):
            entry = self._at(index)
            size += len(entry.payload)
            if size > max_bytes:
                break
            result.append(entry)
        return result

    def configurations(self) -> list[tuple[int, Configuration]]:
        """Return the index and the configuration of each CONFIG entry, oldest first."""
        return [
            (entry.index, configuration_from_disk(entry.index, entry.payload))
            for entry in self._entries
            if entry.kind is EntryKind.CONFIG
        ]

    def append(self, entries: Sequence[Entry]) -> None:
        """Add entries that follow `last()`."""
        for entry in entries:
            last = self.last()
            assert entry.index == last.index + 1, f"entry {entry.index} after {last}"
            assert entry.term >= last.term, f"term {entry.term} after {last}"
            assert entry.base == last.offset, f"offset {entry.base} after {last}"
            self._entries.append(entry)

    def truncate(self, first: int) -> None:
        """Delete `first` and all entries after it."""
        keep = first - 1 - self._start.position.index
        assert keep >= 0, f"cut at {first} below the snapshot {self._start.position}"
        del self._entries[keep:]

    def compact(self, meta: SnapshotMeta) -> None:
        """Drop the entries that a new local snapshot covers."""
        assert self.term(meta.position.index) == meta.position.term, "snapshot is not of this log"
        del self._entries[: meta.position.index - self._start.position.index]
        self._start = meta

    def install(self, meta: SnapshotMeta) -> None:
        """Replace the whole log by a leader's snapshot."""
        self._entries.clear()
        self._start = meta

    def checkpoint(self) -> Checkpoint:
        """Return a checkpoint at the current end of the log."""
        return Checkpoint(self.last(), b"")

    def sync_job(self) -> Callable[[], None]:
        """Return a function that does nothing, where a log on disk would return one that syncs its
        files."""
        return lambda: None

    def close(self) -> None:
        """Does nothing, because there are no files."""

    def _at(self, index: int) -> Entry:
        position = index - self._start.position.index - 1
        if position < 0:
            raise Compacted(f"entry {index} is below the snapshot {self._start.position}")
        return self._entries[position]
