"""Decides which partitions of this broker are compacted, and when (`cleanup.policy=compact`).

Every replica compacts its own files. The partition with the highest dirty ratio comes first, and a
`Compactor` does the work outside the event loop. A failed compaction is retried later and has no
other effect, unless it found corrupt files: then the replica goes offline.
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple, Protocol

import structlog

from metadata.cluster.settings import TopicConfig
from metadata.input.text import hint
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.offline import offline_if_damaged
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage.compaction import bounds, periods
from partitions.broker.storage.compaction.adoption import Compactable
from partitions.broker.storage.compaction.job import (
    CompactionFailure,
    CompactionJob,
    CompactionResult,
    CompactionSource,
)
from partitions.broker.storage.states.transactions import AbortedTransaction
from partitions.protocol.internal_topics import CONSUMER_OFFSETS, INTERNAL_TOPICS
from raftlog.boundary import boundary_of
from raftlog.errors import ReadFailed, WouldBlock
from raftlog.seams import Reactor

log = structlog.get_logger()

RETRY_US = 600_000_000
"""A failed compaction is retried after this delay, or at once if an operator requests it
(`compaction.requested.ms`)."""
LOOK_AT = 50
"""When looking for partitions that need compaction, the broker examines this many, about 20 us
each, before it lets the event loop serve clients."""
PAUSE_US = 1_000
OLD_MARKERS_BYTES = 2 * 1024 * 1024
"""Compacted files of `__consumer_offsets` up to this size load quickly even if they are all
transaction markers."""
_ANY_TIME = 2**63 - 1


class Compactor(Protocol):
    """Runs compactions without delaying the event loop."""

    def start(
        self, job: CompactionJob, done: Callable[[CompactionResult | CompactionFailure], None]
    ) -> None:
        """Start a compaction job, and call `done` with its result on the event loop."""


class CompactionSettings(NamedTuple):
    """The broker's settings for compactions."""

    jobs_max: int
    """`log.cleaner.threads`, or 0 if `log.cleaner.enable` is off."""
    key_map_bytes: int
    """All running compactions share this much memory for their keys
    (`log.cleaner.dedupe.buffer.size`)."""
    bytes_per_second: float
    free_bytes_min: int


class CompactionStatistics:
    """Totals over all compactions since the broker started, for the metrics."""

    __slots__ = ("bytes_read", "bytes_saved", "failures", "last_ended_ms", "longest_us", "runs")

    def __init__(self) -> None:
        self.runs = self.failures = self.bytes_read = self.bytes_saved = self.longest_us = 0
        self.last_ended_ms = 0


class _JobInput(NamedTuple):
    """The fields of a `CompactionJob` that say what it reads."""

    sources: tuple[CompactionSource, ...]
    aborted: tuple[AbortedTransaction, ...]
    reads_markers: bool


