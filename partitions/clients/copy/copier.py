"""Moves record batches from a source to a target, for a backup, restore or mirror. It works in
cycles, each of which copies everything that the source has at its start, unless it has to
keep up with other topics meanwhile."""

from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from itertools import count
from math import inf
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from partitions.clients.copy.model import (
    DOUBT,
    UNREADABLE,
    ClusterDescription,
    CopyChunk,
    CopyError,
    CopyFault,
    CopyFaultCause,
    CopyFaultKind,
    CopyPosition,
    CopySource,
    CopyTarget,
    CopyUnavailable,
    OffsetSpan,
    SourcePartition,
    SourceTopic,
    WantedRange,
    missing_groups_fault,
    offsets_text,
)
from partitions.clients.copy.pace import CopyPace
from partitions.clients.copy.phases import Phase
from partitions.clients.kafka import ClientError, Network
from raftlog.thresholds import threshold

READ_BYTES = threshold(8 * 1024 * 1024, tiny=(2000,))
"""The copier reads at most this many bytes from the source at once. It runs two pipelines, each for
half of the partitions, and each reads while it writes the previous read's batches."""
READ_PARTITIONS = threshold(256, tiny=(1, 3))
STALL_S: Final = 30.0
"""If the source returns no data for any partition for this long, the unfinished partitions are left
to the next round of copying."""
PAUSE_S: Final = 0.1
COPY_S: Final = 5.0
"""A copier that follows its source reads a large backlog for at least this long in one cycle."""
ANEW_MAX: Final = 2
"""A backup restarts a partition's copy at most this many times before that catches up."""
SKIPS_MAX: Final = 5
"""A partition's first copy skips ahead at most this many times when retention overtakes it. A copy
that is overtaken more often is too slow, and that is a fault."""
COPYING: Final = "copying records"
DELETED_KEYS: Final = "its copy may have deleted keys"
_CURED_BY_A_NEW_COPY: Final = (
    CopyFaultKind.OVERTAKEN,
    CopyFaultKind.TOMBSTONES,
    CopyFaultKind.TRUNCATED,
)


class CopyCycle(NamedTuple):
    """The result of one cycle: a round of copying everything that the source had at its start."""

    description: ClusterDescription
    faults: list[CopyFault]
    """The faults of this cycle, and those that stopped topics in earlier cycles."""
    bytes: int
    is_finished: bool
    """Whether this round of copying also wrote the group offsets, ACLs, quotas and users to the
    target. It is False if the schema registry's topic could not be copied."""
    purges: tuple[CopyFault, ...] = ()
    """The records that the source deleted before they were copied, but after all groups had read
    them, or during a first copy. They do not count as faults."""

    @property
    def notices(self) -> list[str]:
        """Return a message for each range of offsets in `purges`."""
        return [f"{each.topic}-{each.partition}: {each.text}" for each in self.purges]


@dataclass
class CopyProgress:
    """Counts a copier's progress, for the progress display and the metrics."""

    begun_ms: int
    bytes: int = 0
    cycles: int = 0
    failed_cycles: int = 0
    faults: int = 0
    stopped_topics: int = 0
    refused_changes: int = 0
    current_ms: int | None = None
    """The latest wall-clock time for which the target has everything that the source had then. It
    is None until the first round of copying is complete."""
    left: dict[tuple[str, int], int] = field(default_factory=dict)
    """Maps (topic name, partition) to the number of offsets that the current cycle has not copied
    yet."""
    cycle_begun_s: float | None = None
    """When the current cycle began, on the network's clock. It is None between cycles."""
    has_acls: bool = False
    """Whether the source enforces ACLs, which may hide the names in `left`."""

    def lag_s(self, now_ms: int) -> float:
        """Return how many seconds of data a loss of the source would cost now. Before the first
        complete cycle, return the time since the start."""
        return max(0, now_ms - (self.current_ms or self.begun_ms)) / 1000


