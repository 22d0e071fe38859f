"""Reads the schema registry's topic from a backup, as it was at the time of a restore."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from functools import partial

from metadata.input.dates import iso
from partitions.copy.backup import layout
from partitions.copy.backup.layout import BackupSegment, RecoveryPoint
from partitions.copy.backup.packed import batched
from partitions.copy.backup.plan import RestorePlan, RestoreSelection
from partitions.copy.backup.repository import Repository, cover
from partitions.copy.backup.source import read_segment
from partitions.copy.cluster import registry_topic, schemas
from partitions.copy.cluster.schemas import RegistryHistory
from partitions.copy.findings import FindingKind, difference, notice
from partitions.copy.model import (
    BackupDamaged,
    CopyFaultCause,
    OffsetSpan,
    SourcePartition,
    SourceTopic,
)
from partitions.records import iter_records, split_batches


class SavedSchemas:
    """The schemas that a backup has for the topics of a plan, to which it adds its findings."""

    def __init__(self, repository: Repository, plan: RestorePlan, choice: RestoreSelection) -> None:
        self._repository = repository
        self._plan = plan
        self._choice = choice
        self._registries: dict[int, SourceTopic | None] = {}
        self._histories: dict[tuple[int, ...], RegistryHistory] = {}

    async def registry_of(self, point: RecoveryPoint) -> SourceTopic | None:
        """Return the schema registry's topic in a recovery point, or None. Format version 1 does
        not name it, so there it is recognized by its records."""
        if id(point) not in self._registries:
            found = next(
                (t for t in point.description.topics if t.name == point.description.registry), None
            )
            if point.version == 1:
                for topic, partition, copy, span in point.partitions():
                    if not found and len(topic.partitions) == 1 and topic.is_compacted:
                        folder = layout.folder_of(partition, copy.generation)
                        found = topic if await self._holds_schemas(folder, span) else None
            self._registries[id(point)] = found
        return self._registries[id(point)]

    async def _holds_schemas(self, folder: str, span: OffsetSpan) -> bool:
        for segment in cover(await self._repository.segments(folder), span.start, span.end):
            read = await read_segment(self._repository, segment, span.start, span.end)
            if not isinstance(read, CopyFaultCause) and read.batches:
                return registry_topic.holds_schemas(read.batches)
        return False

    async def history(self, topic_id: str, *, whole: bool = False) -> RegistryHistory | None:
        """Rebuild the state that the registry had at the time to which a topic is restored.

        For the registry's own topic, that is only done if it is wanted `whole`.
        """
        plan, origin = self._plan, self._plan.origins[topic_id]
        registry = await self.registry_of(origin.latest)
        if not whole and registry and registry.id == topic_id:
            return None
        first, last = origin.before or plan.point, origin.latest
        times = range(first.description.taken_ms + 1, last.description.taken_ms)
        middle = [p for p in (plan.point, plan.after) if p and p.description.taken_ms in times]
        points = [first] if first is last else [first, *middle, last]
        if (key := tuple(map(id, points))) not in self._histories:
            self._histories[key] = await self._replay(points)
        history = self._histories[key]
        if whole and (count := history.state.skipped):
            plan.findings.append(
                difference(FindingKind.SCHEMAS_UNUSABLE, origin.topic.name, count=count)
            )
        for subject, number in history.missed:
            if whole or subject in (f"{origin.topic.name}-key", f"{origin.topic.name}-value"):
                plan.findings.append(difference(FindingKind.SCHEMA_LOST, subject, version=number))
        return history

    def report_added_later(self, topic_id: str, additions: schemas.Additions) -> None:
        """Name the schemas among a topic's `additions` that may be newer than the restored time."""
        plan, origin = self._plan, self._plan.origins[topic_id]
        first_ms = (origin.before or plan.point).description.taken_ms
        last_ms = origin.latest.description.taken_ms
        kind, times = FindingKind.SCHEMA_ADDED, {"earlier": iso(first_ms), "later": iso(last_ms)}
        if self._choice.time_ms is not None and self._choice.time_ms < first_ms:
            kind, times = FindingKind.SCHEMA_TOO_NEW, {}
        for each in additions.added_later:
            plan.findings.append(notice(kind, each.subject, version=each.number, **times))

    async def _replay(self, points: list[RecoveryPoint]) -> RegistryHistory:
        """Apply the registry's records of the first point, and then what each later one adds.

        A later point alone is not enough, because it may have a new copy of the compacted topic.
        Schemas registered after the time are included, in case clocks differ, but later deletions
        are not applied.
        """
        history, time_ms = RegistryHistory(), self._choice.time_ms
        last_id, last_folder, last_end, last_ms = "", "", 0, 0
        for point in points:
            topic = await self.registry_of(point)
            if not topic or not (copy := point.copies[topic.id][0]) or not topic.partitions[0]:
                continue
            folder = layout.folder_of(SourcePartition(topic.id, 0), copy.generation)
            span, taken_ms = topic.partitions[0], point.description.taken_ms
            if folder == last_folder:
                span = OffsetSpan(max(span.start, last_end), max(span.end, last_end))
            seen, skipped = last_end if topic.id == last_id else 0, history.state.skipped
            chosen = cover(await self._repository.segments(folder), span.start, span.end)
            async with aclosing(self._read(topic.name, chosen, span)) as read:
                async for batches in read:
                    for _, batch in split_batches(batches):
                        for record in iter_records(batch, errors="replace"):
                            # A source that has lost records uses their offsets again.
                            if record.offset >= seen or record.timestamp > last_ms:
                                latest_ms = min(taken_ms, record.timestamp)
                                is_later = time_ms is not None and latest_ms > time_ms
                                history.apply(record, only_adds=is_later)
            if last_folder not in ("", folder) and history.state.skipped > skipped:
                count = history.state.skipped
                self._plan.findings.append(
                    difference(FindingKind.SCHEMAS_UNUSABLE, topic.name, count=count)
                )
            last_id, last_folder, last_end, last_ms = topic.id, folder, span.end, taken_ms
        return history

    async def used_by(self, topic: SourceTopic, history: RegistryHistory) -> set[int | bytes]:
        """Return the ids of the schemas that a topic's records refer to."""
        known = history.known()
        used: set[int | bytes] = set()
        for partition, span in topic.spans():
            assert span is not None
            segments = self._plan.segments[partition]
            async with aclosing(self._read(topic.name, segments, span)) as read:
                async for batches in read:
                    used |= schemas.named_by(batches) & known
        return used

    async def _read(
        self, name: str, segments: Iterable[BackupSegment], span: OffsetSpan
    ) -> AsyncGenerator[bytes, None]:
        at = span.start
        for some in batched(segments, 4):
            starts = [at, *[each.end for each in some]]
            at = starts.pop()
            for read in await self._repository.each(
                partial(read_segment, self._repository, segment, start, span.end)
                for segment, start in zip(some, starts, strict=True)
            ):
                if isinstance(read, CopyFaultCause):
                    self._damaged(name, read)
                else:
                    yield read.batches

    def _damaged(self, name: str, cause: CopyFaultCause) -> None:
        if not self._choice.skips_damage:
            raise BackupDamaged(f"{name}: {cause.text}")
        # The copier names the damage in the topics that it copies.
        if all(topic.name != name for topic in self._plan.description.topics):
            self._plan.findings.append(difference(FindingKind.DAMAGE, name, damage=cause.text))
