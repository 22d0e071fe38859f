"""What a delay topic asks its index.

No read waits for the disk. It raises WouldBlock instead: call its `wait`, and then read again. A
read returns None while the index is being loaded or repaired; `on_change` is called after that.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from heapq import merge
from typing import NamedTuple, TypeVar

from partitions.delays.batches import ORIGIN_BYTES, record_of
from partitions.delays.index.limits import IndexLimits
from partitions.delays.index.log_reader import DelayLogReader
from partitions.delays.index.run import Found, RunDamaged
from partitions.delays.index.upkeep import IndexResources, Upkeep
from partitions.delays.progress import (
    FIRST_KEY,
    LAST_KEY,
    NO_PROGRESS,
    STEPS_MAX,
    UNBOUNDED,
    DeliveryProgress,
    Key,
)
from partitions.records import Codec, Record
from partitions.storage.files import FileCache
from partitions.storage.log import PartitionLog
from raftlog.errors import CorruptLog, WouldBlock
from raftlog.seams import Reactor

T = TypeVar("T")


class WaitingRecord(NamedTuple):
    """A record that is not done."""

    due_ms: int
    offset: int
    body: bytes
    """Its key, value and headers, for `batches.delivery_batch`."""
    origin: bytes
    """This is the same for the records that came in one batch."""

    @property
    def codec(self) -> Codec:
        """The codec that its producer chose."""
        return Codec(self.origin[0])

    def record(self) -> Record:
        """The decoded record, with the due time as its timestamp."""
        return record_of(self.offset, self.due_ms, self.body)


class Due(NamedTuple):
    """The next records to deliver, in order."""

    records: list[WaitingRecord]
    before: DeliveryProgress
    horizon: int
    has_more: bool
    """If so, further records may be due."""

    def progress(self, count: int | None = None) -> DeliveryProgress:
        """The progress after the first `count` records, or after all."""
        done = self.records[:count]
        return self.before.with_step(self.horizon, done[-1][:2]) if done else self.before


class Counts(NamedTuple):
    """Numbers of records."""

    waiting: int
    overdue: int
    """Those of the waiting records whose time has come."""
    unread: int
    """Stable offsets that the index has yet to read. Their records are not counted."""


class Indexes:
    """The indexes of one broker, which share its limits."""

    def __init__(
        self,
        *,
        files: FileCache,
        reactor: Reactor,
        limits: IndexLimits | None = None,
        reserve_bytes: Callable[[], int] = lambda: 0,
    ) -> None:
        """`files` are those of the logs, with a remover. Clients have to leave `reserve_bytes` of
        the disk free."""
        self._shared = IndexResources(files, reactor, limits or IndexLimits(), reserve_bytes)

    @property
    def memory_bytes(self) -> int:
        """The memory that `IndexLimits` bounds."""
        return self._shared.recent_bytes + self._shared.held_bytes

    def open(
        self,
        *,
        log: PartitionLog,
        stable_offset: Callable[[], int],
        on_change: Callable[[], None],
        on_corrupt: Callable[[CorruptLog], None],
    ) -> DueIndex:
        """The index of a replica's log. `on_change` is called when it has more records.
        `on_corrupt` is called, and the index closed, if it finds that the log is damaged."""
        upkeep = Upkeep(
            shared=self._shared,
            log=log,
            stable_offset=stable_offset,
            on_change=on_change,
            on_corrupt=on_corrupt,
        )
        return DueIndex(upkeep=upkeep, log=log, stable_offset=stable_offset)


class DueIndex:
    """The waiting records of one replica."""

    def __init__(
        self, *, upkeep: Upkeep, log: PartitionLog, stable_offset: Callable[[], int]
    ) -> None:
        self.progress = NO_PROGRESS
        """All that `advance` was told."""
        self._upkeep = upkeep
        self._log = log
        self._stable_offset = stable_offset
        self._asked: tuple[int, int] | None = None
        """The stable offset and the time of a call of `due` that the index was behind."""
        self._known_ms = -1
        """The index has all records that were stable at this time."""
        self._covering: tuple[DeliveryProgress, list[WaitingRecord]] | None = None
        """The argument of a `covered` that waits for the disk, and what it has found."""

    @property
    def problem(self) -> str:
        """For health: why the index cannot write its files; empty if it can."""
        return self._upkeep.problem

    def size_bytes(self) -> int:
        """Return the size of the index's files."""
        return sum([run.size_bytes for run in self._upkeep.runs])

    def wake(self) -> None:
        """The stable offset or the log's start has moved."""
        self._upkeep.wake()

    def advance(self, progress: DeliveryProgress) -> None:
        """These records are done for good: the index forgets them, also on the disk."""
        self.progress = self.progress.union(progress)
        self._upkeep.advance(progress)

    def close(self) -> None:
        """Call this before the log is closed. The files stay in the log's directory."""
        self._upkeep.close()

    def next_due_ms(self) -> int | None:
        """The earliest time of a waiting record; also None if none waits."""
        return self._read(self._next_due_ms)

    def due(self, now_ms: int, max_records: int, max_bytes: int) -> Due | None:
        """The first records whose time has come; at least one, however large. Ask again after
        `advance`. None if the index has to read the log first: ask again at `on_change`."""
        return self._read(lambda end: self._due(end, now_ms, max_records, max_bytes))

    def covered(self, progress: DeliveryProgress) -> list[WaitingRecord] | None:
        """The records of an earlier `due`, perhaps another leader's, given the progress after
        them. `advance` must have been told the progress before them, and no later one."""
        return self._read(lambda end: self._covered(end, progress))

    def listed(
        self, after: Key | None, max_records: int, max_bytes: int, cancelled: Collection[int] = ()
    ) -> list[WaitingRecord] | None:
        """The next waiting records after the key `after`, in order. It may be fewer than there
        are, but none only at the end."""
        start = after or FIRST_KEY
        return self._read(
            lambda end: _take(
                self._waiting(start, end, cancelled), UNBOUNDED, max_records, max_bytes
            )[0]
        )

    def counts(self, now_ms: int) -> Counts | None:
        """How many records wait."""
        return self._read(lambda end: self._counts(end, now_ms))

    def first_waiting_offset(self, cancelled: Collection[int] = ()) -> int | None:
        """All records below this offset are done or cancelled."""
        return self._read(lambda end: self._first_waiting_offset(end, cancelled))

    def stored_at(self, offset: int) -> WaitingRecord | None:
        """Return the committed record at an offset, also if it is done or a copy. This reads its
        batch from the log, and raises CorruptLog if that is damaged."""
        if not self._log.log_start_offset <= offset < self._log.end:
            return None
        reader = DelayLogReader(self._log, offset, with_copies=True)
        with self._log.nowait():
            reader.fetch(self._log.end, 1)
        return next((_record(*entry) for entry in reader.take(1, 1) if entry[1] == offset), None)

    def _read(self, read: Callable[[int], T | None]) -> T | None:
        self._upkeep.follow_start()
        end = self._upkeep.end
        if end is not None:
            try:
                with self._log.nowait():
                    return read(end)
            except RunDamaged as damage:
                self._upkeep.discard(damage)
        self._asked, self._known_ms = None, -1
        return None

    def _waiting(self, after: Key, below: int, cancelled: Collection[int] = ()) -> Iterator[Found]:
        upkeep = self._upkeep
        runs = [
            run.waiting(upkeep.done, after, below, cancelled) for run in upkeep.runs if run.count
        ]
        return merge(upkeep.recent.waiting(after, below, cancelled), *runs)

    def _next_due_ms(self, end: int) -> int | None:
        first = next(self._waiting(FIRST_KEY, self._horizon(end)[1]), None)
        return None if first is None else first[0]

    def _horizon(self, end: int) -> tuple[DeliveryProgress, int]:
        """The progress that the next step is added to, and the step's horizon."""
        progress = self.progress
        if len(progress.steps) >= STEPS_MAX and end >= progress.horizon:
            first = next(self._waiting(FIRST_KEY, progress.horizon), None)
            progress = progress.joined(LAST_KEY if first is None else first[:2])
        return progress, progress.horizon if len(progress.steps) >= STEPS_MAX else end

    def _due(self, end: int, now_ms: int, max_records: int, max_bytes: int) -> Due | None:
        if end < self.progress.horizon:
            return None
        until_ms = self._ordered_until(end, now_ms)
        before, horizon = self._horizon(end)
        records, has_more = _take(
            self._waiting(FIRST_KEY, horizon), until_ms, max_records, max_bytes
        )
        return Due(records, before, horizon, has_more) if records or until_ms == now_ms else None

    def _covered(self, end: int, progress: DeliveryProgress) -> list[WaitingRecord] | None:
        if end < progress.horizon:
            return None
        if self._covering is None or self._covering[0] != progress:
            self._covering = progress, []
        records = self._covering[1]
        horizon, cursor = progress.steps[-1] if progress.steps else (0, FIRST_KEY)
        after = records[-1][:2] if records else FIRST_KEY
        for due, offset, number, body_of in self._waiting(after, horizon):
            if (due, offset) > cursor:
                break
            records.append(_record(due, offset, body_of(number)))
        self._covering = None
        return records

    def _ordered_until(self, end: int, now_ms: int) -> int:
        """A record that the index has not read may be due before those that it has. So the time
        only counts up to a moment whose records it has all read."""
        stable = self._stable_offset()
        if end >= stable:
            self._asked, self._known_ms = None, -1
            return now_ms
        if self._asked is None:
            self._asked = stable, now_ms
        elif end >= self._asked[0]:
            self._asked, self._known_ms = (stable, now_ms), self._asked[1]
        return min(now_ms, self._known_ms)

    def _counts(self, end: int, now_ms: int) -> Counts:
        upkeep, now = self._upkeep, (now_ms, UNBOUNDED)
        waiting, overdue = len(upkeep.recent.entries), upkeep.recent.count_to(now)
        without_overdue = upkeep.done.with_step(UNBOUNDED, now)
        for run in upkeep.runs:
            if run.head(upkeep.done) is not None:
                count = run.tally(upkeep.done)[0]
                waiting += count
                overdue += count - run.tally(without_overdue)[0]
        return Counts(waiting, overdue, max(0, self._stable_offset() - end))

    def _first_waiting_offset(self, end: int, cancelled: Collection[int]) -> int:
        upkeep = self._upkeep
        for run in upkeep.runs:
            if run.head(upkeep.done) is not None:
                if (least := run.least_offset(upkeep.done, cancelled)) != UNBOUNDED:
                    return least
        return min([at for _, at, _ in upkeep.recent.entries if at not in cancelled], default=end)


def _record(due_ms: int, offset: int, stored: bytes) -> WaitingRecord:
    return WaitingRecord(due_ms, offset, stored[ORIGIN_BYTES:], stored[:ORIGIN_BYTES])


def _take(
    found: Iterator[Found], until_ms: int, max_records: int, max_bytes: int
) -> tuple[list[WaitingRecord], bool]:
    """Return the first records, or as many of them as need no wait for the disk, and whether more
    may follow."""
    records: list[WaitingRecord] = []
    try:
        for due, offset, number, body_of in found:
            if due > until_ms:
                break
            body = body_of(number)
            max_bytes -= len(body) - ORIGIN_BYTES
            if records and max_bytes < 0:
                return records, True
            records.append(_record(due, offset, body))
            if len(records) >= max_records:
                return records, True
    except WouldBlock:
        if not records:
            raise
        return records, True
    return records, False
