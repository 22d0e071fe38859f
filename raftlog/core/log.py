"""Gives the Raft core its log: a short tail in memory, on top of the entries in the group's files.

The positions are ordered: start <= commit <= last, and start <= stable <= handed <= last.

    start    the snapshot's position; entries up to it may be deleted
    commit   known to be committed; entries up to it are never truncated
    stable   durable here; entries up to it are dropped from memory and read back if needed
    handed   given to the engine in a Ready, so `LogReader` holds them
    last     the end; entries after `handed` exist in memory only

`commit` may pass `stable`: a quorum of others can commit an entry before this disk has it.
"""

from raftlog.errors import Compacted, Diverged
from raftlog.storage import LogReader
from raftlog.types import Entry, EntryKind, LogPosition

MAX_APPEND_ENTRIES = 1024
"""One append carries at most this many entries, however small they are."""


class RaftLog:
    """Tracks the positions of one replica's Raft log, and keeps the entries that are not durable
    yet.

    An index counts Raft entries. An offset counts the application's items, such as Kafka records.
    """

    __slots__ = (
        "_open",
        "_reader",
        "_run_first",
        "_tail",
        "_tail_base",
        "commit",
        "commit_offset",
        "handed",
        "last_index",
        "last_term",
        "next_offset",
        "stable",
        "start",
        "truncate_from",
        "uncommitted_bytes",
    )

    def __init__(self, reader: LogReader) -> None:
        self._reader = reader
        self.start = reader.snapshot().position
        self._begin(reader.last())
        # The commit index is not stored. After a restart only the snapshot is known to be
        # committed, until a leader reports more.
        self.commit = self.start.index
        self.commit_offset = self.start.offset

    def _begin(self, last: LogPosition) -> None:
        # `_tail` holds the entries after index `_tail_base`.
        self._tail: list[Entry] = []
        self._tail_base = last.index
        self.handed = self.stable = self.last_index = last.index
        self.last_term = last.term
        self._run_first = last.index  # every entry from here to the end has the last term
        self.next_offset = last.offset
        self.truncate_from = 0
        # `_open` has (index, end offset, payload bytes) for each uncommitted entry appended since
        # the log was opened, so that a commit finds its offset without reading from the disk.
        self._open: list[tuple[int, int, int]] = []  # an empty deque takes 760 bytes
        self.uncommitted_bytes = 0

    # -- reading

    def term(self, index: int) -> int:
        """Return the term of entry `index`. Raises Compacted below the snapshot, and IndexError
        after the end."""
        if index >= self._run_first:
            if index > self.last_index:
                raise IndexError(f"index {index} is after the log's end {self.last_index}")
            return self.last_term
        if index > self._tail_base:
            return self._tail[index - self._tail_base - 1].term
        if index <= self.start.index:
            if index < self.start.index:
                raise Compacted(f"index {index} is below the snapshot at {self.start.index}")
            return self.start.term
        return self._reader.term(index)

    def matches(self, index: int, term: int) -> bool:
        """Return whether the log has an entry of `term` at `index`, or its snapshot ends with
        one."""
        return self.start.index <= index <= self.last_index and self.term(index) == term

    def entries(self, low: int, max_bytes: int) -> tuple[Entry, ...]:
        """Return entries from index `low` on: at least one, and otherwise at most `max_bytes` of
        payload. Raises WouldBlock if they must first be read from the disk."""
        if low <= self._tail_base:
            high = min(self._tail_base + 1, low + MAX_APPEND_ENTRIES)
            return tuple(self._reader.read(low, high, max_bytes))
        tail = self._tail
        first = low - self._tail_base - 1
        end = first + 1
        if end == len(tail):
            return (tail[first],)
        bytes_left = max_bytes - len(tail[first].payload)
        limit = min(len(tail), first + MAX_APPEND_ENTRIES)
        while end < limit:
            bytes_left -= len(tail[end].payload)
            if bytes_left < 0:
                break
            end += 1
        return tuple(tail[first:end])

    def conflict_search(self, index: int, term: int) -> tuple[int, int]:
        """Return the index and term of the last entry at or below `index` whose term is at most
        `term`.

        Both sides of a rejected append use it to skip whole terms (etcd's findConflictByTerm).
        Terms never fall along a log, so it bisects. The search stops at the snapshot; for an
        `index` below the snapshot the result is (`index`, 0).
        """
        low, high = self.start.index, min(index, self.last_index)
        if high < low:
            return high, 0
        if self.start.term > term:
            return low, self.start.term
        while low < high:
            middle = (low + high + 1) // 2
            if self.term(middle) <= term:
                low = middle
            else:
                high = middle - 1
        return low, self.term(low)

    # -- changing

    def append(self, entry: Entry) -> None:
        """Add `entry` at the end of the log, in memory. The caller has checked that its index, term
        and offset continue the log."""
        if entry.term != self.last_term:
            self.last_term = entry.term
            self._run_first = entry.index
        self.last_index = entry.index
        self.next_offset = end = entry.base + entry.span
        size = len(entry.payload)
        self.uncommitted_bytes += size
        self._tail.append(entry)
        self._open.append((entry.index, end, size))

    def truncate(self, first: int) -> None:
        """Delete entry `first` and all later ones, none of which may be committed.

        If WouldBlock is raised, nothing has changed yet.
        """
        if first <= self.commit:
            raise AssertionError(f"cut at {first} although {self.commit} is committed")
        last = first - 1
        # Both reads that may raise WouldBlock come first, so that the caller can simply retry.
        if last < self.handed and (prepare := getattr(self._reader, "prepare_truncate", None)):
            prepare(first)
        is_open = bool(self._open) and self._open[0][0] <= last
        end = self._open[last - self._open[0][0]][1] if is_open else self._end_offset(last)
        if last >= self._tail_base:
            del self._tail[last - self._tail_base :]
        else:
            self._tail.clear()
            self._tail_base = last
        # The host has only the entries up to `handed`, and is told to truncate only if it has some
        # of the deleted ones. Of several truncations before one Ready, the lowest counts.
        if last < self.handed:
            self.truncate_from = min(self.truncate_from or first, first)
            self.handed = last
        self.stable = min(self.stable, last)
        if last < self._run_first:
            self.last_term = self.term(last)
            self._run_first = last
        self.last_index = last
        while self._open and self._open[-1][0] > last:
            self.uncommitted_bytes -= self._open.pop()[2]
        self.next_offset = end

    def commit_to(self, index: int) -> None:
        """Raise the commit index to `index`, and the high watermark to the offset after that entry.

        `index` must be above the current commit index. If the entry was stored before the log was
        opened, its offset may have to be read from the disk: then WouldBlock is raised, and nothing
        changes.
        """
        if not self.commit < index <= self.last_index:
            raise AssertionError(f"commit {index} outside {self.commit}..{self.last_index}")
        end, count = -1, 0
        for at, offset, size in self._open:
            if at > index:
                break
            end = offset
            self.uncommitted_bytes -= size
            count += 1
        del self._open[:count]
        self.commit_offset = end if end >= 0 else self._end_offset(index)
        self.commit = index

    def take(self) -> list[Entry]:
        """Return the new entries that have not been handed out for storing yet, and mark them as
        handed out. The caller must make them readable through `LogReader`."""
        fresh = self._tail[self.handed - self._tail_base :]
        self.handed = self.last_index
        return fresh

    def stable_to(self, index: int) -> None:
        """Record that the entries up to `index` are durable on this replica, and drop them from
        memory."""
        if index <= self.stable:
            return
        self.stable = index
        if index >= self.last_index:
            self._tail.clear()
        else:
            del self._tail[: index - self._tail_base]
        self._tail_base = index

    def compact(self, position: LogPosition) -> None:
        """Move the log's start to a snapshot at the committed `position`. The stored entries up to
        there may then be deleted."""
        if position.index > self.commit:
            raise AssertionError(f"snapshot {position.index} above commit {self.commit}")
        if position.index > self.start.index:
            self.start = position

    def restart(self, position: LogPosition) -> None:
        """Reset the log to an empty one that starts at `position`, after the leader's snapshot has
        replaced it."""
        if position.index <= self.commit:
            raise AssertionError(
                f"the log cannot restart from a snapshot at index {position.index}, which is not "
                f"above commit index {self.commit}"
            )
        self._begin(position)
        self.start = position
        self.commit = position.index
        self.commit_offset = position.offset

    def _end_offset(self, index: int) -> int:
        if index == self.commit:
            return self.commit_offset
        if index == self.start.index:
            return self.start.offset
        if index == self.last_index:
            return self.next_offset
        return self._reader.end_offset(index)


def check_chain(previous: LogPosition, entries: tuple[Entry, ...]) -> str:
    """Return why `entries` cannot follow the position `previous`, or an empty string if they can.

    The first entry's offset is not checked here: see `check_offset`.
    """
    index, term, _ = previous
    end = -1
    for entry in entries:
        index += 1
        if entry.index != index:
            return f"entry {entry.index} where {index} was expected"
        if entry.term < term:
            return f"entry {index} has term {entry.term} after {term}"
        if end >= 0 and entry.base != end:
            return f"entry {index} starts at offset {entry.base} where {end} was expected"
        if entry.span < 0 or (entry.span and entry.kind != EntryKind.DATA):
            return f"entry {index} of kind {entry.kind} spans {entry.span} offsets"
        term = entry.term
        end = entry.base + entry.span
    return ""


def check_offset(log: RaftLog, entry: Entry) -> None:
    """Raise Diverged if the leader's `entry` does not start at the offset where this log ends."""
    if entry.base != log.next_offset:
        raise Diverged(
            f"the leader's entry {entry.index} starts at offset {entry.base}, but this replica's "
            f"log ends at offset {log.next_offset}: it must be re-replicated"
        )
