"""Tracks the delayed records that the target topic has refused. They are *kept* until an operator
retries or drops them.

Each is described by a *row* in one of several entries of the delay topic's log, the *pages*, and a
change rewrites only the pages that it concerns. A row is written before the log entry that plans
the delivery without that record. That plan may be lost or withdrawn, so the row only counts once
delivery has gone past the record.
"""

from collections.abc import Callable, Iterable, Mapping
from heapq import nsmallest
from typing import Final

from partitions.broker.delays import control_entries
from partitions.broker.delays.control_entries import DeliveryRefusal
from partitions.broker.delays.progress import LAST_KEY, DeliveryProgress
from raftlog.thresholds import threshold

KEPT_MAX: Final = 1000
"""A delay topic's partition rejects Produce requests while it holds this many records that its
target topic has refused."""
ROWS_MAX: Final = 100_000
"""Delivery stops rather than keep more than this many records that the target topic has refused.
Produce requests are already rejected at KEPT_MAX, but records that were acknowledged before that
can still be refused."""
PAGE_ROWS = threshold(64, tiny=(1, 2))
"""The list of refused records is spread over several log entries (pages). A page takes this many
new records before the emptiest page is chosen again, so that all fill evenly."""


class KeptRecords:
    """Holds the list of a partition's delayed records that the target topic has refused, while this
    broker leads the partition."""

    def __init__(self, committed: Mapping[int, bytes], write: Callable[[int, bytes], None]) -> None:
        self.rows: dict[int, DeliveryRefusal] = {}
        """The final refusals, by offset: delivery has gone past their records."""
        self.undecided: dict[int, DeliveryRefusal] = {}
        """Refusals whose records delivery has not gone past yet."""
        self._write = write
        self._pages: dict[int, dict[int, DeliveryRefusal]] = {}
        self._page_of: dict[int, int] = {}
        self._log_start = 0
        for kind in control_entries.KEPT_KINDS:
            page = {
                row.offset: row for row in control_entries.decode_kept(kind, committed.get(kind))
            }
            self._pages[kind] = page
            self._page_of |= dict.fromkeys(page, kind)
            self.undecided |= page

    def follow(self, done: DeliveryProgress, log_start: int) -> None:
        """Update the list of records that the target topic has refused. A refusal becomes final
        once the delivery progress `done` has passed its record, and is forgotten once the record is
        below `log_start`."""
        done = done.with_step(log_start, LAST_KEY)
        for row in list(self.undecided.values()):
            if done.is_done(row.due_ms, row.offset):
                self.rows[row.offset] = self.undecided.pop(row.offset)
        if log_start > self._log_start:
            self._log_start = log_start
            for row in [row for row in self.rows.values() if row.stored_at < log_start]:
                del self.rows[row.offset], self._pages[self._page_of.pop(row.offset)][row.offset]

    def listed(self, after: int, count: int) -> list[DeliveryRefusal]:
        """Return up to `count` refused records with offsets above `after`, in the order of their
        offsets."""
        return nsmallest(count, [row for row in self.rows.values() if row.offset > after])

    def change(self, stored: Iterable[DeliveryRefusal] = (), removed: Iterable[int] = ()) -> None:
        """Change the list of records that the target topic has refused: add or replace those in
        `stored`, and remove those with the offsets in `removed`.

        The list spans several log entries, and KafkaError may be raised after some of them were
        already written.
        """
        changes: dict[int, dict[int, DeliveryRefusal | None]] = {}
        former, free = self._pages[control_entries.REFUSED], self._page_with_space()
        stored, removed = list(stored), list(removed)
        if former and (stored or removed):
            self._replace_former_entry(free)
        for row in stored:
            kind = self._page_of.get(row.offset, free)
            if self._pages[kind].get(row.offset) != row:
                changes.setdefault(kind, {})[row.offset] = row
        for offset in removed:
            if offset in self._page_of:
                changes.setdefault(self._page_of[offset], {})[offset] = None
        for kind, changed in changes.items():
            self._change_page(kind, changed)

    def _page_with_space(self) -> int:
        return min(control_entries.KEPT_PAGES, key=lambda kind: len(self._pages[kind]) // PAGE_ROWS)

    def _replace_former_entry(self, kind: int) -> None:
        """Migrate the list of refused records from the old format, a single log entry of the kind
        REFUSED, to an entry of the kind `kind`. Then empty the old entry.

        Release 857b1237 stored its latest refusals there, and that entry has no space for more.
        """
        former = self._pages[control_entries.REFUSED].items()
        rows = {at: row for at, row in former if self._page_of.get(at) == control_entries.REFUSED}
        self._change_page(kind, rows)
        self._write(control_entries.REFUSED, control_entries.NO_REFUSALS)
        self._pages[control_entries.REFUSED] = {}

    def _change_page(self, kind: int, changed: Mapping[int, DeliveryRefusal | None]) -> None:
        page = {at: row for at, row in {**self._pages[kind], **changed}.items() if row is not None}
        self._write(kind, control_entries.encode_kept(page.values()))
        self._pages[kind] = page
        for offset, row in changed.items():
            rows = self.rows if offset in self.rows else self.undecided
            if row is None:
                del rows[offset], self._page_of[offset]
            else:
                rows[offset], self._page_of[offset] = row, kind


class FirstKept:
    """Finds the lowest offset at which a delay topic stores a record that its target topic has
    refused. Retention must not delete such a record. This works on followers too."""

    def __init__(self) -> None:
        self._found: dict[int, tuple[bytes, int | None]] = {}

    def offset(self, committed: Mapping[int, bytes], log_start: int, limit: int) -> int:
        """Return the lowest offset at which a refused record is stored, or `limit` if that is
        lower."""
        for kind in committed.keys() & control_entries.KEPT_KINDS:
            entry, first = self._found.get(kind, (None, None))
            if entry is not committed[kind] or (first is not None and first < log_start):
                offsets = [
                    row.stored_at for row in control_entries.decode_kept(kind, committed[kind])
                ]
                first = min([each for each in offsets if each >= log_start], default=None)
                self._found[kind] = committed[kind], first
            if first is not None:
                limit = min(limit, first)
        return limit
