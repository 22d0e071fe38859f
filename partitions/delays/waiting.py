"""Which records wait: the one answer for listing, counting, cancelling and retention.

A record *waits* from when it is committed, with its transaction if it has one, until the target
has it, or it is cancelled, refused or deleted. The index knows neither the cancellations nor the
records behind an open transaction, so they are accounted for here.

Reads raise WouldBlock and CorruptLog, and return None while the index is being loaded.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Final, NamedTuple

from partitions.delays import control_entries
from partitions.delays.cancellations import Cancellations
from partitions.delays.index import DueIndex, WaitingRecord
from partitions.delays.index.log_reader import DelayLogReader
from partitions.delays.progress import (
    FIRST_KEY,
    LAST_KEY,
    NO_PROGRESS,
    UNBOUNDED,
    DeliveryProgress,
    Key,
)
from partitions.replicas.replica import PartitionReplica

HELD_MAX: Final = 10_000
"""So many offsets behind an open transaction are read. Each further one counts as a record."""
_HELD_PER_PAGE: Final = 16
"""Each of them that is listed costs the reading of its batch."""
_TURN_RECORDS: Final = 256
_TURN_BYTES: Final = 128 * 1024


class DelayBacklog(NamedTuple):
    """The numbers of records that wait in a partition."""

    waiting: int = 0
    overdue: int = 0


class WaitingPage(NamedTuple):
    """Some waiting records, in the order of their delivery."""

    records: list[WaitingRecord]
    last: Key | None
    """The next page begins after this key. It is None at the end."""


class WaitingRecords:
    """The waiting records of one replica."""

    def __init__(self, replica: PartitionReplica, index: DueIndex) -> None:
        self.cancellations = Cancellations()
        self.done = NO_PROGRESS
        """The committed control entries and the log's start say that these records are done."""
        self._replica = replica
        self._index = index
        self._step_entry: bytes | None = None
        self._times: dict[int, int] = {}
        """These are the due times of the records that `due_ms` has read last."""
        self._held: list[Key] = []
        self._held_end = 0
        """The records from the stable offset up to this one are in `_held`."""
        self._held_behind: list[int] = []
        """The transactions that were open then have these first offsets."""

    def follow(self) -> None:
        """Take the control entries that were committed since the last call."""
        log = self._replica.log
        entry = log.states.state_controls.get(control_entries.STEP)
        if entry is not self._step_entry:
            done = control_entries.decode_step(entry).done
            self._index.advance(done)
            self._step_entry, self.done = entry, self.done.union(done)
        self.done = self.done.with_step(log.log_start_offset, LAST_KEY)
        self.cancellations.follow(log.states.state_controls, self.done)

    @property
    def _delivered(self) -> DeliveryProgress:
        """The leader knows that a step is done before a control entry says so."""
        return self.done.union(self._index.progress)

    def count(self, now_ms: int) -> DelayBacklog | None:
        """Count the waiting records, and those whose time has come."""
        self.follow()
        held, counts = self._read_held(), self._index.counts(now_ms)
        if counts is None:
            return None
        now, unread = (now_ms, UNBOUNDED), self._replica.high_watermark - self._held_end
        waiting = counts.waiting + counts.unread + len(held) + unread
        overdue = counts.overdue + bisect_right(held, now)
        return DelayBacklog(
            max(0, waiting - self.cancellations.count(self._delivered)),
            max(0, overdue - self.cancellations.count(self._delivered, now)),
        )

    def listed(self, after: Key | None, max_records: int, max_bytes: int) -> WaitingPage | None:
        """Return the records after a key. A page may be empty although further ones follow."""
        self.follow()
        held, cancelled = self._read_held(), self.cancellations.due_by_offset
        records = self._index.listed(after, max_records, max_bytes, cancelled)
        if records is None:
            return None
        last = records[-1][:2] if records else LAST_KEY
        start = bisect_right(held, after or FIRST_KEY)
        for count, key in enumerate(held[start : bisect_right(held, last)], 1):
            if (record := self._index.stored_at(key[1])) is not None:
                records.append(record)
                max_bytes -= len(record.body)
            if count == _HELD_PER_PAGE or max_bytes <= 0:
                last = key
                break
        records = sorted([each for each in records if each[:2] <= last])[:max_records]
        waiting = [each for each in records if each.offset not in cancelled]
        return WaitingPage(waiting, records[-1][:2] if records else None)

    def due_ms(self, offset: int) -> int | None:
        """Return the time of the record at an offset, or None unless it waits. This reads the log,
        so it also works while the index is being loaded."""
        replica = self._replica
        if not replica.log_start_offset <= offset < replica.high_watermark:
            return None
        if offset in self.cancellations.due_by_offset:
            return None
        if offset not in self._times:
            self._times = {at: due_ms for due_ms, at in self._read_keys(offset, 1)[0]}
        due_ms = self._times.get(offset)
        return None if due_ms is None or self.is_done(due_ms, offset) else due_ms

    def is_done(self, due_ms: int, offset: int) -> bool:
        """Have deliveries or a trim gone past this record?"""
        return offset < self._replica.log_start_offset or self._index.progress.is_done(
            due_ms, offset
        )

    def has_read(self, offset: int) -> bool:
        """Can `due_ms` answer from memory?"""
        return offset in self._times

    def first_offset(self) -> int | None:
        """Return the offset below which no record waits."""
        self.follow()
        return self._index.first_waiting_offset(self.cancellations.due_by_offset)

    def _read_held(self) -> list[Key]:
        """Return the keys of the records behind an open transaction, in their order."""
        replica = self._replica
        stable, end = replica.last_stable_offset, replica.high_watermark
        behind = [stable, *sorted(replica.log.transactions.open.values())]
        if behind[: len(self._held_behind)] != self._held_behind or self._held_end < stable:
            self._held, self._held_end = [], stable
        self._held_behind = behind
        while self._held_end < min(end, stable + HELD_MAX):
            keys, self._held_end = self._read_keys(self._held_end, _TURN_BYTES)
            self._held = sorted(self._held + keys)
            if self._held_end < end:
                with replica.nowait():
                    replica.log.files.pause()
        return self._held

    def _read_keys(self, offset: int, max_bytes: int) -> tuple[list[Key], int]:
        """Return the keys of the next committed records, and the offset after them."""
        reader = DelayLogReader(self._replica.log, offset)
        with self._replica.nowait():
            reader.fetch(self._replica.high_watermark, max_bytes)
        return [entry[:2] for entry in reader.take(_TURN_RECORDS, max_bytes)], reader.offset
