"""Tells for how long the first record from an offset on has been waiting, in a partition that this
broker leads. That is the age of a group's lag.

An answer never waits. What is not in memory is read in the background, for whoever asks again.
"""

from collections import OrderedDict
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.replicas.sweep import PAUSE_US, Sweep
from partitions.broker.storage.record_times import FirstRecord, age_ms, first_record
from raftlog.boundary import PeriodicTask
from raftlog.errors import CorruptLog, ReadFailed, WouldBlock
from raftlog.seams import Reactor

SAMPLE_US: Final = 30_000_000
"""Every replica notes its high watermark at this interval (`offset_ages`)."""
FOUND_MAX: Final = 20_000
"""The results of this many searches are kept, so that a group that stands still costs no reads."""
QUEUED_MAX: Final = 1_000
WAITS_MAX: Final = 16
"""A search in the background is given up after this many reads without progress."""


class NextRecord(NamedTuple):
    """The first record from some offset on that is neither a marker nor aborted."""

    offset: int
    """The high watermark if there is no such record."""
    age_ms: int | None
    """0 if there is no such record, and None if its arrival is unknown."""


class _Search(NamedTuple):
    """The key of a result. Another leader or a compaction may have changed the log."""

    group: int
    leader_epoch: int
    compacted_end: int
    offset: int


class RecordAges:
    """Searches the logs of one broker, and remembers the results."""

    def __init__(self, reactor: Reactor, manager: ReplicaManager) -> None:
        self._manager = manager
        self._found: OrderedDict[_Search, FirstRecord] = OrderedDict()
        self._sweep = Sweep(reactor, "ages", PartitionReplica.note_ages)
        self._sampling = PeriodicTask(reactor, "ages", self._sample)
        self._local = _Background(reactor, self)
        self._remote = _Background(reactor, self)
        """An object store that hangs must not hold up the searches on the disk."""

    def start(self) -> None:
        self._sampling.after(SAMPLE_US)

    def _sample(self) -> None:
        self._sampling.after(SAMPLE_US)
        self._sweep.begin(self._manager.running())

    def leading(self, group: int) -> PartitionReplica | None:
        """Return the replica of this Raft group, if it leads."""
        replica = self._manager.replicas.get(group)
        return replica if replica is not None and replica.is_leader else None

    def at(self, group: int, offset: int) -> NextRecord | None:
        """Return the record that waits for a reader at `offset` of a Raft group's partition.

        Return None if this broker does not lead it, or cannot tell yet.
        """
        if (replica := self.leading(group)) is None:
            return None
        found = None
        with suppress(WouldBlock, CorruptLog, ReadFailed):
            found = self.search(replica, offset)
        if found is not None and found.times is not None:
            now_ms = self._manager.arrival_clock.now_ms()
            seen = replica.seen_age(found.offset)
            return NextRecord(found.offset, age_ms(found.times, seen, now_ms))
        if found is not None and found.offset >= replica.high_watermark:
            return NextRecord(replica.high_watermark, 0)
        is_local = max(offset, replica.log_start_offset) >= replica.local_start_offset
        (self._local if is_local else self._remote).add(group, offset)
        return None

    def search(self, replica: PartitionReplica, offset: int) -> FirstRecord:
        """Take the search from `offset` one step further. Raises as `first_record` does."""
        offset, end = max(offset, replica.log_start_offset), replica.high_watermark
        if offset >= end:
            return FirstRecord(end)
        key = _Search(replica.group, replica.leader_epoch, replica.compacted_end_offset, offset)
        found = self._found.get(key) or FirstRecord(offset)
        if found.times is None and found.offset < end:
            with replica.nowait():
                found = first_record(replica.log, found.offset, end)
        # A record of an open transaction may yet be aborted.
        is_final = found.offset < replica.last_stable_offset
        self._found[key] = found if is_final else FirstRecord(found.offset)
        self._found.move_to_end(key)
        if len(self._found) > FOUND_MAX:
            self._found.popitem(last=False)
        return found


class _Background:
    """Completes searches that need reads or many steps, one at a time."""

    def __init__(self, reactor: Reactor, records: RecordAges) -> None:
        self._records = records
        self._queue: dict[tuple[int, int], None] = {}
        self._task = PeriodicTask(reactor, "ages", self._next)
        self._is_reading = False

    def add(self, group: int, offset: int) -> None:
        if len(self._queue) < QUEUED_MAX:
            self._queue[group, offset] = None
        self._go_on()

    def _go_on(self) -> None:
        if self._queue and not (self._is_reading or self._task.is_due):
            self._task.after(PAUSE_US)

    def _next(self) -> None:
        if self._queue and not self._is_reading:
            group, offset = next(iter(self._queue))
            del self._queue[group, offset]
            self._try(group, offset, 0)

    def _try(self, group: int, offset: int, waits: int, error: ReadFailed | None = None) -> None:
        self._is_reading = False
        replica = self._records.leading(group)
        if replica is not None and error is None and waits < WAITS_MAX:
            try:
                found = self._records.search(replica, offset)
                if found.times is None and found.offset < replica.high_watermark:
                    self._queue[group, offset] = None
            except WouldBlock as blocked:
                blocked.wait(self._task.later(partial(self._try, group, offset, waits + 1)))
                self._is_reading = True
            except CorruptLog, ReadFailed:
                pass  # The age stays unknown. Consumers' reads and the scrub deal with damage.
        self._go_on()
