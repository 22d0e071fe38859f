"""Removes old recovery points, and the objects that no other one needs.

A prune looks at the backup, publishes what it condemns, looks again, and removes what is condemned
and still not needed. Clocks only choose what is condemned. They have no part in its safety.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice, takewhile
from typing import Final, NamedTuple

from metadata.input.dates import iso
from partitions.copy.backup import history, layout
from partitions.copy.backup.accidents import some_of
from partitions.copy.backup.cycles import Outdated
from partitions.copy.backup.decisions import DecisionLog, Decisions
from partitions.copy.backup.layout import RecoveryPoint
from partitions.copy.backup.packed import PackedList
from partitions.copy.backup.repository import ObjectAccessDenied, Repository
from partitions.copy.model import BackupDamaged, CopyUnavailable, SourcePartition
from partitions.object_stores.seam import ObjectInfo
from raftlog.thresholds import threshold

ATTEMPTS: Final = 5
ABANDONED_MS = threshold(3_600_000, tiny=(0,))
"""A copy that no recovery point has is condemned if nothing of its generation was written for this
long before the oldest point that stays. A writer that has only paused then copies it anew."""


class Pruned(NamedTuple):
    """Counts what `prune` has removed, or would remove in a dry run."""

    points: int
    kept_points: int
    objects: int
    bytes: int
    topics: list[str]
    """Deleted topics, which cannot be restored any more."""
    notices: list[str]
    refused_objects: int = 0
    """The object store has refused to remove these, so they are not counted above."""
    refusal: str = ""


async def prune(
    repository: Repository, *, before_ms: int | None, keep: int = 1, dry_run: bool = False
) -> Pruned:
    """Keep the newest `keep` recovery points, and those that a restore to any time from
    `before_ms` on needs. Raises CopyError."""
    for _ in range(ATTEMPTS - 1):
        with suppress(Outdated):
            return await _Prune(repository, dry_run).run(before_ms, keep)
    return await _Prune(repository, dry_run).run(before_ms, keep)


class _Needs:
    """Collects what recovery points and drafts refer to."""

    def __init__(self, oldest_key: str = "") -> None:
        self.starts: dict[tuple[SourcePartition, int], int] = {}
        """The lowest offset of each partition and generation."""
        self.names: dict[str, str] = {}
        self.damage: dict[str, BackupDamaged] = {}
        self._files_from = layout.first_file_key(oldest_key) if oldest_key else ""
        self._earlier_files: set[str] = set()

    def add(self, key: str, point: RecoveryPoint | BackupDamaged) -> None:
        if isinstance(point, BackupDamaged):
            self.damage[key] = point
            return
        self._earlier_files |= {f.key for f in point.files.values() if f.key < self._files_from}
        self.names |= {topic.id: topic.name for topic in point.description.topics}
        for _, topic_partition, copy, span in point.partitions():
            own = topic_partition, copy.generation
            self.starts[own] = min(span.start, self.starts.get(own, span.start))

    def can_spare(self, key: str) -> bool:
        """Is this a segment or a file that none of the points needs?"""
        if (owner := layout.owner_of(key)) is not None:
            topic_partition, generation, end = owner
            return end <= self.starts.get((topic_partition, generation), end)
        return layout.is_file(key) and key < self._files_from and key not in self._earlier_files


class _Prune:
    """One attempt, which raises Outdated if another prune goes further meanwhile."""

    def __init__(self, repository: Repository, dry_run: bool) -> None:
        self._repository = repository
        self._dry_run = dry_run
        self._log = DecisionLog(repository)
        self._notices: list[str] = []
        self._refused: set[str] = set()
        self._refusal = ""

    async def run(self, before_ms: int | None, keep: int) -> Pruned:
        repository = self._repository
        decided = published = await self._log.read()
        markers, points = await repository.markers(), await repository.points()
        oldest = await self._oldest_kept(points, decided, before_ms, keep)
        old = repository.packed(str, takewhile(oldest.key.__gt__, _keys(points)))
        kept, removed = _Needs(oldest.key), _Needs()
        await self._read_drafts(kept, oldest.key, _without_points(markers, points))
        await self._read_points(kept, oldest.key, _keys(points))
        await history.each_point(repository, old, removed.add)
        spare = repository.packed(ObjectInfo)
        for folder in (layout.FILES, layout.RECORDS):
            await repository.each_page(
                folder, lambda page: spare.extend([e for e in page if kept.can_spare(e.key)])
            )
        news = _condemned(spare, kept, removed, oldest)
        decided = decided.merged(news)
        has_work = old or self._log.damage or any(_doomed(spare, decided, kept))
        if has_work and not self._dry_run:
            # Without the permission to delete, this fails before any point counts as pruned.
            await repository.delete([layout.announcement_key(0)])
            await repository.mark_version()
            published = await self._log.publish(news)
            await self._look_again(kept, oldest.key, points)
            await repository.delete(old, self._on_denied)
            await repository.delete(_keys(_doomed(spare, decided, kept)), self._on_denied)
        if not self._dry_run:
            with suppress(CopyUnavailable):  # Markers do no harm if they stay.
                finished = _finished(markers, points, published.oldest_point)
                await repository.delete(finished, lambda key, error: None)
        count = size = 0
        for each in _doomed(spare, decided, kept):
            if each.key not in self._refused:
                count, size = count + 1, size + each.size
        topics = sorted([name for id, name in removed.names.items() if id not in kept.names])
        gone, left = sum(key not in self._refused for key in old), len(points) - len(old)
        refusals = len(self._refused), self._refusal
        return Pruned(gone, left, count, size, topics, self._notices, *refusals)

    def _on_denied(self, key: str, error: ObjectAccessDenied) -> None:
        """It is condemned, so the next prune tries it again."""
        self._refused.add(key)
        self._refusal = str(error)

    async def _oldest_kept(
        self, points: PackedList[ObjectInfo], decided: Decisions, before_ms: int | None, keep: int
    ) -> ObjectInfo:
        first = sum(key < decided.oldest_point for key in _keys(points))
        if first == len(points):
            raise await self._repository.why_empty()
        index = len(points) - max(1, keep)
        if before_ms is not None:
            error_ms = await self._clock_error_ms(layout.time_of(points[-1].key))
            start_ms, now_ms = before_ms - error_ms, self._repository.network.wall_ms() - error_ms

            def is_old(point: ObjectInfo) -> bool:
                time_ms = layout.time_of(point.key)
                return (point.modified_ms if time_ms > now_ms else time_ms) <= start_ms

            early = takewhile(is_old, islice(points, first, None))
            index = min(index, first + history.index_at(_keys(early), start_ms))
        return points[await self._with_last_points(points, first, max(first, index))]

    async def _with_last_points(
        self, points: PackedList[ObjectInfo], first: int, index: int
    ) -> int:
        """Go back to the last recovery points of the topics that only `--topic` has left out."""
        newest = await history.point_or_damage(self._repository, points[-1].key)
        last_points = {
            each.name: each.last_point
            for each in (newest.deleted if isinstance(newest, RecoveryPoint) else ())
            if each.is_kept and points[first].key <= each.last_point < points[index].key
        }
        if not last_points:
            return index
        key = min(last_points.values())
        self._notices.append(
            f"the recovery points since {iso(layout.time_of(key))} stay, because --topic has left "
            f"{some_of(last_points)} out of later ones: back up with --exclude to give them up"
        )
        return sum(each < key for each in _keys(points))

    async def _clock_error_ms(self, newest_ms: int) -> int:
        """Return how far this clock is ahead of both the last writer's and the object store's."""
        repository = self._repository
        now_ms = repository.network.wall_ms()
        if now_ms <= newest_ms + history.CLOCK_ERROR_MS or self._dry_run:
            return 0
        probe = f"{layout.announcement_key(0)}_{now_ms}"
        await repository.put(probe, b"")
        listed = (await repository.page(layout.CYCLES, probe[:-1])).objects
        await repository.discard([probe])
        error_ms = now_ms - max([newest_ms, *[each.modified_ms for each in listed]])
        if error_ms <= history.CLOCK_ERROR_MS:
            return 0
        self._notices.append(
            f"this machine's clock is {error_ms // 1000} s ahead of the object store's and of the "
            "newest recovery point, so ages are counted by these"
        )
        return error_ms

    async def _look_again(
        self, kept: _Needs, oldest_key: str, seen: PackedList[ObjectInfo]
    ) -> None:
        """The drafts come first, because one is only removed after its point is written."""
        await self._read_drafts(
            kept, oldest_key, _without_points(await self._repository.markers(), seen)
        )
        now = await self._repository.points()
        await self._read_points(kept, oldest_key, _difference(_keys(now), _keys(seen)))

    async def _read_drafts(self, kept: _Needs, oldest_key: str, point_keys: Iterable[str]) -> None:
        for key in point_keys:
            if key >= oldest_key:
                await self._read_draft(kept, layout.draft_key(key))

    async def _read_draft(self, kept: _Needs, draft: str) -> None:
        """Keep what a draft needs. One that has been removed since the listing needs nothing.

        A repeated request can write a removed draft again, so a draft that exists after a failed
        read only counts as damaged if a second read fails too.
        """
        for is_last_attempt in (False, True):
            found = await history.point_or_damage(self._repository, draft)
            if isinstance(found, BackupDamaged) and not await self._repository.exists(draft):
                return
            if isinstance(found, RecoveryPoint) or is_last_attempt:
                kept.add(draft, found)
                return

    async def _read_points(self, kept: _Needs, oldest_key: str, keys: Iterable[str]) -> None:
        await history.each_point(self._repository, filter(oldest_key.__le__, keys), kept.add)
        if (await self._log.read()).oldest_point > oldest_key:
            raise Outdated("another `quorate backup prune` keeps removing recovery points")
        for error in kept.damage.values():
            raise BackupDamaged(
                f"{error}; what it needs is not known, so nothing is removed: delete that object, "
                "or keep only later recovery points"
            )


def _condemned(
    spare: Iterable[ObjectInfo], kept: _Needs, removed: _Needs, oldest: ObjectInfo
) -> Decisions:
    lowest = {
        topic_partition: (generation, start)
        for (topic_partition, generation), start in sorted(kept.starts.items(), reverse=True)
    }
    starts, unknown, written_ms = {}, dict[tuple[SourcePartition, int], None](), dict[int, int]()
    for each in spare:
        if (owner := layout.owner_of(each.key)) is None:
            continue
        topic_partition, generation, _ = owner
        if topic_partition in lowest and generation <= lowest[topic_partition][0]:
            starts[layout.name_of(topic_partition)] = lowest[topic_partition]
        elif (topic_partition, generation) not in kept.starts:
            unknown[topic_partition, generation] = None
            written_ms[generation] = max(each.modified_ms, written_ms.get(generation, 0))
    last = dict(sorted(removed.starts))
    generations: dict[str, list[int]] = {}
    for topic_partition, generation in unknown:
        if topic_partition not in lowest and generation <= last.get(topic_partition, -1):
            starts[layout.name_of(topic_partition)] = last[topic_partition] + 1, 0
        elif written_ms[generation] < oldest.modified_ms - ABANDONED_MS:
            generations.setdefault(layout.name_of(topic_partition), []).append(generation)
    return Decisions(oldest_point=oldest.key, starts=starts, generations=generations)


def _doomed(spare: Iterable[ObjectInfo], decided: Decisions, kept: _Needs) -> Iterator[ObjectInfo]:
    for each in spare:
        owner = layout.owner_of(each.key)
        is_condemned = owner is None or decided.condemns(
            owner.topic_partition, owner.generation, owner.end - 1
        )
        if is_condemned and kept.can_spare(each.key):
            yield each


def _without_points(markers: Iterable[str], points: Iterable[ObjectInfo]) -> Iterator[str]:
    """Yield the keys of the recovery points that have a draft, and are not among these."""
    return _difference(filter(None, map(layout.point_of_draft, markers)), _keys(points))


def _finished(
    markers: PackedList[str], points: PackedList[ObjectInfo], oldest_key: str
) -> Iterator[str]:
    """Yield the markers that tell nothing beyond what the points and the decisions do."""
    pending = {key for key in _without_points(markers, points) if key >= oldest_key}
    newest = layout.number_of(points[-1].key)
    for marker in markers:
        if layout.number_of(marker) <= newest and layout.point_of_draft(marker) not in pending:
            yield marker


def _keys(objects: Iterable[ObjectInfo]) -> Iterator[str]:
    return (each.key for each in objects)


def _difference(keys: Iterable[str], others: Iterator[str]) -> Iterator[str]:
    """Yield the keys that are not among the others. Both are in order."""
    other: str | None = ""
    for key in keys:
        while other is not None and other < key:
            other = next(others, None)
        if key != other:
            yield key
