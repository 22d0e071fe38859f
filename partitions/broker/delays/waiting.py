"""Decides which records of a delay topic wait, for listing, counting, cancelling and retention.

A record *waits* from when it is committed, with its transaction if it has one, until the target has
it, or it is cancelled, refused or deleted. The index knows neither the cancellations nor the *held*
records, which are behind an open transaction, so both are accounted for here.

Reads may raise WouldBlock and CorruptLog, and return None while the index is being loaded.
"""

from bisect import bisect_right
from typing import Final, NamedTuple

from partitions.broker.delays import control_entries
from partitions.broker.delays.cancellations import Cancellations
from partitions.broker.delays.index import DueIndex, WaitingRecord
from partitions.broker.delays.index.log_reader import DelayLogReader
from partitions.broker.delays.progress import (
    FIRST_KEY,
    LAST_KEY,
    NO_PROGRESS,
    UNBOUNDED,
    DeliveryProgress,
    Key,
)
from partitions.broker.replicas.replica import PartitionReplica

HELD_MAX: Final = 10_000
"""To count the undelivered records beyond the last stable offset, which are not indexed yet, at
most about this many offsets are read. Each further offset is counted as one undelivered record."""
_HELD_PER_PAGE: Final = 16
"""One response to a listing of delayed records has at most this many from beyond the last stable
offset. Those are not indexed, so each costs a batch read."""
_TURN_RECORDS: Final = 256
_TURN_BYTES: Final = 128 * 1024


class DelayBacklog(NamedTuple):
    """Counts the records that wait in a partition of a delay topic, and those of them that are
    due."""

    waiting: int = 0
    overdue: int = 0


class WaitingPage(NamedTuple):
    """Holds one page of a listing of waiting records, in the order of their delivery."""

    records: list[WaitingRecord]
    last: Key | None
    """The next page of the listing begins after this (due time, offset). It is None on the last
    page."""


class WaitingRecords:
    """Lists and counts the records that wait for delivery in one replica of a delay topic."""

    def __init__(self, replica: PartitionReplica, index: DueIndex) -> None:
        self.cancellations = Cancellations()
        self.done = NO_PROGRESS
        """The records that no longer wait, by the committed progress and the log start offset."""
        self._replica = replica
        self._index = index
        self._step_entry: bytes | None = None
        self._times: dict[int, int] = {}
        """Due times, by offset, of the records that `due_ms` has read last."""
        self._held: list[Key] = []
        self._held_end = 0
        """The delayed records from the last stable offset up to this offset have been read into
        `_held`, which has their (due time, offset)."""
        self._held_behind: list[int] = []
        """The last stable offset and the open transactions' first offsets when `_held` was read."""

    def follow(self) -> bool:
        """Update which delayed records count as delivered or cancelled, from the Raft entries that
        were committed since the last call. Return False if the cancellations need more calls."""
        log = self._replica.log
        entry = log.states.state_controls.get(control_entries.STEP)
        if entry is not self._step_entry:
            done = control_entries.decode_step(entry).done
            self._index.advance(done)
            self._step_entry, self.done = entry, self.done.union(done)
        self.done = self.done.with_step(log.log_start_offset, LAST_KEY)
        return self.cancellations.follow(log.states.state_controls, self.done)

    def catch_up(self) -> None:
        """Like `follow`, but raise WouldBlock until the cancellations are complete."""
        while not self.follow():
            self._pause()

    def _pause(self) -> None:
        with self._replica.nowait():
            self._replica.log.files.pause()

    @property
    def _delivered(self) -> DeliveryProgress:
        """Return which records are delivered, including the latest ones, which the leader has sent
        but not yet marked as delivered in the log."""
        return self.done.union(self._index.progress)

    def count(self, now_ms: int) -> DelayBacklog | None:
        """Count the waiting records, and those whose time has come."""
        self.catch_up()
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
        """List the next undelivered records after the (due time, offset) `after`, in order of
        delivery. The list may be empty although more records follow. None means that the index is
        not ready."""
        self.catch_up()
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
        """Return the due time of the delayed record at `offset`, or None if no record waits for
        delivery there.

        This reads the log, so it also works while the due-time index is being loaded.
        """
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
        """Return whether a delayed record no longer waits for delivery, because delivery has gone
        past it or it is below the log start offset."""
        return offset < self._replica.log_start_offset or self._index.progress.is_done(
            due_ms, offset
        )

    def has_read(self, offset: int) -> bool:
        """Return whether the due time at this offset is cached, so that `due_ms` needs no read."""
        return offset in self._times

    def first_offset(self) -> int | None:
        """Return the offset below which no record of the delay topic waits for delivery, or None
        while its index is being loaded."""
        self.catch_up()
        return self._index.first_waiting_offset(self.cancellations.due_by_offset)

    def _read_held(self) -> list[Key]:
        """Return the sorted (due time, offset) of the delayed records between the last stable
        offset and the high watermark. An open transaction keeps these out of the due-time index, so
        they are read from the log."""
        replica = self._replica
        stable, end = replica.last_stable_offset, replica.high_watermark
        behind = [stable, *sorted(replica.log.transactions.open.values())]
        # A transaction that has ended may have made more records visible, so read all again.
        if behind[: len(self._held_behind)] != self._held_behind or self._held_end < stable:
            self._held, self._held_end = [], stable
        self._held_behind = behind
        while self._held_end < min(end, stable + HELD_MAX):
            keys, self._held_end = self._read_keys(self._held_end, _TURN_BYTES)
            self._held = sorted(self._held + keys)
            if self._held_end < end:
                self._pause()
        return self._held

    def _read_keys(self, offset: int, max_bytes: int) -> tuple[list[Key], int]:
        """Read some committed records from `offset` on. Return the (due time, offset) of each, and
        the offset at which to continue."""
        reader = DelayLogReader(self._replica.log, offset)
        with self._replica.nowait():
            reader.fetch(self._replica.high_watermark, max_bytes)
        return [entry[:2] for entry in reader.take(_TURN_RECORDS, max_bytes)], reader.offset