class CompactedPartition:
    """What this broker knows about the compaction of one of its replicas."""

    def __init__(self, replica: PartitionReplica, erase_wal: Callable[[], None]) -> None:
        """`erase_wal` is called when an operator's request may have removed records."""
        self.replica = replica
        self._erase_wal = erase_wal
        self.found = replica.compactable(_ANY_TIME)
        """What could be compacted when the replica was last examined."""
        self.is_due = False
        self.failure = ""
        """Why the last compaction failed; empty if it did not."""
        self.retry_us = 0
        """After a failed compaction, the next one does not start before this time."""
        self.duration_us = 0
        """The last compaction took this long."""
        self.ended_ms = 0
        """The wall-clock time at which the last compaction ended; 0 if none has since the broker
        started."""
        self.completed_ms = replica.log.compacted.generation
        """An operator requests a compaction by setting `compaction.requested.ms` to a timestamp.
        This is the latest such timestamp whose request has been carried out. After a restart, it
        begins as the time of the replica's last compaction: see `claimed_ms`."""
        self._wanted_ms = self.completed_ms
        self._wanted_end = 0
        self._is_rewritten = False
        """Whether it was compacted since an operator last set `compaction.requested.ms`."""
        self._due_end = 0
        """Where the last job would have ended without its bounds. Jobs are due up to there."""
        self._crowded_at: int | None = None
        """While a job is prepared: the offset at which it would have too many aborted
        transactions."""

    @property
    def dirty_ratio(self) -> float:
        """The share of the compactable bytes that has never been compacted."""
        return self.found.dirty_bytes / max(1, self.found.dirty_bytes + self.found.clean_bytes)

    def look(self, now_ms: int, *, may_roll: bool = True) -> None:
        """Find which of the replica's files can be compacted now (`found`), and decide whether a
        compaction should run (`is_due`).

        Only closed segments can be compacted. So with `may_roll`, the active segment is rolled
        first if it is too old, or if an operator has requested a compaction.
        """
        replica, config = self.replica, self.replica.config
        if self._wanted_ms > now_ms:
            # A clock that was ahead has left this time, which would hide all requests until then.
            self._wanted_ms = self.completed_ms = 0
        if may_roll and self._wanted_ms < config.compaction_requested_ms <= now_ms:
            self._wanted_ms = config.compaction_requested_ms
            self.failure, self.retry_us, self._is_rewritten = "", 0, False
            replica.log.roll()
            self._wanted_end = replica.log.end
        if may_roll:
            replica.log.roll_after(replica.log.config.segment_ms, now_ms)
        lag_ms = config.min_compaction_lag_ms
        self.found = replica.compactable(now_ms - lag_ms if lag_ms else _ANY_TIME)
        self.is_due = is_wanted(self.found, self.dirty_ratio, config, now_ms)
        self.is_due |= replica.log.compacted.hides_times or self._may_have_old_markers()
        self.is_due |= self.found.dirty_bytes > 0 and self.found.dirty_from < self._due_end
        if self._wanted_ms > self.completed_ms:
            self._carry_out()

    def _may_have_old_markers(self) -> bool:
        """Return whether the compacted files may be full of markers that an earlier release kept.

        The dirty ratio would leave them until as much is written again, which may be never. The
        files do not tell which release wrote them, so large ones are compacted once per start.
        """
        is_large = self.found.clean_bytes > OLD_MARKERS_BYTES
        return is_large and not self.ended_ms and self.replica.topic == CONSUMER_OFFSETS

    def _carry_out(self) -> None:
        """Act on an operator's request to compact this partition: mark the compaction as due, or
        mark the request as completed if the only records left may not be compacted yet.

        A requested compaction also rewrites files that are compacted already, which repairs their
        batches (see the module `filtering`).
        """
        log, found = self.replica.log, self.found
        is_complete = bool(found.sources) and found.sources[-1].end >= self._wanted_end
        has_work = found.dirty_bytes or (found.clean_bytes and not self._is_rewritten)
        if self._wanted_end <= log.log_start_offset or (found.is_blocked and not has_work):
            self.completed_ms = self._wanted_ms
            self._erase_wal()
        elif is_complete or found.is_blocked:
            self.is_due = True

    def next_job(self) -> _JobInput:
        """Select what the next job reads, within `bounds`. After WouldBlock, call this again."""
        log, found = self.replica.log, self.found
        sources = bounds.job_sources(found, None)
        if self._crowded_at is None:
            aborted = log.aborted_between(sources[0].base, sources[-1].end, bounds.ABORTED_PER_JOB)
            if aborted and len(aborted) >= bounds.ABORTED_PER_JOB:
                self._crowded_at = aborted[-1].last_offset
        reads_markers = self._crowded_at is not None
        if reads_markers:
            sources = bounds.job_sources(found, self._crowded_at)
            # These have records before the job's end, and their markers after it.
            aborted = log.aborted_between(sources[-1].end, sources[-1].end)
        self._crowded_at = None
        self._due_end = found.sources[-1].end if len(sources) < len(found.sources) else 0
        return _JobInput(sources, aborted, reads_markers)

    def claimed_ms(self, job_end: int, now_ms: int) -> int:
        """Return the time for the names of the files of a job that ends at the offset `job_end`.

        After a restart, a request from before that time counts as carried out. So a job that leaves
        a part of a request to further jobs claims no time.
        """
        has_all_it_may = self.found.is_blocked and job_end == self.found.sources[-1].end
        is_last = job_end >= self._wanted_end or has_all_it_may
        return now_ms if is_last or self._wanted_ms <= self.completed_ms else 0

    def done(self, job: CompactionJob) -> None:
        """Record that the replica now uses the files which `job` has written."""
        self.failure, self._is_rewritten = "", True
        self.found = self.replica.compactable(_ANY_TIME)
        if self._wanted_ms > self.completed_ms:
            self._erase_wal()
        if job.sources[-1].end >= self._wanted_end:
            self.completed_ms = self._wanted_ms


