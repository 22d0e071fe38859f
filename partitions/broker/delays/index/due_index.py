"""The queries on a delay topic's index: which records are due, and which still wait.

No read waits for the disk. It raises WouldBlock instead: call the exception's `wait`, and then read
again. A read returns None while the index is being loaded or repaired, and `on_change` is called
when that is over.
"""

from collections.abc import Callable, Collection, Iterator
from heapq import merge
from typing import NamedTuple

from partitions.broker.delays.batches import ORIGIN_BYTES, record_of
from partitions.broker.delays.index.limits import IndexLimits
from partitions.broker.delays.index.log_reader import DelayLogReader
from partitions.broker.delays.index.run import Found, RunDamaged
from partitions.broker.delays.index.upkeep import IndexResources, Upkeep
from partitions.broker.delays.progress import (
    FIRST_KEY,
    LAST_KEY,
    NO_PROGRESS,
    STEPS_MAX,
    UNBOUNDED,
    DeliveryProgress,
    Key,
)
from partitions.broker.storage.files import FileCache
from partitions.broker.storage.log import PartitionLog
from partitions.protocol.records import Codec, Record
from raftlog.errors import CorruptLog, WouldBlock
from raftlog.seams import Reactor


class WaitingRecord(NamedTuple):
    """A record that is still to be delivered, with its due time."""

    due_ms: int
    offset: int
    body: bytes
    """Key, value and headers, encoded as in a record batch."""
    origin: bytes
    """Identifies the batch in which it was produced; equal for records that arrived together."""

    @property
    def codec(self) -> Codec:
        """Return the compression codec of the batch in which the record was produced."""
        return Codec(self.origin[0])

    def record(self) -> Record:
        """Return the decoded record, with the due time as its timestamp."""
        return record_of(self.offset, self.due_ms, self.body)


class Due(NamedTuple):
    """Holds the next records to deliver, in order of due time and offset."""

    records: list[WaitingRecord]
    before: DeliveryProgress
    horizon: int
    has_more: bool
    """If this is set, the search for due records stopped early, for example at a size limit, and
    further records may be due."""

    def progress(self, count: int | None = None) -> DeliveryProgress:
        """Return what the partition's delivery progress will be once the first `count` of these due
        records are delivered. None means all of them."""
        done = self.records[:count]
        return self.before.with_step(self.horizon, done[-1][:2]) if done else self.before


class Counts(NamedTuple):
    """The numbers of records in one partition's index."""

    waiting: int
    overdue: int
    """Waiting records whose due time has come."""
    unread: int
    """Offsets below the last stable offset that are not indexed yet, and so are missing from the
    other counts."""


class Indexes:
    """Opens the due-time indexes of one broker, which share its memory limits."""

    def __init__(
        self,
        *,
        files: FileCache,
        reactor: Reactor,
        limits: IndexLimits | None = None,
        reserve_bytes: Callable[[], int] = lambda: 0,
    ) -> None:
        """Set up the resources that all due-time indexes of a broker share.

        `files` is the cache of open files that the partition logs use, and must be able to delete
        files in the background. `reserve_bytes` returns how much of the disk producers have to
        leave free.
        """
        self._shared = IndexResources(files, reactor, limits or IndexLimits(), reserve_bytes)

    @property
    def memory_bytes(self) -> int:
        """Return the memory that all indexes use for recent records and buffers, which
        `IndexLimits` bounds."""
        return self._shared.recent_bytes + self._shared.held_bytes

    def open(
        self,
        *,
        log: PartitionLog,
        stable_offset: Callable[[], int],
        on_change: Callable[[], None],
        on_corrupt: Callable[[CorruptLog], None],
    ) -> DueIndex:
        """Open the due-time index of a replica's log.

        `on_change` is called when the index has more records. If the log turns out to be damaged,
        the index is closed and `on_corrupt` is called.
        """
        upkeep = Upkeep(
            shared=self._shared,
            log=log,
            stable_offset=stable_offset,
            on_change=on_change,
            on_corrupt=on_corrupt,
        )
        return DueIndex(upkeep=upkeep, log=log, stable_offset=stable_offset)


