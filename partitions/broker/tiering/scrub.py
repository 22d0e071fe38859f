"""Finds missing and damaged objects in tiered storage before a consumer does, and while a local
copy may be left to repair them.

There are two checks. The *audit* compares the object store's listing with the log's list of remote
segments, which costs one request for 500 segments. So older segments take turns (`turns`). It also
checks whether bad objects are intact again. The *scrub* reads every byte, slowly, and compares
checksums. Each new leader begins it at a random segment, so that all are read eventually although
leaders change.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage.remote.index import CHUNK_BYTES, chunks_of
from partitions.broker.storage.remote.segments import RemoteSegment
from partitions.broker.tiering.checks import (
    ObjectDamaged,
    check_chunks,
    checked_index,
    compare_page,
    fault_of,
)
from partitions.broker.tiering.job_context import JobContext
from partitions.broker.tiering.scheduler import Job
from partitions.broker.tiering.turns import Turns
from partitions.object_stores.seam import ObjectMissing
from raftlog.backoff import Backoff
from raftlog.tasks import Call
from raftlog.types import TERM_JUMP

FIRST_INTERVALS: Final = 20
"""A new leader first checks its partition's objects for loss and damage after this many times
`remote.log.manager.task.interval.ms`."""
AUDIT_INTERVALS: Final = 128
SCRUB_INTERVALS: Final = 20_000
"""A leader checks the sizes of its partition's objects (an audit) every AUDIT_INTERVALS, and their
checksums (a scrub) every SCRUB_INTERVALS. The unit is `remote.log.manager.task.interval.ms`, so by
default that is about every hour, and every week."""
RECHECK_INTERVALS: Final = 2
"""Missing or damaged objects are checked again after this many times
`remote.log.manager.task.interval.ms`. The pause then doubles, up to AUDIT_INTERVALS."""
REQUEST_BYTES: Final = 64 * 1024
"""When objects are read in the background to verify their checksums, each request counts as at
least this many bytes against the rate limit."""


class RemoteScrub:
    """Looks for missing and damaged objects of one partition, on its leader. One periodic job (the
    audit) verifies the objects' sizes, and another (the scrub) their checksums."""

    def __init__(
        self,
        replica: PartitionReplica,
        context: JobContext,
        leads: Callable[[], bool],
        bad: dict[RemoteSegment, str],
        found_bad: Callable[[RemoteSegment, str], None],
    ) -> None:
        """Create the jobs that check a partition's objects while `leads()` is true.

        They call `found_bad` with each segment whose object is missing or damaged, and that must
        add the segment to `bad`. They remove it from `bad` when it is intact again.
        """
        name, queues = f"{replica.topic}-{replica.partition}", context.queues
        self._audits = Job(queues.audits, name, self._audit)
        self._scrubs = Job(queues.scrubs, name, self._scrub)
        self.jobs = self._audits, self._scrubs
        self._replica = replica
        self._context = context
        self._leads = leads
        self._bad = bad
        self._found_bad = found_bad
        self._audit_us = self._scrub_us = self._after(FIRST_INTERVALS)
        self._is_first_after_restore = self._is_restored()
        if self._is_first_after_restore:
            self._audit_us = 0
        self._recheck_us = 0
        self._recheck_intervals = Backoff(2 * RECHECK_INTERVALS, AUDIT_INTERVALS)
        self._turns = Turns[int](int, context.reactor.random)
        self._ranges: list[tuple[int, int]] = []
        """The running check of the objects' checksums has yet to read these ranges of offsets."""
        self._chunks: dict[RemoteSegment, range] = {}
        """The chunk with the wrong checksum in each damaged segment; empty for a damaged index."""

    def _after(self, intervals: int) -> int:
        return (
            self._context.reactor.now_us() + intervals * self._context.queues.limits().interval_us
        )

    def _is_restored(self) -> bool:
        """Return whether the log was restored or recovered since its last upload. It may then name
        objects that were removed."""
        named, term = self._replica.log.tier.segments, self._replica.leader_epoch
        return bool(named) and named[-1].term // TERM_JUMP < term // TERM_JUMP

    def _urgent_from(self) -> int:
        """Return the offset from which an audit leaves out no segment."""
        log, config = self._replica.log, self._replica.config
        if self._bad or self._is_first_after_restore or self._is_restored():
            return 0  # Objects are rarely lost alone, and health has to name all of them.
        if (config.local_ms, config.local_bytes) == (config.retention_ms, config.retention_bytes):
            return log.tier.end  # A local copy lasts as long as its object, so a repair can wait.
        return log.files_start

    def look(self) -> None:
        """Schedule the checks of the objects' sizes and of their checksums, if they are due. Call
        this periodically."""
        now_us = self._context.reactor.now_us()
        self._chunks = {each: at for each, at in self._chunks.items() if each in self._bad}
        if not self._bad:
            self._recheck_intervals.reset()
            self._recheck_us = self._after(RECHECK_INTERVALS)
        if self._replica.log.tier.segments:
            if now_us >= min(self._audit_us, self._recheck_us):
                self._audits.want()
            if now_us >= self._scrub_us and self._reads():
                self._scrubs.want()

    def _reads(self) -> bool:
        return self._leads() and self._context.queues.limits().scrub_bytes_per_second > 0

    async def _audit(self) -> bool:
        """Check that the next remote segments appear with the right sizes in one page of the object
        store's listing. Return whether more are to be checked."""
        now_us, store = self._context.reactor.now_us(), self._context.store
        if self._leads() and now_us >= self._recheck_us:
            await self._recheck()
        if not self._leads() or now_us < self._audit_us:
            return False
        named = self._replica.log.tier.segments
        turns = self._turns
        if (start := turns.position) is None or (self._bad and not turns.is_whole):
            start = turns.begin(named, self._urgent_from())
        end = None
        if (first := next(named.since(start), None)) is not None:
            doubtful, end = await compare_page(store, named, first)
            for segment in doubtful:
                if turns.is_whole:
                    turns.position = segment.base  # A failure does not repeat the earlier ones.
                if not self._leads():
                    return False
                if fault := await fault_of(store, segment):
                    self._found_bad(segment, fault)
        if self._bad and not turns.is_whole:
            return True
        if turns.listed(None if end == named.end else end):
            return True
        self._is_first_after_restore, self._audit_us = False, self._after(AUDIT_INTERVALS)
        return False

    async def _recheck(self) -> None:
        for segment in sorted(self._bad):
            if not self._leads() or await fault_of(self._context.store, segment):
                continue
            chunks = self._chunks.get(segment)
            if chunks is None or not await self._damage_in(segment, chunks, self._leads):
                self._bad.pop(segment, None)
        self._recheck_us = self._after(self._recheck_intervals.next())

    async def _scrub(self) -> bool:
        """Read the next remote segment and verify its checksums. Return whether more segments are
        to be read in this round."""
        named, reactor = self._replica.log.tier.segments, self._context.reactor
        if not (named and self._reads()) or reactor.now_us() < self._scrub_us:
            return False
        if not self._ranges:
            middle = named[reactor.random.randrange(len(named))].base
            self._ranges = [(middle, named.end), (0, middle)]
        start, end = self._ranges[0]
        segment = next(named.since(start), None)
        if segment is not None and segment.base < end:
            self._ranges[0] = segment.end, end  # one that cannot be read must not hold up the rest
            chunks = range(chunks_of(segment.size))
            if fault := await self._damage_in(segment, chunks, self._reads, is_paced=True):
                self._found_bad(segment, fault)
            return True
        del self._ranges[0]
        if not self._ranges:
            self._scrub_us = self._after(SCRUB_INTERVALS)
        return bool(self._ranges)

    async def _damage_in(
        self,
        segment: RemoteSegment,
        chunks: range,
        goes_on: Callable[[], bool],
        *,
        is_paced: bool = False,
    ) -> str:
        """Return a message if the segment's index or one of its `chunks` is missing or damaged;
        else ""."""
        queues, store = self._context.queues, self._context.store

        async def read(key: str, position: int, length: int) -> bytes:
            if is_paced:
                await queues.scrubs.pace(max(length, REQUEST_BYTES))
            data = await Call[bytes](partial(store.get, key, position, length, background=True))
            queues.counters.scrubbed_bytes += len(data)
            return data

        try:
            index = checked_index(segment, await read(segment.index_key, 0, segment.index_size))
            for number in chunks:
                if not goes_on():
                    break
                at = number * CHUNK_BYTES
                data = await read(segment.data_key, at, min(CHUNK_BYTES, segment.size - at))
                check_chunks(segment, index, range(number, number + 1), data)
        except ObjectDamaged as error:
            self._chunks[segment] = error.chunks
            return str(error)
        except ObjectMissing as error:
            return str(error)
        return ""
