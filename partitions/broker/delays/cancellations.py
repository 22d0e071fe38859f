"""Tracks a partition's cancelled records, and stores them at a constant cost per record.

The cancelled records are the union of several control entries, and only the latest entry of each
kind counts. One entry for all would have to be rewritten whole for each request. Instead, new
records go into the first of three *tiers*, which hold 16, 256 and 4,096 records. A tier that would
overflow passes its records on to the next, and the last tier to one of 64 *pages*.

For example, if tier 1 has 16 records and tier 2 has 100, the next cancellation writes tier 2 with
117, and tier 1 counts as empty. So a request writes one control entry, which is almost always
small. A page is reused when most of its records are past their due time.
"""

from bisect import bisect_right, insort
from collections.abc import Callable, Mapping
from itertools import islice
from typing import Final

from partitions.broker.delays import control_entries
from partitions.broker.delays.progress import (
    FIRST_KEY,
    LAST_KEY,
    NO_PROGRESS,
    DeliveryProgress,
    Key,
)
from raftlog.thresholds import threshold

CANCELLED_MAX: Final = 250_000
"""A partition can have at most this many cancelled records that are not due yet."""
FORMER_CANCELLED_MAX: Final = 10_000
"""Below feature level 9, a partition can have at most this many cancelled records that are not due
yet, because a single log entry has to hold them all."""
PASSED_MAX: Final = 1000
"""How many cancellations are remembered past their due time, so that a repeated request gets the
same response."""
SLICE_RECORDS = threshold(2048, tiny=(1,))
"""After loading or testing this many cancellations, a replica yields to the event loop. A log
entry is always loaded whole."""
TIER_FACTOR = threshold(16, tiny=(1, 2))
_PAGE_RECORDS: Final = CANCELLED_MAX // len(control_entries.CANCELLED_PAGES) + 1
"""Cancellations are spread over several log entries (pages), and a page with this many live ones
counts as full. With at most CANCELLED_MAX in total, some page is never full."""
_INSERTED_MAX: Final = 256
_PAGES_TRIED: Final = 2
"""When cancellations need a page (a log entry that stores them), this many pages in use are checked
for free space before an unused one is taken."""


class Cancellations:
    """Holds the cancelled records of a delay topic's partition, as far as this replica knows their
    cancellation to be committed."""

    def __init__(self) -> None:
        self.due_by_offset: dict[int, int] = {}
        self.passed: dict[int, int] = {}
        """Due times, by offset, of cancelled records that delivery or the log start has recently
        passed."""
        self._keys: list[Key] = []
        self._read: dict[int, bytes] = {}
        self._done = NO_PROGRESS
        self._search: tuple[DeliveryProgress, int] | None = None
        """The progress for which `_keys` is being searched, and the position to continue at."""

    def follow(self, committed: Mapping[int, bytes], done: DeliveryProgress) -> bool:
        """Forget the cancellations whose records the delivery progress `done` has passed, and load
        those in the committed log entries that have changed.

        This does one slice of that work, and returns whether it was the last. Until then, some
        cancellations may be missing.
        """
        is_complete = (done == self._done or self._forget(done)) and self._load(committed)
        for offset in list(islice(self.passed, max(0, len(self.passed) - PASSED_MAX))):
            del self.passed[offset]
        return is_complete

    def _load(self, committed: Mapping[int, bytes]) -> bool:
        loaded = 0
        for kind, entry in committed.items():
            if entry is not self._read.get(kind) and kind in control_entries.CANCELLED_KINDS:
                if loaded >= SLICE_RECORDS:
                    return False
                self._read[kind] = entry
                found = control_entries.decode_cancelled(kind, entry)
                self._add(found)
                loaded += len(found)
        return True

    def _add(self, found: Mapping[int, int]) -> None:
        new = []
        for offset, due_ms in found.items():
            if offset in self.due_by_offset:
                continue
            if self._done.is_done(due_ms, offset):
                self.passed[offset] = due_ms
            else:
                self.due_by_offset[offset] = due_ms
                new.append((due_ms, offset))
        if len(new) > _INSERTED_MAX:
            self._keys = _merged(self._keys, new)
        else:
            for key in new:
                insort(self._keys, key)

    def _forget(self, done: DeliveryProgress) -> bool:
        # A search that has begun keeps its progress: starting over at each change might never end.
        progress, start = self._search or (done, 0)
        reached = self._reached_by(progress)
        end = min(reached, start + SLICE_RECORDS)
        tested = self._keys[start:end]
        gone = _done_among(tested, progress)
        self._keys[start:end] = [key for key in tested if key[1] not in gone]
        for offset in gone:
            del self.due_by_offset[offset]
        self.passed |= gone
        if end < reached:
            self._search = progress, end - len(gone)
        else:
            self._search, self._done = None, progress
        return self._done == done

    def _reached_by(self, done: DeliveryProgress) -> int:
        """Return how many of the first cancelled records delivery may have passed since the last
        update, given its new progress `done`. It need not have passed them all."""
        cursors = [step.cursor for step in done.steps if step not in self._done.steps]
        return bisect_right(self._keys, max(cursors, default=FIRST_KEY))

    def count(self, done: DeliveryProgress, until: Key = LAST_KEY) -> int:
        """Count the cancelled records that delivery, whose progress is `done`, has yet to pass.
        Only those up to the (due time, offset) `until` count."""
        end = bisect_right(self._keys, until)
        return end - len(_done_among(self._keys[: min(end, self._reached_by(done))], done))

    def listed(self, after: Key, count: int) -> list[Key]:
        """Return up to `count` (due time, offset) keys of cancelled records after `after`, in
        order."""
        start = bisect_right(self._keys, after)
        return self._keys[start : start + count]


