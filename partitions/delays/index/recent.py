"""The newest records of an index, which are in no run yet."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Container, Iterator
from operator import itemgetter

from partitions.delays.batches import Entry
from partitions.delays.index.run import Found
from partitions.delays.progress import DeliveryProgress, Key
from raftlog.thresholds import threshold

_ENTRY_BYTES = 180
"""What Python needs for an entry, besides the body."""
_INSERTED_MAX = threshold(64, tiny=(1,))
"""It is faster to sort the list than to insert more entries one by one."""
_due_of = itemgetter(0)
_body_of = itemgetter(2)


class Recent:
    """The waiting records from the offset `low` on, sorted by key. Done ones are removed."""

    def __init__(self, low: int) -> None:
        self.low = low
        self.entries: list[Entry] = []
        self.memory_bytes = 0
        self.added_bytes = 0
        """The bodies of all records that were added, also of those that are done."""

    def add(self, entries: list[Entry], progress: DeliveryProgress) -> None:
        """Take the next records of the log."""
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
        """Remove the records that are done."""
        cursors = [cursor for horizon, cursor in progress.steps if horizon > self.low]
        if cursors:
            passed = self.entries[: self.count_to(cursors[0])]
            kept = self.entries[: len(passed)] = _waiting(passed, progress)
            self.memory_bytes -= _memory_bytes(passed) - _memory_bytes(kept)

    def count_to(self, key: Key) -> int:
        """The number of records up to `key`, inclusive."""
        return bisect_left(self.entries, (key[0], key[1] + 1, b""))

    def waiting(self, after: Key, below: int, cancelled: Container[int] = ()) -> Iterator[Found]:
        """As `IndexRun.waiting`."""
        entries, body = self.entries, self._body
        for number in range(self.count_to(after), len(entries)):
            due, offset, _ = entries[number]
            if offset < below and offset not in cancelled:
                yield due, offset, number, body

    def _body(self, number: int) -> bytes:
        return self.entries[number][2]


def sort_by_due(entries: list[Entry]) -> None:
    """Sort by key, if entries of one due time are in the order of their offsets. To compare only
    the times is several times faster."""
    entries.sort(key=_due_of)


def bodies_bytes(entries: list[Entry]) -> int:
    """The size of the entries' bodies."""
    return sum(map(len, map(_body_of, entries)))


def _waiting(entries: list[Entry], progress: DeliveryProgress) -> list[Entry]:
    return [entry for entry in entries if not progress.is_done(entry[0], entry[1])]


def _memory_bytes(entries: list[Entry]) -> int:
    return bodies_bytes(entries) + _ENTRY_BYTES * len(entries)