def is_wanted(found: Compactable, ratio: float, config: TopicConfig, now_ms: int) -> bool:
    """Return whether the topic's `min.cleanable.dirty.ratio` or `max.compaction.lag.ms` calls for a
    compaction."""
    if not found.dirty_bytes:
        return False
    too_old = 0 <= found.oldest_ms < now_ms - config.max_compaction_lag_ms
    return too_old or ratio > config.min_cleanable_dirty_ratio


class Compactions:
    """Schedules the compactions of a broker's replicas, and puts their results into use."""

    def __init__(
        self,
        reactor: Reactor,
        compactor: Compactor,
        manager: ReplicaManager,
        settings: CompactionSettings,
    ) -> None:
        self.settings = settings
        self.statistics = CompactionStatistics()
        self.partitions: dict[int, CompactedPartition] = {}
        """By Raft group."""
        self._reactor = reactor
        self._compactor = compactor
        self._manager = manager
        self._unseen: list[PartitionReplica] = []
        """Replicas that the current scan has yet to examine. `_seen` collects the examined ones of
        compacted topics."""
        self._seen: dict[int, CompactedPartition] = {}
        self._due: list[CompactedPartition] = []
        """Partitions that wait to be compacted, the next one last."""
        self._at_work: set[int] = set()
        """The replicas of these Raft groups are being compacted now."""

    def check(self) -> None:
        """Examine all partitions, and start the compactions that are due. The broker calls this
        periodically."""
        if not self._manager.may_compact:
            return
        is_looking = bool(self._unseen)
        self._unseen, self._seen = self._manager.running(), {}
        if not is_looking:
            self._look()

    def _run(self, replica: PartitionReplica, step: Callable[..., None], *args: object) -> bool:
        """Call `step(*args)` as part of the compaction of `replica`, and return False if it raised
        an unexpected exception. The work is retried when all replicas are next examined. Corrupt
        data takes the replica offline."""

        def work() -> None:
            with offline_if_damaged(replica.group_handle):
                step(*args)

        return boundary_of(self._reactor).run("duty compaction", work)

    def _may_roll(self, replica: PartitionReplica) -> bool:
        return self._manager.is_steady(replica) and self._manager.disk.has_space_to_roll()

    def _look(self) -> None:
        """Examine the next few replicas for whether they need compaction, and schedule the rest for
        later: thousands at once would delay clients. After the last one, start the compactions that
        are due."""
        now_ms = self._reactor.wall_ms()
        for replica in self._unseen[-LOOK_AT:]:
            if replica.config.compacts and self._is_running(replica):
                self._run(replica, self._look_at, replica, now_ms)
        del self._unseen[-LOOK_AT:]
        if self._unseen:
            self._reactor.call_at(self._reactor.now_us() + PAUSE_US, self._look)
            return
        self.partitions = self._seen
        due = [each for each in self.partitions.values() if each.is_due]
        self._due = sorted(due, key=lambda each: each.dirty_ratio)
        self._start()

    def _look_at(self, replica: PartitionReplica, now_ms: int) -> None:
        each = self.partitions.get(replica.group)
        if each is None or each.replica is not replica:
            each = CompactedPartition(replica, self._manager.erase_wal)
        each.look(now_ms, may_roll=self._may_roll(replica))
        self._seen[replica.group] = each

    def _start(self) -> None:
        while self._due and len(self._at_work) < self.settings.jobs_max:
            each = self._due.pop()
            is_free = self._is_running(each.replica) and each.replica.group not in self._at_work
            if (
                is_free
                and each.replica.config.compacts
                and not self._run(each.replica, self._begin, each)
            ):
                self._at_work.discard(each.replica.group)

    def _begin(self, each: CompactedPartition) -> None:
        each.look(self._reactor.wall_ms(), may_roll=self._may_roll(each.replica))
        if each.is_due and each.retry_us <= self._reactor.now_us():
            self._compact(each)

    def _is_running(self, replica: PartitionReplica) -> bool:
        """Return False if the replica has been deleted or has gone offline."""
        return self._manager.replicas.get(replica.group) is replica

    def _compact(self, each: CompactedPartition) -> None:
        replica, settings, now_ms = each.replica, self.settings, self._reactor.wall_ms()
        try:
            with replica.nowait():
                sources, aborted, reads_markers = each.next_job()
        except WouldBlock as error:
            self._at_work.add(replica.group)
            error.wait(partial(self._has_read, each))
            return
        # On a nearly full disk, compactions may go down to a quarter of the minimum, because they
        # free more than they take (see `full_disk`).
        floor = settings.free_bytes_min // (4 if self._manager.disk.is_tight else 1)
        files = replica.log.files_between(sources[0].base, sources[-1].end)
        job = CompactionJob(
            directory=replica.log.path,
            sources=sources,
            dirty_from=each.found.dirty_from,
            aborted=aborted,
            generation=replica.log.compacted.begin(each.claimed_ms(sources[-1].end, now_ms)),
            now_ms=now_ms,
            delete_retention_ms=replica.config.delete_retention_ms,
            segment_bytes=bounds.file_bytes(sources, replica.config.segment_bytes),
            key_map_bytes=settings.key_map_bytes // settings.jobs_max,
            bytes_per_second=settings.bytes_per_second / settings.jobs_max,
            free_bytes_min=floor,
            drops_markers_at_once=replica.topic in INTERNAL_TOPICS,
            reads_markers=reads_markers,
            boundaries=periods.boundaries(files, replica.log.config),
        )
        self._at_work.add(replica.group)
        self._compactor.start(job, partial(self._done, each, job, self._reactor.now_us()))

    def _has_read(self, each: CompactedPartition, error: ReadFailed | None) -> None:
        """Put a partition back among those that wait for compaction, now that its aborted
        transactions have been read from disk. If that read failed, the partition waits until all
        replicas are next examined."""
        self._at_work.remove(each.replica.group)
        if error is None:
            self._due.append(each)
        self._start()

    def _done(
        self,
        each: CompactedPartition,
        job: CompactionJob,
        began_us: int,
        result: CompactionResult | CompactionFailure,
    ) -> None:
        self._at_work.remove(each.replica.group)
        each.duration_us = self._reactor.now_us() - began_us
        if not self._is_running(each.replica):
            self._manager.remove_again(each.replica)
        elif isinstance(result, CompactionFailure):
            self._run(each.replica, self._failed, each, job, result)
        else:
            self._run(each.replica, self._adopt, each, job, result)
        self._start()

    def _adopt(
        self, each: CompactedPartition, job: CompactionJob, result: CompactionResult
    ) -> None:
        replica, statistics = each.replica, self.statistics
        adopted = replica.adopt(job, result.segments)
        # The sync makes the new files durable, and only then removes those that are no longer
        # needed.
        self._manager.checkpoint(replica)
        if not adopted:
            return  # the log has changed: the next check finds out what is left to do
        each.done(job)
        each.ended_ms = statistics.last_ended_ms = self._reactor.wall_ms()
        before = sum([source.size for source in job.sources])
        after = sum([segment.size for segment in result.segments])
        statistics.runs += 1
        statistics.bytes_read += result.bytes_read
        statistics.bytes_saved += before - after
        statistics.longest_us = max(statistics.longest_us, each.duration_us)
        log.info(
            "partition compacted",
            topic=replica.topic,
            partition=replica.partition,
            bytes_before=before,
            bytes_after=after,
            records_before=result.records_read,
            records_after=result.records_kept,
            seconds=round(each.duration_us / 1e6, 3),
        )
        if result.unreadable_batches:
            log.warning(
                "batches that no client can read were kept: they were written before the topic was "
                "compacted",
                topic=replica.topic,
                partition=replica.partition,
                batches=result.unreadable_batches,
            )

    def _failed(
        self, each: CompactedPartition, job: CompactionJob, failure: CompactionFailure
    ) -> None:
        replica = each.replica
        replica.log.compacted.discard(job.generation)
        there = replica.compactable(_ANY_TIME).sources
        if there[: len(job.sources)] != job.sources:
            return  # retention has removed some of its files
        if failure.is_corrupt:
            replica.group_handle.take_offline(failure.reason)
            return
        self.statistics.failures += 1
        each.failure = failure.reason
        each.retry_us = self._reactor.now_us() + RETRY_US
        log.error(
            "a partition could not be compacted",
            topic=replica.topic,
            partition=replica.partition,
            reason=failure.reason,
            action=f"it is tried again in {RETRY_US // 60_000_000} minutes, or at once with "
            + hint("quorate topic compact", replica.topic, options="--now"),
        )
