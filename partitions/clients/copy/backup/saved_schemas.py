"""Reads the schema registry's topic from a backup, as it was at the time of a restore."""

from collections.abc import AsyncGenerator, Iterable, Iterator
from contextlib import aclosing
from functools import partial
from typing import NamedTuple

from metadata.input.dates import iso
from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.history import NumberedPoint
from partitions.clients.copy.backup.layout import BackupSegment
from partitions.clients.copy.backup.packed import batched
from partitions.clients.copy.backup.plan import RestorePlan
from partitions.clients.copy.backup.repository import Repository, cover
from partitions.clients.copy.backup.source import read_segment
from partitions.clients.copy.cluster import registry_topic, schemas
from partitions.clients.copy.cluster.schemas import RegistryHistory
from partitions.clients.copy.findings import CopyFinding, FindingKind, difference, notice
from partitions.clients.copy.model import (
    BackupDamaged,
    CopyChunk,
    CopyFaultCause,
    OffsetSpan,
    SourcePartition,
    SourceTopic,
)
from partitions.protocol.records import iter_records, split_batches


class SchemaReplay(NamedTuple):
    """The result of replaying the registries of some recovery points."""

    history: RegistryHistory
    findings: tuple[CopyFinding, ...]


class _Part(NamedTuple):
    """The records that one recovery point adds to a replay."""

    topic: SourceTopic
    folder: str
    span: OffsetSpan
    taken_ms: int


class SavedSchemas:
    """The schemas that a backup has for the topics of a plan."""

    def __init__(self, repository: Repository, plan: RestorePlan) -> None:
        self._repository = repository
        self._plan = plan
        self._registries: dict[int, SourceTopic | None] = {}
        self._replays: dict[tuple[int, ...], SchemaReplay] = {}

    async def registry_of(self, point: NumberedPoint) -> SourceTopic | None:
        """Return the schema registry's topic in a recovery point, or None. Format version 1 does
        not name it, so there it is recognized by its records."""
        if point.index not in self._registries:
            found = next(
                (t for t in point.description.topics if t.name == point.description.registry), None
            )
            if point.version == 1:
                for topic, partition, copy, span in point.partitions():
                    if not found and len(topic.partitions) == 1 and topic.is_compacted:
                        folder = layout.folder_of(partition, copy.generation)
                        found = topic if await self._holds_schemas(folder, span) else None
            self._registries[point.index] = found
        return self._registries[point.index]

    async def _holds_schemas(self, folder: str, span: OffsetSpan) -> bool:
        for segment in cover(await self._repository.segments(folder), span.start, span.end):
            read = await read_segment(self._repository, segment, span.start, span.end)
            if not isinstance(read, CopyFaultCause) and read.batches:
                return registry_topic.holds_schemas(read.batches)
        return False

    async def replay(self, topic_id: str, *, whole: bool = False) -> SchemaReplay | None:
        """Rebuild the state that the registry had at the time to which a topic is restored.

        For the registry's own topic, that is only done if it is wanted `whole`.
        """
        source, last = self._plan.sources[topic_id], self._plan.records.until[topic_id]
        registry = await self.registry_of(last)
        if not whole and registry and registry.id == topic_id:
            return None
        points = source.schemas_from(last)
        if (key := tuple(point.index for point in points)) not in self._replays:
            self._replays[key] = await self._replay(await self._parts(points))
        history, findings = self._replays[key]
        return SchemaReplay(history, (*findings, *_lost(history, source.topic.name, whole=whole)))

    async def _parts(self, points: list[NumberedPoint]) -> list[_Part]:
        """Return the registry's records in the first point, and then what each later one adds.

        A later point alone is not enough, because it may have a new copy of the compacted topic.
        """
        parts: list[_Part] = []
        for point in points:
            topic = await self.registry_of(point)
            if topic and (copy := point.copies[topic.id][0]) and (span := topic.partitions[0]):
                folder = layout.folder_of(SourcePartition(topic.id, 0), copy.generation)
                start = parts[-1].span.end if parts and parts[-1].folder == folder else 0
                added = OffsetSpan(max(span.start, start), max(span.end, start))
                parts.append(_Part(topic, folder, added, point.description.taken_ms))
        return parts

    async def _replay(self, parts: list[_Part]) -> SchemaReplay:
        history, findings, previous = RegistryHistory(), [], None
        for part in parts:
            name, span, skipped = part.topic.name, part.span, history.state.skipped
            segments = cover(await self._repository.segments(part.folder), span.start, span.end)
            async with aclosing(self._read(name, segments, span)) as reads:
                async for read in reads:
                    if isinstance(read, CopyFaultCause):
                        findings.append(difference(FindingKind.DAMAGE, name, damage=read.text))
                    else:
                        _apply(history, read.batches, part, previous, self._plan.choice.time_ms)
            if previous and previous.folder != part.folder and history.state.skipped > skipped:
                count = history.state.skipped
                findings.append(difference(FindingKind.SCHEMAS_UNUSABLE, name, count=count))
            previous = part
        return SchemaReplay(history, tuple(findings))

    async def used_by(self, topic: SourceTopic, history: RegistryHistory) -> set[int | bytes]:
        """Return the ids of the schemas that a topic's records refer to."""
        known = history.known()
        used: set[int | bytes] = set()
        for partition, _ in topic.spans():
            span, segments, _ = self._plan.ranges[partition]
            async with aclosing(self._read(topic.name, segments, span)) as reads:
                async for read in reads:
                    if isinstance(read, CopyChunk):  # The copier reports damage.
                        used |= schemas.named_by(read.batches) & known
        return used

    async def _read(
        self, name: str, segments: Iterable[BackupSegment], span: OffsetSpan
    ) -> AsyncGenerator[CopyChunk | CopyFaultCause]:
        at = span.start
        for some in batched(segments, 4):
            starts = [at, *[each.end for each in some]]
            at = starts.pop()
            for read in await self._repository.each(
                partial(read_segment, self._repository, segment, start, span.end)
                for segment, start in zip(some, starts, strict=True)
            ):
                if isinstance(read, CopyFaultCause) and not self._plan.choice.skips_damage:
                    raise BackupDamaged(f"{name}: {read.text}")
                yield read