class DueIndex:
    """Finds the waiting records of one replica of a delay topic, in the order of their due
    times."""

    def __init__(
        self, *, upkeep: Upkeep, log: PartitionLog, stable_offset: Callable[[], int]
    ) -> None:
        self.progress = NO_PROGRESS
        """The records that are done, according to all calls of `advance` so far."""
        self._upkeep = upkeep
        self._log = log
        self._stable_offset = stable_offset
        self._asked: tuple[int, int] | None = None
        """The last stable offset and the wall-clock time at an earlier call of `due`, when the
        index lagged. Once it has read up to that offset, records due by that time can be delivered
        in order."""
        self._known_ms = -1
        """The index has read all records that were below the last stable offset at this wall-clock
        time. -1 means unknown."""
        self._covering: tuple[DeliveryProgress, list[WaitingRecord]] | None = None
        """The argument and the partial result of a `covered` that waits for the disk."""

    @property
    def problem(self) -> str:
        """Return why the index cannot write its files, for the health report, or "" if it can."""
        return self._upkeep.problem

    def size_bytes(self) -> int:
        """Return the size of the index's files."""
        return sum([run.size_bytes for run in self._upkeep.runs])

    def wake(self) -> None:
        """Make the index catch up, because the last stable offset or the log start offset has
        moved."""
        self._upkeep.wake()

    def advance(self, progress: DeliveryProgress) -> None:
        """Permanently mark the records that `progress` covers as delivered or skipped. The index
        drops them, also on disk."""
        self.progress = self.progress.union(progress)
        self._upkeep.advance(progress)

    def close(self) -> None:
        """Stop the index, which must happen before its log is closed. The files stay on disk."""
        self._upkeep.close()

    def next_due_ms(self) -> int | None:
        """Return the earliest due time, or None if no record waits or the index is not ready."""
        return self._read(self._next_due_ms)

    def due(self, now_ms: int, max_records: int, max_bytes: int) -> Due | None:
        """Return the first delayed records that are due at `now_ms`. The first one may exceed
        `max_bytes`.

        They are returned again until `advance` marks them as delivered. None means that the index
        has to read the log first: try again after its `on_change` callback.
        """
        return self._read(lambda end: self._due(end, now_ms, max_records, max_bytes))

    def covered(self, progress: DeliveryProgress) -> list[WaitingRecord] | None:
        """Return the records of a delivery that was planned earlier, perhaps by another leader, or
        None if the index is not ready.

        `progress` is the delivery progress after those records. `advance` must have been called
        with the progress before them, and with no later one.
        """
        return self._read(lambda end: self._covered(end, progress))

    def listed(
        self, after: Key | None, max_records: int, max_bytes: int, cancelled: Collection[int] = ()
    ) -> list[WaitingRecord] | None:
        """Return the next undelivered records after the (due time, offset) `after`, in that order.

        The list may be shorter than the limits allow, but is only empty if no record follows.
        """
        start = after or FIRST_KEY
        return self._read(
            lambda end: _take(
                self._waiting(start, end, cancelled), UNBOUNDED, max_records, max_bytes
            )[0]
        )

    def counts(self, now_ms: int) -> Counts | None:
        """Count the waiting and the overdue records, or return None if the index is not ready."""
        return self._read(lambda end: self._counts(end, now_ms))

    def first_waiting_offset(self, cancelled: Collection[int] = ()) -> int | None:
        """Return the offset below which no record of the delay topic waits for delivery. The
        offsets in `cancelled` do not count as waiting."""
        return self._read(lambda end: self._first_waiting_offset(end, cancelled))

    def stored_at(self, offset: int) -> WaitingRecord | None:
        """Read the committed record at `offset` from the delay topic's log, or return None if there
        is none.

        Unlike the queries for waiting records, this also finds a record that was already delivered,
        and the copy that is appended to the log to keep a record that the target topic has refused.
        Raises CorruptLog if the record's batch is damaged.
        """
        if not self._log.log_start_offset <= offset < self._log.end:
            return None
        reader = DelayLogReader(self._log, offset, with_copies=True)
        with self._log.nowait():
            reader.fetch(self._log.end, 1)
        return next((_record(*entry) for entry in reader.take(1, 1) if entry[1] == offset), None)

    def _read[T](self, read: Callable[[int], T | None]) -> T | None:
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
        """Return the delivery progress from which the next delivery continues, and the offset below
        which it may take records. That is normally `end`. It is lower if the progress, which grows
        when records arrive out of due order, has reached its maximum size."""
        progress = self.progress
        # The progress must stay small. At STEPS_MAX, join the steps that no waiting record
        # separates. If none can be joined, hold the horizon until delivery has passed a cursor.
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
        """Return the latest due time up to which records can be delivered in the right order. The
        index has read the log up to offset `end`.

        A record that the index has not read yet may be due before those that it has read. So while
        the index lags behind the log, the result is an earlier time: one at which the last stable
        offset was no higher than `end`.
        """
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
    """Return the first records that are due by `until_ms`, and whether more may follow.

    Stop early at the limits, or where a further record would need a wait for the disk.
    """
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