@dataclass
class PartitionCopyTask:
    """Tracks what remains to be copied of one partition in the current cycle."""

    topic: SourceTopic
    start: int
    end: int
    reading: CopyPosition
    """The position from which the source partition is read next. It is up to one read ahead of what
    has been written to the target."""
    is_new: bool
    """True while nothing of the partition has been read. If retention advances the source's log
    start offset during that time, the copy simply begins later, and no error is reported."""
    anew: int = 0
    """How many times the partition's copy has been restarted from the source's log start offset
    since it last caught up, for example after a truncation."""
    skips: int = 0
    may_have_deleted_keys: bool = False


def may_lack_tombstones(
    topic: SourceTopic, position: CopyPosition, chunk: CopyChunk, now_ms: int
) -> bool:
    """Return whether the source may have compacted a tombstone away before the copier read `chunk`,
    the batches that follow `position`.

    That is possible once the copy is `delete.retention.ms` behind. A tombstone that the copier
    never sees leaves a deleted key in the copy.
    """
    kept_ms = topic.tombstones_ms
    if kept_ms is None or not chunk.is_compacted or position.offset == position.first:
        return False
    return now_ms - position.since_ms >= kept_ms


def _not_yet(partition: SourcePartition, task: PartitionCopyTask) -> CopyFault:
    """Return what a postponed partition lacks. The target is told, but it is no failure."""
    text = f"offsets from {task.reading.offset} on are not copied yet"
    cause = CopyFaultCause(CopyFaultKind.UNAVAILABLE, task.reading.offset, task.end, text)
    return CopyFault(topic=task.topic.name, partition=partition.partition, **cause._asdict())