def _apply(
    history: RegistryHistory, batches: bytes, part: _Part, before: _Part | None, time_ms: int | None
) -> None:
    """Apply the records that the part `before` did not have. Schemas registered after the time are
    included, in case clocks differ, but later deletions are not applied."""
    for _, batch in split_batches(batches):
        for record in iter_records(batch, errors="replace"):
            if before and before.topic.id == part.topic.id and record.offset < before.span.end:
                # A source that has lost records uses their offsets again.
                if record.timestamp <= before.taken_ms:
                    continue
            is_later = time_ms is not None and min(part.taken_ms, record.timestamp) > time_ms
            history.apply(record, only_adds=is_later)


def _lost(history: RegistryHistory, topic: str, *, whole: bool) -> Iterator[CopyFinding]:
    if whole and (count := history.state.skipped):
        yield difference(FindingKind.SCHEMAS_UNUSABLE, topic, count=count)
    for subject, number in history.missed:
        if whole or subject in (f"{topic}-key", f"{topic}-value"):
            yield difference(FindingKind.SCHEMA_LOST, subject, version=number)


def added_later(plan: RestorePlan, topic_id: str, added: schemas.Additions) -> list[CopyFinding]:
    """Name the schemas `added` for a topic that may be newer than the restored time."""
    first_ms = plan.sources[topic_id].offsets_from.description.taken_ms
    last_ms = plan.records.until[topic_id].description.taken_ms
    kind, times = FindingKind.SCHEMA_ADDED, {"earlier": iso(first_ms), "later": iso(last_ms)}
    if plan.choice.time_ms is not None and plan.choice.time_ms < first_ms:
        kind, times = FindingKind.SCHEMA_TOO_NEW, {}
    return [notice(kind, each.subject, version=each.number, **times) for each in added.added_later]
