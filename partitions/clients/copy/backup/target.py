"""Writes a backup as the target of a copy: one segment for each chunk, and one recovery point for
each cycle."""

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import partial

from msgspec.structs import replace

from partitions.clients.copy.backup import history, layout
from partitions.clients.copy.backup.audit import audit
from partitions.clients.copy.backup.cycles import BackupCycles, Outdated
from partitions.clients.copy.backup.decisions import DecisionLog
from partitions.clients.copy.backup.encryption import Passphrase
from partitions.clients.copy.backup.files import FileWriter, ReadStore, no_store
from partitions.clients.copy.backup.gaps import retention_gaps
from partitions.clients.copy.backup.layout import Audited, RecoveryPoint
from partitions.clients.copy.backup.points import (
    first_ends_of,
    make_point,
    positions_of,
    with_first_ends,
)
from partitions.clients.copy.backup.repository import Repository, cover
from partitions.clients.copy.backup.tail import BackupTail
from partitions.clients.copy.model import (
    ClusterDescription,
    CopyChunk,
    CopyFault,
    CopyFaultCause,
    CopyFaultKind,
    CopyPosition,
    OffsetSpan,
    Read,
    SourcePartition,
    offsets_text,
)
from partitions.clients.copy.phases import Phase
from partitions.protocol.records import imported, split_batches

MeasureBytes = Callable[[Collection[SourcePartition]], Awaitable[dict[SourcePartition, float]]]
"""Asks the source how many bytes it has of these partitions."""