def _merged(keys: list[Key], new: list[Key]) -> list[Key]:
    """Merge the (due time, offset) pairs `new` into the sorted list `keys`. Unlike sorting, this
    does not compare all old pairs again."""
    merged: list[Key] = []
    start = 0
    for key in sorted(new):
        end = bisect_right(keys, key, start)
        merged += keys[start:end]
        merged.append(key)
        start = end
    merged += keys[start:]
    return merged


def _done_among(keys: list[Key], done: DeliveryProgress) -> dict[int, int]:
    return {offset: due_ms for due_ms, offset in keys if done.is_done(due_ms, offset)}


class CancellationWriter:
    """Writes a delay topic's new cancellations to its log, and chooses which of the entries that
    store cancellations to replace. It lasts for one leadership."""

    def __init__(self, committed: Mapping[int, bytes], is_needed: Callable[[int], bool]) -> None:
        """Start from the `committed` log entries, keyed by kind, that list a partition's cancelled
        records. `is_needed` tells whether the cancellation of an offset still has to be stored."""
        self._entries = {kind: committed.get(kind) for kind in control_entries.CANCELLED_KINDS}
        self._is_needed = is_needed
        self._pages = list(control_entries.CANCELLED_PAGES)
        """Page ids, the one that was least recently checked for free space first."""

    def add(self, new: Mapping[int, int], write: Callable[[int, bytes], None]) -> None:
        """Store new cancellations of delayed records, given as due times by offset. This calls
        `write` once, with the kind and the content of a log entry.

        Nothing changes if `write` raises.
        """
        rows = dict(new)
        for level, kind in enumerate(control_entries.CANCELLED_TIERS, 1):
            rows |= control_entries.decode_cancelled(kind, self._entries[kind])
            if len(rows) <= TIER_FACTOR**level:
                break
        else:
            kind, needed = self._page_with_space()
            rows |= needed
        entry = control_entries.encode_cancelled(kind, rows)
        write(kind, entry)
        self._entries[kind] = entry
        # The new entry has the rows of all lower tiers, so these count as empty. Their old entries
        # stay in the log, which is harmless because readers take the union.
        self._entries |= dict.fromkeys(
            [tier for tier in control_entries.CANCELLED_TIERS if tier < kind]
        )

    def _page_with_space(self) -> tuple[int, dict[int, int]]:
        used = [kind for kind in self._pages if self._entries[kind] is not None]
        unused = [kind for kind in self._pages if self._entries[kind] is None]
        for kind in used[:_PAGES_TRIED] + unused + used[_PAGES_TRIED:]:
            self._pages.remove(kind)
            self._pages.append(kind)
            rows = control_entries.decode_cancelled(kind, self._entries[kind])
            needed = list(filter(self._is_needed, rows))
            if len(needed) < _PAGE_RECORDS:
                break
        return kind, {offset: rows[offset] for offset in needed}
