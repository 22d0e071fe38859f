"""Holds the newest records of a delay topic's index in memory, until they are written to a file."""

from bisect import bisect_left, insort
from collections.abc import Container, Iterator
from operator import itemgetter

from partitions.broker.delays.batches import Entry
from partitions.broker.delays.index.run import Found
from partitions.broker.delays.progress import DeliveryProgress, Key
from raftlog.thresholds import threshold

_ENTRY_BYTES = 180
"""Python needs about this much memory for an index entry, besides the record's body."""
_INSERTED_MAX = threshold(64, tiny=(1,))
"""Beyond this many new entries, sorting the whole list is faster than inserting them one by one."""
_due_of = itemgetter(0)
_body_of = itemgetter(2)


class Recent:
    """Holds the waiting records from offset `low` on in memory, sorted by due time and offset."""

    def __init__(self, low: int) -> None:
        self.low = low
        self.entries: list[Entry] = []
        self.memory_bytes = 0
        self.added_bytes = 0
        """The size of all records ever added, including those that are done by now."""

    def add(self, entries: list[Entry], progress: DeliveryProgress) -> None:
        """Add the next records of the delay topic's log to the in-memory part of its index, except
        those that `progress` shows as delivered or skipped."""
        self.added_bytes += bodies_bytes(entries)
        if entries and entries[0][1] < progress.horizon:
            entries = _waiting(entries, progress)
        self.memory_bytes += _memory_bytes(entries)
        if len(entries) > _INSERTED_MAX:
            self.entries += entries
            sort_by_due(self.entries)
        else:
            for entry in entries:
                insort(self.entries, entry)

    def drop_done(self, progress: DeliveryProgress) -> None:
        """Remove the records that delivery has gone past, according to `progress`."""
        cursors = [cursor for horizon, cursor in progress.steps if horizon > self.low]
        if cursors:
            passed = self.entries[: self.count_to(cursors[0])]
            kept = self.entries[: len(passed)] = _waiting(passed, progress)
            self.memory_bytes -= _memory_bytes(passed) - _memory_bytes(kept)

    def count_to(self, key: Key) -> int:
        """Count the records up to and including the (due time, offset) `key`."""
        return bisect_left(self.entries, (key[0], key[1] + 1, b""))

    def waiting(self, after: Key, below: int, cancelled: Container[int] = ()) -> Iterator[Found]:
        """Yield the uncancelled records in memory whose (due time, offset) is above `after`, and
        whose offset is below `below`, in order of delivery."""
        entries, body = self.entries, self._body
        for number in range(self.count_to(after), len(entries)):
            due, offset, _ = entries[number]
            if offset < below and offset not in cancelled:
                yield due, offset, number, body

    def _body(self, number: int) -> bytes:
        return self.entries[number][2]


def sort_by_due(entries: list[Entry]) -> None:
    """Sort entries by due time and offset. Entries with equal times must be in offset order
    already.

    The sort is stable and compares only the times, which is several times faster.
    """
    entries.sort(key=_due_of)


def bodies_bytes(entries: list[Entry]) -> int:
    """Return the total size of the record bodies in these index entries."""
    return sum(map(len, map(_body_of, entries)))


def _waiting(entries: list[Entry], progress: DeliveryProgress) -> list[Entry]:
    return [entry for entry in entries if not progress.is_done(entry[0], entry[1])]


def _memory_bytes(entries: list[Entry]) -> int:
    return bodies_bytes(entries) + _ENTRY_BYTES * len(entries)
