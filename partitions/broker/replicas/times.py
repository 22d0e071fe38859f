"""Does the periodic work on this broker's partitions that cannot rely on clients' timestamps.

Leaders put their clock into the log, by which producers expire. A segment that begins without a
timestamp, or with one in the future, is rolled by this broker's clock. Files whose batch headers
may misstate their records' timestamps are checked (`partitions.broker.storage.time_check`). That
happens in the background, one file at a time, and each partition's oldest first, because retention
waits for the result.
"""

from collections import deque
from collections.abc import Callable
from functools import partial

import structlog

from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.offline import offline_if_damaged
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.replicas.sweep import Sweep
from partitions.broker.storage.segment import BatchFile, Segment
from partitions.broker.storage.time_check import TimeCheck
from raftlog.boundary import boundary_of
from raftlog.errors import CorruptLog, ReadFailed, WouldBlock
from raftlog.seams import Reactor

log = structlog.get_logger()

PLACE = "duty timestamps"
PAUSE_US = 1_000
"""The background task that verifies a file's batch headers against its records' timestamps pauses
this long between two parts of its work."""


class TimeKeeper:
    """Does a broker's periodic work that concerns time: it expires idle producers, rolls segments
    whose records have no timestamps, and verifies that batch headers state their records'
    timestamps correctly."""

    def __init__(self, reactor: Reactor, manager: ReplicaManager) -> None:
        self._reactor = reactor
        self._boundary = boundary_of(reactor)
        self._manager = manager
        self._waiting: deque[PartitionReplica] = deque()
        """Replicas that may have a file to check. The first is being checked now."""
        self._found: list[PartitionReplica] = []
        """While all replicas are being scanned, this collects those that have a file whose batch
        headers must still be verified against the timestamps of their records."""
        self._sweep = Sweep(reactor, "timestamps", self._visit, partial(self._go_on, self._begin))

    def check(self) -> None:
        """Start a scan of all running replicas, which expires idle producers, rolls segments
        without timestamps, and finds files whose timestamps have to be verified. The broker calls
        this periodically."""
        self._manager.arrival_clock.now_ms()
        self._sweep.begin(self._manager.running())

    def _visit(self, replica: PartitionReplica) -> None:
        if self._manager.is_running(replica):
            self._age(replica, self._reactor.wall_ms())
        if not self._waiting and self._next_file(replica) is not None:
            self._found.append(replica)

    def _age(self, replica: PartitionReplica, now_ms: int) -> None:
        if self._manager.has_leader_clock and replica.is_leader:
            replica.expire_producers(now_ms)
        replica.note_ages()
        active, segment_ms = replica.log.segments[-1], replica.log.config.segment_ms
        if replica.log.begins_without_time:
            if self._may_roll(replica):
                replica.log.roll_after(segment_ms, now_ms)
        elif active.first_timestamp > now_ms and replica.aged_end(segment_ms) > active.base:
            if self._may_roll(replica):
                replica.log.roll()

    def _may_roll(self, replica: PartitionReplica) -> bool:
        return replica.group_handle.pause.is_running and self._manager.disk.has_space_to_roll()

    def _begin(self) -> None:
        found, self._found = self._found, []
        if not self._waiting:
            self._waiting.extend(found)
            self._next()

    def _go_on(self, step: Callable[..., None], *args: object) -> None:
        """Call `step(*args)` as part of the background verification of record timestamps in
        partition files. If it raises an exception, forget which replicas wait for verification; the
        next periodic `check` finds them again."""
        if not self._boundary.run(PLACE, step, *args):
            self._waiting.clear()

    def _next_file(self, replica: PartitionReplica) -> BatchFile | None:
        """Return the replica's oldest file whose batch headers have yet to be verified against its
        records' timestamps, or whose result has yet to be saved. Return None if there is none.

        Only segments can save a result. A compacted file with wrong headers is instead rewritten by
        a compaction, and segments save their results only after that. So once a segment has saved
        one, compacted files are verified only before retention would delete them.
        """
        if not self._manager.is_steady(replica):
            return None
        saves = self._manager.has_leader_clock and not self._manager.disk_nearly_full
        compacted, retention_ms = replica.log.compacted, replica.log.config.retention_ms
        saves = saves and not compacted.hides_times
        if compacted.files:
            has_saved = any(segment.times_saved for segment in replica.log.segments)
            now_ms = self._reactor.wall_ms()
            for file in compacted.files:
                is_old = 0 <= retention_ms < now_ms - file.max_timestamp
                if file.unchecked_bytes and (is_old or not has_saved):
                    return file
        for segment in replica.log.unverified_segments():
            is_worth_saving = saves and (segment.size or compacted.files)
            if segment.unchecked_bytes or (is_worth_saving and not segment.times_saved):
                return segment
        return None

    def _next(self) -> None:
        while self._waiting:
            replica = self._waiting[0]
            file = self._next_file(replica)
            if file is None:
                self._waiting.popleft()
            elif file.unchecked_bytes:
                self._step(TimeCheck(file))
                return
            else:
                assert isinstance(file, Segment)
                with offline_if_damaged(replica.group_handle):
                    replica.log.save_times(file)
                    self._manager.checkpoint(replica)
                self._later(self._next)
                return

    def _step(self, check: TimeCheck) -> None:
        self._reactor.offload(
            check.read, partial(self._go_on, self._stepped, check), background=True
        )

    def _stepped(self, check: TimeCheck, error: BaseException | None) -> None:
        if isinstance(error, OSError | CorruptLog):
            # Usually the file was deleted meanwhile. Otherwise the next `check` tries again.
            replica = self._waiting.popleft()
            if self._next_file(replica) is check.file:
                log.warning("a file's timestamps could not be checked", reason=str(error))
            self._later(self._next)
            return
        if error is not None:
            raise error
        self._apply(check)

    def _apply(self, check: TimeCheck, _: ReadFailed | None = None) -> None:
        replica = self._waiting[0]
        try:
            if self._next_file(replica) is not check.file:
                self._later(self._next)
                return
            with offline_if_damaged(replica.group_handle), replica.log.files.nowait():
                check.apply()
        except WouldBlock as blocked:
            blocked.wait(partial(self._go_on, self._apply, check))
            return
        if check.is_over:
            self._waiting.rotate(-1)
        self._later(self._next if check.is_over else partial(self._step, check))

    def _later(self, callback: Callable[[], None]) -> None:
        self._reactor.call_at(self._reactor.now_us() + PAUSE_US, partial(self._go_on, callback))