class BackupTarget:
    """Writes a cluster's records and metadata to a backup, as the copier's `CopyTarget`.

    For each backup cycle, the caller must call `self.cycles.announce` before it reads the source's
    topics and offsets.
    """

    keeps_generations = True

    def __init__(
        self,
        repository: Repository,
        *,
        passphrase: Passphrase | None = None,
        store: ReadStore = no_store,
        is_full: bool = False,
    ) -> None:
        self.phase = Phase()
        self.cycles = BackupCycles(repository)
        self.is_full = is_full
        """While this is True (`--full`), the partitions' existing copies in the backup are ignored,
        and every partition is copied again from its start. Only copies that this process has begun
        are continued."""
        self.store_failed = False
        """The last cycle could not read the key-value store."""
        self.gaps: list[CopyFault] = []
        """The gaps that retention may have left before this process's recovery points. The caller
        removes those that it has reported."""
        self.measure_bytes: MeasureBytes | None = None
        self._spans: Mapping[SourcePartition, OffsetSpan | None] = {}
        self._bytes = Counter[SourcePartition]()
        """What was stored of each partition since the last recovery point."""
        self._repository = repository
        self._files = FileWriter(repository, passphrase)
        self._store = store
        self._first_generation = 0
        self._full_point = ""
        self._audited = Audited()
        self._published = 0
        self._other_bases: dict[str, RecoveryPoint] = {}
        self._first_ends: dict[SourcePartition, int] = {}
        self._listed: set[SourcePartition] = set()
        """The partitions for which the backup is known to have no segments beyond the offset that
        this process has copied to.

        A backup cycle that ends without a recovery point may leave such segments. If the source is
        then truncated, different records must not be stored for the same offsets. So the set is
        cleared after such a cycle.
        """

    @property
    def has_published(self) -> bool:
        """Return whether this backup process has stored at least one recovery point."""
        return bool(self._published)

    async def begin(
        self, description: ClusterDescription, positions: dict[SourcePartition, CopyPosition]
    ) -> dict[str, CopyFaultCause]:
        """Begin a backup cycle, by setting `positions` to the offsets from which each partition is
        copied.

        The candidates are this process's own positions and those of earlier recovery points. The
        newest one wins whose stored segments are complete, are not marked for deletion by a prune,
        and were not replaced by a `--full` backup. If none is left, the partition is copied again
        from its start, into a new folder.
        """
        cycles, now_ms = self.cycles, self._repository.network.wall_ms()
        self.phase.begin("checking the last recovery point")
        await cycles.claim(description.cluster_id)
        if cycles.has_lost_objects:
            positions.clear()
            cycles.has_lost_objects = False
        if cycles.number != self._published + 1:
            self._listed.clear()
        spans = {
            partition: span for topic in description.topics for partition, span in topic.spans()
        }
        self._spans = spans
        self._other_bases = await self._read_other_bases(description)
        bases = filter(None, [cycles.point, *self._other_bases.values()])
        offers = [positions, *map(positions_of, bases)]
        self._first_ends = {
            partition: self._first_ends.get(partition, span.end)
            for partition, span in spans.items()
            if span and not any(partition in saved for saved in offers[1:])
        } | (first_ends_of(cycles.point) if cycles.point else {})
        highest = max(
            [
                cycles.decided.highest_generation(),
                *[at.generation for own in offers for at in own.values()],
            ]
        )
        # The cycle's number keeps generations apart also if this clock is behind.
        anew = max(now_ms, highest + cycles.number)
        self._first_generation = self._first_generation or anew
        if self.is_full:
            lowest = dict.fromkeys(spans, self._first_generation)
        else:
            lowest = {} if description.is_doubted else await self._audit(spans)

        async def choose(
            partition: SourcePartition, span: OffsetSpan | None
        ) -> CopyPosition | None:
            self.phase.advance()
            known = [_with_sane_time(own[partition], now_ms) for own in offers if partition in own]
            usable = [at for at in known if self._is_usable(partition, at, span, lowest)]
            best = max(usable, key=lambda at: (at.generation, at.offset, at.since_ms), default=None)
            if span is None or (best and partition in positions and partition in self._listed):
                return best
            first = CopyPosition(span.start, span.start, now_ms)
            if best or (not known and self._is_usable(partition, first, span, lowest)):
                return await self._resumed(partition, best, span)
            return first._replace(generation=anew)

        self.phase.begin("finding the ends of the saved partitions", len(spans))
        chosen = await self._repository.each(partial(choose, *each) for each in spans.items())
        positions.clear()
        positions |= {partition: at for partition, at in zip(spans, chosen, strict=True) if at}
        self._full_point = cycles.decided.full_point
        return {}

    def _is_usable(
        self,
        partition: SourcePartition,
        at: CopyPosition,
        span: OffsetSpan | None,
        lowest: Mapping[SourcePartition, int],
    ) -> bool:
        full = self.cycles.decided.full_generations.get(layout.name_of(partition), 0)
        if span and at.generation < max(full, lowest.get(partition, 0)):
            return False
        start = max(at.first, span.start) if span else at.offset
        return not self.cycles.decided.condemns(partition, at.generation, start)

    async def _read_other_bases(self, description: ClusterDescription) -> dict[str, RecoveryPoint]:
        """Read the older recovery points from which this backup cycle may continue partitions, in
        addition to the newest point. Returns them by key.

        These are the point of a recent `--full` backup, and the last points that contained topics
        which were left out of the backup for a while and are now back.
        """
        base, decided = self.cycles.point, self.cycles.decided
        if base is None:
            return {}
        ids = {topic.id for topic in description.topics}
        keys = {each.last_point for each in base.deleted if each.id in ids}
        keys |= {decided.full_point} - {self._full_point, self.cycles.key, ""}
        others = {
            key: await history.point_or_damage(self._repository, key)
            for key in sorted(keys)
            if key >= decided.oldest_point
        }
        return {key: each for key, each in others.items() if isinstance(each, RecoveryPoint)}

    async def _audit(
        self, spans: Mapping[SourcePartition, OffsetSpan | None]
    ) -> dict[SourcePartition, int]:
        """Check some of the stored segments, to find partitions for which the backup has lost
        records that the source still has.

        Returns, for each such partition, a generation (copy number) above that of its damaged copy.
        Lower generations are not continued, so the partition is copied again.
        """
        cycles, lowest = self.cycles, dict[SourcePartition, int]()
        if cycles.point is None:
            return lowest
        self._audited, missing = await audit(self._repository, cycles.point)
        if missing and cycles.key < (await DecisionLog(self._repository).read()).oldest_point:
            raise Outdated("a concurrent prune has invalidated this backup cycle")
        if missing:
            for topic, topic_partition, copy, _ in cycles.point.partitions():
                if (
                    (lost := missing.get(topic_partition))
                    and (span := spans.get(topic_partition))
                    and lost.end > span.start
                ):
                    lowest[topic_partition] = copy.generation + 1
                    text = (
                        f"{topic.name}-{topic_partition.partition}: the backup has lost "
                        f"{offsets_text(lost.start, lost.end)}; the partition is copied anew"
                    )
                    if text not in cycles.damage:
                        cycles.damage.append(text)
        return lowest

    async def held(self) -> Collection[str]:
        """Return the names of the topics that the backup already has, according to its previous
        recovery point."""
        base = self.cycles.point
        return [topic.name for topic in base.description.topics] if base else []

    def is_first_copy(self, partition: SourcePartition, offset: int) -> bool:
        """Return whether a copy at `offset` is below the end of the partition's first copy."""
        return offset < self._first_ends.get(partition, 0)

    async def _resumed(
        self, partition: SourcePartition, known: CopyPosition | None, span: OffsetSpan
    ) -> CopyPosition | None:
        """Return the position from which to continue a partition's backup.

        That is `known`, the last recorded position, advanced over any segments that were stored
        afterwards without a recovery point, for example just before a crash.
        """
        if (known and known.offset >= span.end) or span.start == span.end == 0:
            return known
        start = known.offset if known else span.start
        folder = layout.folder_of(partition, known.generation if known else 0)
        is_nested = bool(known and layout.number_of(self.cycles.key))
        segments = await self._repository.segments(
            folder, start if known else 0, only_nested=is_nested
        )
        self._listed.add(partition)
        for segment in cover(segments, start, span.end):
            if not segment.key:
                break
            known = known or CopyPosition(start, start, segment.modified_ms)
            known = known._replace(offset=segment.end, epoch=segment.epoch, last_batch=None)
        return known

    def read_back(self, partition: SourcePartition, position: CopyPosition) -> Read:
        """Return a function that reads batches back from the partition's copy in the backup."""
        return BackupTail(self._repository, layout.folder_of(partition, position.generation)).read

    async def write(
        self,
        chunks: Mapping[SourcePartition, CopyChunk],
        positions: Mapping[SourcePartition, CopyPosition],
    ) -> dict[SourcePartition, CopyFaultCause]:
        """Store each partition's batches in the backup as one object. Return a fault for each
        partition that has a batch which is too large to restore."""

        async def put(partition: SourcePartition, chunk: CopyChunk) -> None:
            folder = layout.folder_of(partition, positions[partition].generation)
            await self._repository.put(layout.segment_key(folder, chunk), chunk.batches)
            self._bytes[partition] += len(chunk.batches)

        refused = {
            partition: cause for partition, chunk in chunks.items() if (cause := _refusal(chunk))
        }
        await self._repository.each(
            partial(put, partition, chunk)
            for partition, chunk in chunks.items()
            if chunk.end > chunk.start and partition not in refused
        )
        return refused

    async def finish(
        self,
        description: ClusterDescription,
        positions: Mapping[SourcePartition, CopyPosition],
        faults: list[CopyFault],
    ) -> None:
        """Complete a backup cycle: store the SCRAM users and a snapshot of the key-value store, and
        then write the new recovery point."""
        self.phase.begin("reading the key-value store")
        cycles, store = self.cycles, await self._store()
        self.phase.begin(f"writing the recovery point of {len(description.topics):,} topics")
        self.store_failed = store.has_failed
        if store.omitted:
            denied = [*description.denied, *[store.omitted] * store.has_failed]
            description = replace(
                description,
                omitted=[*description.omitted, store.omitted],
                denied=denied,
                unauthorized=[*description.unauthorized, *[store.omitted] * store.is_unauthorized],
            )
        is_kept = cycles.key >= cycles.decided.oldest_point
        before = cycles.point.files if cycles.point and is_kept else {}
        files = await self._files.write(cycles.number, description.users, store, before)
        if description.is_doubted:  # Its users are the earlier ones, which are only in the file.
            files = before | files
        base = cycles.key, cycles.point
        point = make_point(description, positions, faults, base, cycles.decided, self._other_bases)
        point = with_first_ends(point, self._first_ends)
        last, now_ms = cycles.point, self._repository.network.wall_ms()
        gaps = await retention_gaps(last, point, now_ms, self._sizes_of) if last else []
        await cycles.publish(
            replace(
                point,
                faults=[*point.faults, *gaps],
                files=files,
                lacks_store=store.is_left_out or store.has_failed,
                audited=self._audited,
            )
        )
        self._published = cycles.number
        self.gaps += gaps
        self._bytes.clear()

    async def _sizes_of(
        self, copies: Mapping[SourcePartition, OffsetSpan]
    ) -> dict[SourcePartition, float]:
        """Return the bytes that the source has of partitions whose copies have just skipped ahead.
        The source is asked about a copy that is unfinished, or was overtaken entirely."""
        sizes: dict[SourcePartition, float] = {}
        for partition, copied in copies.items():
            span = self._spans.get(partition)
            if span is None or span.start == span.end or copied.start < span.end <= copied.end:
                sizes[partition] = self._bytes[partition]
        if self.measure_bytes and (unknown := [each for each in copies if each not in sizes]):
            sizes |= await self.measure_bytes(unknown)
        return sizes


def _with_sane_time(position: CopyPosition, now_ms: int) -> CopyPosition:
    """Return the position, with `since_ms` (when the partition's copy was last up to date) reset to
    0 if it lies in the future. A time from a wrong clock cannot prove that the copy has missed no
    tombstones."""
    is_wrong = position.since_ms > now_ms + history.CLOCK_ERROR_MS
    return position._replace(since_ms=0) if is_wrong else position


def _refusal(chunk: CopyChunk) -> CopyFaultCause | None:
    """Return a fault if the chunk has a batch that is too large for any cluster to import, and
    otherwise None."""
    limit = imported.BATCH_BYTES_MAX
    if len(chunk.batches) > limit:
        for header, _ in split_batches(chunk.batches):
            if header.size > limit:
                text = (
                    f"offsets from {chunk.start} on are not copied: the batch at offset "
                    f"{header.base_offset} has {header.size} bytes, and a restore takes up to "
                    f"{limit}"
                )
                return CopyFaultCause(CopyFaultKind.DAMAGED, chunk.start, -1, text)
    return None