class Copier:
    """Copies from one source to one target in cycles. It is safe to cancel it at any time."""

    needs_schemas = True
    """Whether nothing else is copied while the schema registry's topic cannot be."""

    def __init__(
        self,
        source: CopySource,
        target: CopyTarget,
        *,
        network: Network,
        bytes_per_second: int | None = None,
        phase: Phase | None = None,
    ) -> None:
        self.phase = phase or Phase()
        """The present step of the cycle. The source and the target should share it."""
        self.progress = CopyProgress(network.wall_ms())
        self.positions: dict[SourcePartition, CopyPosition] = {}
        """The position up to which the target has each partition."""
        self.stopped: dict[str, CopyFault] = {}
        """Maps the id of each topic that is no longer copied to the fault that stopped it."""
        self.stall_s = STALL_S
        self._source = source
        self._target = target
        self._network = network
        self._pace = CopyPace(network, bytes_per_second)
        self._read_bytes = min(READ_BYTES, bytes_per_second or READ_BYTES)
        self._is_doubted = False
        """Whether the current cycle's description is doubted."""
        self._skipped: dict[str, str] = {}
        """Maps the name of each topic that `_describe` keeps from being read to the reason."""
        self._faults: list[CopyFault] = []
        self._purges: list[CopyFault] = []
        self._later_spans: dict[SourcePartition, OffsetSpan] = {}
        """Updated offset ranges for partitions whose log start offset has advanced during the
        current round of copying. Only the harmless cases of `_skips_ahead` are here."""
        self._held_back: ClusterDescription | None = None
        """The oldest cluster description whose records are not all copied yet, because transactions
        were open when it was taken, or because partitions were postponed."""
        self._copy_s = inf
        self._postponed: dict[SourcePartition, PartitionCopyTask] = {}
        """The partitions whose remaining records are left to the next cycle."""
        self._reads = count(1)
        self._last_reads: dict[SourcePartition, int] = {}
        """The number of the last chunk of each partition, to read them in turn."""

    def sentence(self) -> str | None:
        """Return a text for the user about what the copier is doing, or None before it begins."""
        if self.phase.name != COPYING:
            return self.phase.sentence()
        size, left = self.progress.bytes / 1e6, sum(self.progress.left.values())
        return f"{COPYING}: {size:,.1f} MB are copied, and {left:,} offsets are left"

    async def follow(
        self, interval_s: float, on_cycle: Callable[[CopyCycle | ClientError | CopyError], None]
    ) -> None:
        """Begin a cycle every `interval_s` seconds, forever. `on_cycle` gets each result or
        transient error, and other errors are raised.

        When the next cycle is due, the rest of a large copy is postponed to it. Otherwise the other
        topics would not be read again until that copy ends, and retention could overtake them.
        """
        self._copy_s = max(interval_s, COPY_S)
        while True:
            began_s = self._network.now_s()
            try:
                on_cycle(await self._next_cycle())
            except (ClientError, CopyUnavailable) as error:
                if isinstance(error, ClientError) and not (error.retriable or error.unknown):
                    raise
                on_cycle(error)
            await self._pause(max(PAUSE_S, began_s + interval_s - self._network.now_s()))

    async def _next_cycle(self) -> CopyCycle:
        return await self.cycle()

    async def _pause(self, seconds: float) -> None:
        await self._network.sleep(seconds)

    async def cycle(self) -> CopyCycle:
        """Copy everything that the source has now. Raises ClientError and CopyError."""
        self.progress.cycle_begun_s = self._network.now_s()
        try:
            done = await self._cycle()
        except ClientError, CopyError:
            self.progress.failed_cycles += 1
            raise
        finally:
            self.progress.cycle_begun_s = None
        self._faults, self._purges = [], []
        self.progress.cycles += 1
        lasting = [
            f for f in done.faults if not f.is_copied_anew and f.kind is not CopyFaultKind.DELETED
        ]
        if done.is_finished and not lasting:
            self._advance_time(done.description)
        return done

    def _advance_time(self, latest: ClusterDescription) -> None:
        """Advance `progress.current_ms`, the time up to which the target is complete, from which
        the lag is computed.

        `latest` is the description of the source that was just copied. If transactions were open
        when a description was taken, its time only counts once the records up to its high
        watermarks are copied too.
        """
        for description in filter(None, (self._held_back, latest)):
            if any(
                (position := self.positions.get(SourcePartition(topic.id, number)))
                and position.offset < end
                for topic in description.topics
                for number, end in topic.watermarks.items()
            ) or any(
                span and (task := self._postponed.get(partition)) and task.reading.offset < span.end
                for topic in description.topics
                for partition, span in topic.spans()
            ):
                self._held_back = description
                return
            self.progress.current_ms, self._held_back = description.taken_ms, None

    async def _cycle(self) -> CopyCycle:
        before = self.progress.bytes
        description, has_schemas = await self._copy_records()
        while not self._may_finish():
            description, has_schemas = await self._copy_records()
        if has_schemas:
            description = self._with_later_spans(description)
            lacking = [*self._faults, *[_not_yet(*each) for each in self._postponed.items()]]
            await self._target.finish(
                self._with_safe_delay_topics(description, lacking), self.positions, lacking
            )
        copied, purges = self.progress.bytes - before, tuple(self._purges)
        return CopyCycle(description, self._faults, copied, has_schemas, purges)

    def _may_finish(self) -> bool:
        """Return whether the cycle may end without the postponed partitions."""
        return True

    async def _describe(self) -> ClusterDescription:
        """Return the description of what the cycle is to copy."""
        return await self._source.describe()

    async def _copy_records(self) -> tuple[ClusterDescription, bool]:
        """Describe the source, and copy its records. Returns the description, and whether the
        schemas could be copied, without which nothing else is."""
        began_s = self._network.now_s()
        # If a cycle fails after it has begun a new copy, the next one has to report why.
        self._faults = [fault for fault in self._faults if self._goes_on_after(fault)]
        description = await self._describe()
        self._is_doubted = description.is_doubted
        self.progress.has_acls |= description.has_authorizer
        ids = {topic.id for topic in description.topics}
        # Whether the target refuses a whole topic is asked again in every cycle.
        self.stopped = {
            id: fault
            for id, fault in self.stopped.items()
            if id in ids and fault.partition is not None
        }
        self.positions = {p: at for p, at in self.positions.items() if p.topic_id in ids}
        self._faults += self.stopped.values()
        self.progress.left, self._later_spans = {}, {}
        refused = await self._target.begin(description, self.positions)
        for topic in description.topics:
            cause = refused.get(topic.id)
            if cause and cause.kind is not CopyFaultKind.PROMOTED and topic.id not in self.stopped:
                self._report(topic, None, cause)
        unlisted = await self._report_unlisted(description)
        if description.is_doubted:
            self._faults.append(DOUBT)
            self.progress.faults += 1
        if description.missing_groups is not None:
            self._faults.append(missing_groups_fault(description.missing_groups))
            self.progress.faults += 1
        topics = [t for t in description.topics if t.id not in self.stopped and t.id not in refused]
        tasks = {
            partition: task
            for topic in topics
            for partition, task in self._tasks(topic, description)
        }
        self._postponed = {}
        self._last_reads = {p: self._last_reads.get(p, 0) for p in tasks}
        await self._leave_out_idle(tasks, description)
        # Schemas go first, then the other records, and last the offsets and states that refer to
        # them. So a crash at any point leaves nothing that refers to missing data.
        registry = description.registry
        await self._copy(
            {p: t for p, t in tasks.items() if t.topic.name == registry}, description, inf
        )
        has_schemas = not self.needs_schemas or all(
            self._goes_on_after(f) or f.kind is CopyFaultKind.DELETED
            for f in self._faults
            if f.topic == registry
        )
        if has_schemas:
            # A cluster that is slow to describe must not take most of the copier's time for that.
            now_s = self._network.now_s()
            until_s = now_s + max(self._copy_s, 2 * (now_s - began_s))
            others = {p: t for p, t in tasks.items() if t.topic.name != registry}
            await self._copy(others, description, until_s)
        self.progress.stopped_topics = len(self.stopped)
        if not self._target.keeps_generations:
            self.progress.stopped_topics += unlisted
        return description, has_schemas

    def _goes_on_after(self, fault: CopyFault) -> bool:
        """Return whether a topic is still copied after this fault. That is so if the partition is
        copied again from its start, or if a backup has only missed tombstones. A mirror stops a
        topic that has missed tombstones."""
        is_slow_copy = fault.kind is CopyFaultKind.TOMBSTONES and self._target.keeps_generations
        return fault.is_copied_anew or is_slow_copy

    def _with_later_spans(self, description: ClusterDescription) -> ClusterDescription:
        topics = [
            replace(topic, partitions=[self._later_spans.get(p, span) for p, span in topic.spans()])
            for topic in description.topics
        ]
        return replace(description, topics=topics)

    def _with_safe_delay_topics(
        self, description: ClusterDescription, faults: list[CopyFault]
    ) -> ClusterDescription:
        """Return the source's description, without the delivery state of each delay topic that
        could not be copied completely, or whose target topic could not.

        A delay topic delivers its records to a target topic when they are due. The copy may only
        mark a record as delivered if the copy of the target topic contains it.
        """
        lacking = {fault.topic for fault in faults if not fault.is_copied_anew}
        topics = [
            replace(topic, delay_states=[None] * len(topic.delay_states))
            if lacking & {topic.name, topic.delay_target}
            else topic
            for topic in description.topics
        ]
        return replace(description, topics=topics)

    async def _report_unlisted(self, description: ClusterDescription) -> int:
        """Record a fault for each topic that the client's user may not read in the source, and
        return the number of faults. For a mirror, a topic that was copied earlier and is now
        deleted in the source is a fault too."""
        listed = {
            *[topic.name for topic in description.topics],
            *description.left_out,
            *description.unreadable,
        }
        unlisted = set() if description.is_doubted else {*await self._target.held()} - listed
        causes = {}
        if not self._target.keeps_generations:
            text = "the source no longer has this topic; delete the copy, or --exclude it"
            causes = dict.fromkeys(sorted(unlisted), (CopyFaultKind.DELETED, text))
        text = "this user may no longer describe it, so its copy stays as it was"
        causes |= dict.fromkeys(await self._source.hidden(unlisted), (CopyFaultKind.HIDDEN, text))
        causes |= dict.fromkeys(description.unreadable, (CopyFaultKind.HIDDEN, UNREADABLE))
        for name in sorted(self._skipped.keys() - listed):
            causes[name] = CopyFaultKind.UNAVAILABLE, self._skipped[name]
        self._faults += [
            CopyFault(kind=kind, topic=name, partition=None, start=0, end=-1, text=text)
            for name, (kind, text) in causes.items()
        ]
        self.progress.faults += len(causes)
        return len(causes)

    def _tasks(
        self, topic: SourceTopic, description: ClusterDescription
    ) -> list[tuple[SourcePartition, PartitionCopyTask]]:
        tasks = []
        for topic_partition, span in topic.spans():
            known = self.positions.get(topic_partition)
            if span is None:
                offset = known.offset if known else 0
                text = f"it has no leader that answers, so offsets from {offset} on are not copied"
                text = self._skipped.get(topic.name, text)
                self._report(
                    topic,
                    topic_partition.partition,
                    CopyFaultCause(CopyFaultKind.UNAVAILABLE, offset, -1, text),
                )
                continue
            position = known or CopyPosition(span.start, span.start, self._network.wall_ms())
            self.progress.left[topic.name, topic_partition.partition] = max(
                0, span.end - position.offset
            )
            task = PartitionCopyTask(topic, span.start, span.end, position, known is None)
            if known and (begun := self._postponed.get(topic_partition)):
                task.anew, task.skips = begun.anew, begun.skips
                task.may_have_deleted_keys = begun.may_have_deleted_keys
            tasks.append((topic_partition, task))
        return tasks

    async def _leave_out_idle(
        self, tasks: dict[SourcePartition, PartitionCopyTask], description: ClusterDescription
    ) -> None:
        """Remove from `tasks` the partitions that have no new records to copy, after checking that
        the source still has the records that were copied.

        Equal end offsets do not prove that: the source's log may have been truncated, and have
        grown again.
        """
        known = {partition: task for partition, task in tasks.items() if not task.is_new}
        await self._check(known, tasks)
        for partition, task in known.items():
            if partition not in tasks or task.is_new:
                continue
            if self._target.keeps_generations and task.start < task.reading.first:
                text = f"the source has {offsets_text(task.start, task.reading.first)} again"
                self._taken(
                    partition,
                    CopyFaultCause(CopyFaultKind.TRUNCATED, task.reading.offset, -1, text),
                    tasks,
                )
            elif task.reading.offset == task.end:
                self._caught_up(partition, description)
                del tasks[partition]

    async def _check(
        self,
        some: Mapping[SourcePartition, PartitionCopyTask],
        tasks: dict[SourcePartition, PartitionCopyTask],
    ) -> None:
        """Check that the source has not lost or replaced records that were already copied, for the
        partitions in `some`. Everything that was read from these partitions must have been written
        to the target."""
        positions = {partition: task.reading for partition, task in some.items()}
        for partition, found in (
            await self._source.check(positions, self._target.read_back)
        ).items():
            if isinstance(found, CopyFaultCause):
                self._taken(partition, found, tasks, of_copy=True)
            else:
                tasks[partition].reading = self.positions[partition] = found

    def _caught_up(self, partition: SourcePartition, description: ClusterDescription) -> None:
        if description.is_doubted:  # The partition may have later tombstones elsewhere.
            return
        position = self.positions[partition]
        self.positions[partition] = position._replace(
            since_ms=max(position.since_ms, description.taken_ms)
        )

    # --- records

    async def _copy(
        self,
        tasks: dict[SourcePartition, PartitionCopyTask],
        description: ClusterDescription,
        until_s: float,
    ) -> None:
        """Copy the outstanding records of all partitions in `tasks`, in two concurrent pipelines
        that each take half of the partitions.

        So one pipeline keeps the target busy while the other waits for its write to be synced, or
        checks what it has read.
        """
        listed = list(tasks.items())
        one, other = dict(listed[::2]), dict(listed[1::2])
        await self._both(
            self._copy_half(one, description, until_s), self._copy_half(other, description, until_s)
        )

    async def _copy_half(
        self,
        tasks: dict[SourcePartition, PartitionCopyTask],
        description: ClusterDescription,
        until_s: float,
    ) -> None:
        """Copy the outstanding records of the partitions in `tasks`. The batches of each read are
        written to the target while the next read from the source is under way. From `until_s`
        on, the rest may be postponed."""
        chunks: dict[SourcePartition, CopyChunk] = {}
        moved_s, topic_bytes = self._network.now_s(), Counter[str]()
        while tasks:
            if self._network.now_s() >= until_s and self._is_backlog(chunks, tasks):
                self._written(chunks, await self._write(chunks, tasks), tasks, description)
                self._postpone(tasks, topic_bytes)
                chunks = {}
                continue
            unread = (p for p, t in tasks.items() if p not in chunks or t.reading.offset < t.end)
            # First the topic that has got the least, and its partition that has waited longest.
            queue = sorted(unread, key=lambda p: (topic_bytes[p.topic_id], self._last_reads[p]))
            chosen = {p: tasks[p] for p in queue[:READ_PARTITIONS]}
            await self._check({p: t for p, t in chosen.items() if p not in chunks}, tasks)
            self.phase.begin(COPYING)
            reading = self._read({p: t for p, t in chosen.items() if p in tasks})
            read, failed = await self._both(reading, self._write(chunks, tasks))
            self._written(chunks, failed, tasks, description)
            is_idle = not chunks and not read
            chunks = {
                partition: chunk
                for partition, result in read.items()
                if partition in tasks and (chunk := self._taken(partition, result, tasks))
            }
            for size, partition in sorted([(len(c.batches), p) for p, c in chunks.items()]):
                topic_bytes[partition.topic_id] += size
                self._last_reads[partition] = next(self._reads)
            await self._pace.pay(sum([len(chunk.batches) for chunk in chunks.values()]))
            if not is_idle:
                moved_s = self._network.now_s()
            elif self._network.now_s() < moved_s + self.stall_s:
                await self._network.sleep(PAUSE_S)
            else:
                self._give_up({p: tasks.pop(p) for p in chosen if p in tasks})

    def _is_backlog(
        self,
        chunks: Mapping[SourcePartition, CopyChunk],
        tasks: Mapping[SourcePartition, PartitionCopyTask],
    ) -> bool:
        """Return whether a read has brought large chunks, or only parts of larger copies. A cycle
        that is slow for its many partitions must run to its end, or none would ever be complete."""
        size = sum([len(chunk.batches) for chunk in chunks.values()])
        are_parts = all(
            chunk.end < tasks[partition].end or self._target.is_first_copy(partition, chunk.start)
            for partition, chunk in chunks.items()
        )
        return bool(chunks) and (are_parts or size / len(chunks) >= self._read_bytes / 16)

    def _postpone(
        self, tasks: dict[SourcePartition, PartitionCopyTask], topic_bytes: Counter[str]
    ) -> None:
        """Leave `tasks` to the next cycle, with three exceptions.

        Each topic first gets the bytes of a whole read, so that a small one is never postponed. A
        copy that has just skipped ahead or begun anew must first write from there. And so must one
        that a trim has overtaken, or the recovery point would not show where the partition begins.
        """
        for partition, task in list(tasks.items()):
            is_served = topic_bytes[partition.topic_id] >= self._read_bytes
            is_written = self.positions.get(partition) in (None, task.reading)
            if is_served and is_written and task.start <= task.reading.offset:
                self._postponed[partition] = tasks.pop(partition)

    async def _both[T](self, one: Awaitable[T], other: Awaitable[Any]) -> tuple[T, Any]:
        async def caught(work: Awaitable[Any]) -> Any:
            try:
                return await work
            except (ClientError, CopyError) as error:
                return error

        first, second = await self._network.gather([caught(one), caught(other)])
        for result in (first, second):
            if isinstance(result, Exception):
                raise result
        return first, second

    async def _read(
        self, tasks: Mapping[SourcePartition, PartitionCopyTask]
    ) -> dict[SourcePartition, CopyChunk | CopyFaultCause]:
        found: dict[SourcePartition, CopyChunk | CopyFaultCause] = {}
        wanted = {}
        for partition, task in tasks.items():
            if task.reading.offset == task.end:  # the target learns where an empty one begins
                found[partition] = CopyChunk(task.end, task.end, b"", task.reading.epoch)
            else:
                wanted[partition] = WantedRange(task.reading, task.end)
        if wanted:
            found |= await self._source.read(wanted, self._read_bytes)
        return found

    async def _write(
        self,
        chunks: Mapping[SourcePartition, CopyChunk],
        tasks: Mapping[SourcePartition, PartitionCopyTask],
    ) -> Mapping[SourcePartition, CopyFaultCause]:
        before = {p: tasks[p].reading._replace(offset=each.start) for p, each in chunks.items()}
        return await self._target.write(chunks, before) if chunks else {}

    def _written(
        self,
        chunks: Mapping[SourcePartition, CopyChunk],
        failed: Mapping[SourcePartition, CopyFaultCause],
        tasks: dict[SourcePartition, PartitionCopyTask],
        description: ClusterDescription,
    ) -> None:
        for topic_partition, chunk in chunks.items():
            task = tasks[topic_partition]
            if topic_partition in failed:
                self._report(
                    tasks.pop(topic_partition).topic,
                    topic_partition.partition,
                    failed[topic_partition],
                )
                continue
            self.positions[topic_partition] = task.reading
            self.progress.bytes += len(chunk.batches)
            self.progress.left[task.topic.name, topic_partition.partition] = max(
                0, task.end - chunk.end
            )
            if chunk.end >= task.end:
                self._caught_up(topic_partition, description)
                del tasks[topic_partition]

    def _taken(
        self,
        topic_partition: SourcePartition,
        read: CopyChunk | CopyFaultCause,
        tasks: dict[SourcePartition, PartitionCopyTask],
        *,
        of_copy: bool = False,
    ) -> CopyChunk | None:
        """Handle the result of reading one partition from the source. Returns the batches to write,
        or None if there was a problem, which is handled as follows:

            the read found                           backup              mirror or restore
            a purge (all groups had read it)         skip ahead          skip ahead
            deleted records, in a first copy         skip ahead          skip ahead
            deleted records, or a truncation         new generation      stop the topic
            keys that differ for lack of tombstones  new generation      stop the topic
            damage                                   retry next cycle    stop the topic
            no answer                                retry next cycle    retry next cycle

        A *new generation* means that the partition is copied again from its start, at most ANEW_MAX
        times. `of_copy` means that damage may be in the backup itself, so that a new generation
        cures it too. If the source is doubted, a copy that has begun waits for the next cycle.
        """
        task = tasks[topic_partition]
        if isinstance(read, CopyChunk):
            cause = self._may_lack_tombstones(task, read)
            if cause is not None and task.anew == ANEW_MAX:
                self._keep_slow_copy(topic_partition, task, cause)
                cause = None
            if cause is None:
                task.is_new = False
                task.reading = task.reading._replace(
                    offset=read.end, epoch=read.epoch, last_batch=read.last_batch
                )
                return read
            read = cause
        if self._is_doubted and not task.is_new:
            self._report(tasks.pop(topic_partition).topic, topic_partition.partition, read)
            return None
        if read.kind in (CopyFaultKind.OVERTAKEN, CopyFaultKind.PURGED):
            task.start, task.end = read.end, max(task.end, read.end)
        now_ms = self._network.wall_ms()
        generation = task.reading.generation
        if self._skips_ahead(topic_partition, task, read):
            self._later_spans[topic_partition] = OffsetSpan(task.start, task.end)
        else:
            is_cured = read.kind in _CURED_BY_A_NEW_COPY or (
                of_copy and read.kind is CopyFaultKind.DAMAGED
            )
            is_cured = is_cured and self._target.keeps_generations and task.anew < ANEW_MAX
            self._report(task.topic, topic_partition.partition, read, is_copied_anew=is_cured)
            if not is_cured:
                del tasks[topic_partition]
                return None
            task.anew, task.is_new, generation = task.anew + 1, True, max(now_ms, generation + 1)
        task.reading = CopyPosition(task.start, task.start, now_ms, generation=generation)
        return None

    def _skips_ahead(
        self, partition: SourcePartition, task: PartitionCopyTask, cause: CopyFaultCause
    ) -> bool:
        """Return whether `cause` is a harmless deletion in the source, and keep a notice of it."""
        if cause.kind is CopyFaultKind.OVERTAKEN:
            if task.is_new and task.anew:  # The fault that began this copy is reported.
                return True
            is_first = task.is_new or self._target.is_first_copy(partition, cause.start)
            if not is_first or task.skips == SKIPS_MAX:
                return False
            task.skips += 1
            cause = cause._replace(text=f"{cause.text}, so the first copy begins at {cause.end}")
        elif cause.kind is not CopyFaultKind.PURGED:
            return False
        name, number = task.topic.name, partition.partition
        self._purges.append(CopyFault(topic=name, partition=number, **cause._asdict()))
        return True

    def _may_lack_tombstones(
        self, task: PartitionCopyTask, chunk: CopyChunk
    ) -> CopyFaultCause | None:
        """Return a fault if the source may have compacted tombstones out of these batches before a
        backup read them. The backup then copies the partition again from its start.

        For a mirror the result is always None, because it continues, and later compares its keys
        with the source's.
        """
        if task.may_have_deleted_keys or not self._target.keeps_generations:
            return None
        if not may_lack_tombstones(task.topic, task.reading, chunk, self._network.wall_ms()):
            return None
        text = (
            f"{offsets_text(chunk.start, chunk.end)} may have lost tombstones: they are compacted, "
            f"and the copy is further behind than delete.retention.ms={task.topic.tombstones_ms}"
        )
        return CopyFaultCause(CopyFaultKind.TOMBSTONES, chunk.start, chunk.end, text)

    def _keep_slow_copy(
        self, topic_partition: SourcePartition, task: PartitionCopyTask, cause: CopyFaultCause
    ) -> None:
        """Stop restarting the backup of a compacted partition, and report that it may contain keys
        that the source has deleted.

        If tombstones expire faster than the partition can be read, no new attempt would ever
        finish.
        """
        task.may_have_deleted_keys = True
        text = (
            f"{DELETED_KEYS}, because it took longer than delete.retention.ms="
            f"{task.topic.tombstones_ms}: raise that, and run `quorate backup create --full`"
        )
        self._report(task.topic, topic_partition.partition, cause._replace(text=text))

    def _give_up(self, tasks: dict[SourcePartition, PartitionCopyTask]) -> None:
        for topic_partition, task in tasks.items():
            start = task.reading.offset
            text = f"{offsets_text(start, task.end)} could not be read within {self.stall_s:g} s"
            cause = CopyFaultCause(CopyFaultKind.UNAVAILABLE, start, task.end, text)
            self._report(task.topic, topic_partition.partition, cause)

    def _report(
        self,
        topic: SourceTopic,
        partition: int | None,
        cause: CopyFaultCause,
        *,
        is_copied_anew: bool = False,
    ) -> None:
        if self._is_doubted and not is_copied_anew and cause.kind is not CopyFaultKind.UNAVAILABLE:
            # The cause would stop the topic, and may advise deleting its last copy.
            text = "it is not copied while the source may be out of date"
            cause = CopyFaultCause(CopyFaultKind.UNAVAILABLE, cause.start, -1, text)
        fault = CopyFault(
            topic=topic.name, partition=partition, is_copied_anew=is_copied_anew, **cause._asdict()
        )
        self._faults.append(fault)
        self.progress.faults += 1
        if cause.kind is not CopyFaultKind.UNAVAILABLE and not self._target.keeps_generations:
            self.stopped.setdefault(topic.id, fault)
