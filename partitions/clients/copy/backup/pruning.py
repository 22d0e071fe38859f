"""Removes old recovery points, and the objects that no remaining point needs.

Writers keep running during a prune, and there are no locks. A writer may be about to publish a
point that needs a segment which looks unused. So a prune takes these steps, in this order:

1. *Look.* Choose the oldest point to keep, read what the kept points and the writers' drafts need,
   and list the *spare* objects, which none of them needs.
2. *Condemn.* Publish `Decisions`, which declare the old points and ranges of segments removable. A
   writer that reads them no longer builds on those.
3. *Look again.* Read the drafts and points that have appeared since step 1.
4. *Delete* the old points, and then the objects that are condemned and still spare.

A writer stores its draft, and then reads the decisions (`BackupCycles.publish`). If it reads them
after step 2, it abandons a point that needs anything condemned. If it reads them before, its draft
already exists, so step 3 finds it and step 4 spares what it needs.

A crash after any step only leaves garbage, which the next prune removes. Clocks only choose what is
condemned, and safety does not depend on them.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain, islice, takewhile
from typing import Final, NamedTuple

from metadata.input.dates import iso
from partitions.clients.copy.backup import history, layout
from partitions.clients.copy.backup.cycles import Outdated
from partitions.clients.copy.backup.decisions import DecisionLog, Decisions
from partitions.clients.copy.backup.holdings import (
    MISSES_MAX,
    Holdings,
    extend_from_earlier,
    holdings_in,
)
from partitions.clients.copy.backup.last_copies import last_copies
from partitions.clients.copy.backup.layout import RecoveryPoint
from partitions.clients.copy.backup.packed import PackedList, batched
from partitions.clients.copy.backup.repository import ObjectAccessDenied, Repository
from partitions.clients.copy.findings import (
    CopyFinding,
    CopyOutcome,
    FindingKind,
    cure_text,
    finding,
    sentences,
    some_of,
)
from partitions.clients.copy.model import (
    BackupDamaged,
    CopyFaultKind,
    CopyUnavailable,
    SourcePartition,
)
from partitions.clients.copy.phases import Phase
from partitions.clients.copy.retention import KEEP_OPTIONS
from partitions.object_stores.seam import PAGE_OBJECTS_MAX, ObjectInfo
from raftlog.thresholds import threshold

ATTEMPTS: Final = 5
ABANDONED_MS = threshold(3_600_000, tiny=(0,))
"""Pruning a backup uses this age, in milliseconds, to tell the leftovers of an interrupted backup
run from a run that is still in progress.

A partition's copy that no recovery point uses counts as abandoned, and may be deleted, if its last
write was more than this long before the oldest recovery point that is kept. Copies that one run
began together (they share a generation number) are judged by the latest write to any of them. A
backup process that had only paused copies the partition again.
"""


class Pruned(NamedTuple):
    """Counts what `prune` has removed, or would remove in a dry run."""

    points: int
    kept_points: int
    objects: int
    bytes: int
    topics: list[str]
    """The names of deleted topics that can no longer be restored, because only the recovery points
    that this prune removes contained them."""
    notices: list[str]
    refused_objects: int = 0
    """The number of objects that the object store refused to delete. The other counts exclude
    them."""
    refusal: str = ""
    noncurrent_bytes: int = 0
    """The removed bytes that a bucket with versioning still keeps. `bytes` excludes them."""

    def findings(self) -> list[CopyFinding]:
        """Return the notices, and what the object store has refused."""
        findings = sentences(CopyOutcome.WHOLE, self.notices)
        if count := self.refused_objects:
            kind = FindingKind.OBJECTS_KEPT
            findings.append(
                finding(CopyOutcome.NOT_PRUNED, kind, count=count, refusal=self.refusal)
            )
        return findings


async def prune(
    repository: Repository,
    *,
    before_ms: int | None,
    keep: int = 1,
    drops_left_out: bool = False,
    dry_run: bool = False,
    phase: Phase | None = None,
) -> Pruned:
    """Remove the recovery points and objects that are no longer wanted. Raises CopyError.

    The newest `keep` points stay, and so do those that a restore to any time from `before_ms` on
    needs. Without `drops_left_out`, so does the last copy of whatever later points leave out.
    """
    phase = phase or Phase()
    for _ in range(ATTEMPTS - 1):
        with suppress(Outdated):
            return await _Prune(repository, drops_left_out, dry_run, phase).run(before_ms, keep)
    return await _Prune(repository, drops_left_out, dry_run, phase).run(before_ms, keep)


class _Needs:
    """Collects which stored segments and files are needed by a set of recovery points, including
    points that are about to be published, so that a prune does not delete them."""

    def __init__(self, oldest_key: str = "") -> None:
        self.starts: dict[tuple[SourcePartition, int], int] = {}
        """Maps (partition, generation) to the lowest offset that any of the collected recovery
        points needs. A generation is the number of one of the backup's copies of that partition."""
        self.names: dict[str, str] = {}
        self.first_compacted: dict[str, str] = {}
        self.first_uncompacted: dict[str, str] = {}
        """By topic id, the keys of the first points with and without compaction."""
        self.damage: dict[str, BackupDamaged] = {}
        self._files_from = layout.first_file_key(oldest_key) if oldest_key else ""
        self._earlier_files: set[str] = set()

    def add(self, key: str, point: RecoveryPoint | BackupDamaged) -> None:
        if isinstance(point, BackupDamaged):
            self.damage[key] = point
            return
        self._earlier_files |= {f.key for f in point.files.values() if f.key < self._files_from}
        self.names |= {topic.id: topic.name for topic in point.description.topics}
        is_published = layout.is_point(key)
        for topic in point.description.topics:
            if is_published and topic.name != point.description.registry:
                is_compacted = topic.is_compacted
                first = self.first_compacted if is_compacted else self.first_uncompacted
                first[topic.id] = min(key, first.get(topic.id, key))
        for _, topic_partition, copy, span in point.partitions():
            own = topic_partition, copy.generation
            self.starts[own] = min(span.start, self.starts.get(own, span.start))

    def can_spare(self, key: str) -> bool:
        """Return whether the object with this key is a segment or file that none of the recovery
        points added so far needs, and so is a candidate for deletion."""
        if (owner := layout.owner_of(key)) is not None:
            topic_partition, generation, end = owner
            # A segment is spare if it ends at or before the lowest needed offset, or if no point
            # uses its generation at all.
            return end <= self.starts.get((topic_partition, generation), end)
        return layout.is_file(key) and key < self._files_from and key not in self._earlier_files


class _Prune:
    """One attempt to prune a backup. It raises Outdated if a concurrent prune removes more recovery
    points."""

    def __init__(
        self, repository: Repository, drops_left_out: bool, dry_run: bool, phase: Phase
    ) -> None:
        self._drops_left_out = drops_left_out
        self._repository = repository
        self._phase = phase
        self._dry_run = dry_run
        self._log = DecisionLog(repository)
        self._notices: list[str] = []
        self._refused: set[str] = set()
        self._refusal = ""

    async def run(self, before_ms: int | None, keep: int) -> Pruned:
        repository = self._repository
        # Step 1 (see the module's docstring): find out what is needed, and what is spare.
        self._phase.begin("choosing the recovery points to keep")
        decided = published = await self._log.read()
        markers, points = await repository.markers(), await repository.points()
        oldest = await self._oldest_kept(points, decided, before_ms, keep)
        old = repository.packed(str, takewhile(oldest.key.__gt__, _keys(points)))
        kept, removed = _Needs(oldest.key), _Needs()
        await self._read_drafts(kept, oldest.key, _without_points(markers, points))
        self._phase.begin(history.READING, len(points))
        await self._read_points(kept, oldest.key, _keys(points))
        await history.each_point(repository, old, removed.add, self._phase)
        self._notices += _compaction_notices(kept, removed)
        spare = await self._list_spare(kept)
        news = _condemned(spare, kept, removed, oldest)
        decided = decided.merged(news)
        has_work = old or self._log.damage or any(_doomed(spare, decided, kept))
        if has_work and not self._dry_run:
            # Deleting a key that never exists tests the permission to delete. Without it, the prune
            # fails here, before any point counts as pruned.
            await repository.delete([layout.announcement_key(0)])
            await repository.mark_version()
            # Steps 2 and 3. Only a look that follows the publication is sure to see every writer
            # that has missed the decisions.
            published = await self._log.publish(news)
            await self._look_again(kept, oldest.key, points)
            # Step 4. Points go before their segments, so that a crash leaves no point whose records
            # are missing.
            self._phase.begin("deleting recovery points", len(old))
            await self._delete(old)
            self._phase.begin("deleting objects")
            await self._delete(_keys(_doomed(spare, decided, kept)))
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

    async def _list_spare(self, kept: _Needs) -> PackedList[ObjectInfo]:
        spare = self._repository.packed(ObjectInfo)

        def visit(page: Sequence[ObjectInfo]) -> None:
            spare.extend([each for each in page if kept.can_spare(each.key)])
            self._phase.advance(len(page))

        self._phase.begin("listing objects")
        for folder in (layout.FILES, layout.RECORDS):
            await self._repository.each_page(folder, visit)
        return spare

    async def _delete(self, keys: Iterable[str]) -> None:
        for some in batched(keys, PAGE_OBJECTS_MAX):
            await self._repository.delete(some, self._on_denied)
            self._phase.advance(len(some))

    def _on_denied(self, key: str, error: ObjectAccessDenied) -> None:
        """Record that the object store has denied the deletion of `key`. The object stays marked as
        removable, so the next prune of the backup tries again."""
        self._refused.add(key)
        self._refusal = str(error)

    async def _oldest_kept(
        self, points: PackedList[ObjectInfo], decided: Decisions, before_ms: int | None, keep: int
    ) -> ObjectInfo:
        """Return the oldest recovery point that this prune must keep. Points that an earlier prune
        has already declared removable are never chosen, even if they still exist."""
        first = sum(key < decided.oldest_point for key in _keys(points))
        if first == len(points):
            raise await self._repository.why_empty()
        index = len(points) - max(1, keep)
        if before_ms is not None:
            error_ms = await self._clock_error_ms(layout.time_of(points[-1].key))
            start_ms, now_ms = before_ms - error_ms, self._repository.network.wall_ms() - error_ms

            def is_old(point: ObjectInfo) -> bool:
                time_ms = layout.time_of(point.key)
                # A point dated in the future came from a wrong clock, so the object store's
                # modification time gives its age.
                return (point.modified_ms if time_ms > now_ms else time_ms) <= start_ms

            early = takewhile(is_old, islice(points, first, None))
            index = min(index, first + history.index_at(_keys(early), start_ms))
        index = max(first, index)
        if not self._drops_left_out:
            index = await self._with_last_points(points, first, index)
            index = await self._with_last_copies(points, first, index)
        index = await self._with_complete_points(points, first, index)
        keys = self._repository.packed(str, islice(_keys(points), first, None))
        return points[first + await self._with_suppliers(keys, index - first)]

    async def _with_suppliers(self, keys: PackedList[str], index: int) -> int:
        """Return `index`, or a lower one if a restore of a kept point reads an earlier point."""
        backup = history.RecoveryPoints(self._repository, keys)
        lowest, checked = index, len(keys)
        while 0 < lowest < checked:
            # Later points need no more from before it than a partition's oldest kept point does.
            held: Holdings = {}
            for at in range(lowest, len(keys))[:MISSES_MAX]:
                if point := await backup.read(at):
                    held = holdings_in(point, at) | held
                    if not point.description.left_out:
                        break
            await extend_from_earlier(backup, lowest, held)
            checked, lowest = lowest, min([lowest, *[own.supplier for own in held.values()]])
        if lowest < index:
            self._notices.append(
                f"the recovery points since {iso(layout.time_of(keys[lowest]))} stay, because "
                "later ones are partial"
            )
        return lowest

    async def _with_complete_points(
        self, points: PackedList[ObjectInfo], first: int, index: int
    ) -> int:
        """Return `index`, or a lower one if a topic that is only partly copied in the newest
        recovery point would otherwise lose its last complete one."""
        wanted: set[str] | None = None
        for at in range(len(points) - 1, first - 1, -1):
            point = await history.point_or_damage(self._repository, points[at].key)
            if not isinstance(point, RecoveryPoint):
                continue
            behind = {f.topic for f in point.faults if f.kind is CopyFaultKind.UNAVAILABLE}
            names = {topic.name for topic in point.description.topics}
            wanted = behind if wanted is None else wanted & names
            if at < index and (complete := wanted - behind):
                index = at
                self._notices.append(
                    f"the recovery points since {iso(point.description.taken_ms)} stay, because "
                    f"later ones have only a part of {some_of(sorted(complete))}"
                )
            if not (wanted := wanted & behind):
                break
        return index

    async def _with_last_points(
        self, points: PackedList[ObjectInfo], first: int, index: int
    ) -> int:
        """Return the index of the oldest recovery point to keep: `index`, or lower if a topic would
        otherwise lose its last point.

        That only protects topics which still exist, and which later backups omit because no
        `--topic` pattern matches them.
        """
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

    async def _with_last_copies(
        self, points: PackedList[ObjectInfo], first: int, index: int
    ) -> int:
        """Return `index`, or a lower one if the users, the ACLs or the key-value store would
        otherwise lose their last copy, although the cluster may still have them."""
        if index == first:
            return index
        # The old points are usually few, and have nothing that the newest one leaves out.
        old = (points[at].key for at in range(index - 1, first - 1, -1))
        if not await last_copies(self._repository, chain([points[-1].key], old)):
            return index
        newest_first = (points[at].key for at in range(len(points) - 1, first - 1, -1))
        found = await last_copies(self._repository, newest_first)
        if not (lost := {name: key for name, key in found.items() if key < points[index].key}):
            return index
        key = min(lost.values())
        self._notices.append(
            f"the recovery points since {iso(layout.time_of(key))} stay, because later ones lack "
            f"{some_of(lost)}: back those up again, or give them up with --drop-left-out"
        )
        return sum(each < key for each in _keys(points))

    async def _clock_error_ms(self, newest_ms: int) -> int:
        """Return how far the local clock is ahead of both `newest_ms`, the time of the latest
        backup, and the object store's clock. Return 0 if the difference is plausible.

        A clock that runs ahead would make all recovery points look old.
        """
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
        """Add to `kept` the objects needed by recovery points that have appeared since the prune's
        first listing, `seen`.

        A backup process first stores a draft (a duplicate) of its point, and removes the draft only
        after it has written the point. Listing the drafts first therefore finds at least one of the
        two.
        """
        await self._read_drafts(
            kept, oldest_key, _without_points(await self._repository.markers(), seen)
        )
        now = await self._repository.points()
        self._phase.begin("reading new recovery points")
        await self._read_points(kept, oldest_key, _difference(_keys(now), _keys(seen)))

    async def _read_drafts(self, kept: _Needs, oldest_key: str, point_keys: Iterable[str]) -> None:
        for key in point_keys:
            if key >= oldest_key:
                await self._read_draft(kept, layout.draft_key(key))

    async def _read_draft(self, kept: _Needs, draft: str) -> None:
        """Read a draft (the duplicate that is stored ahead of a recovery point), and add the
        objects that it needs to `kept`. A draft that has been removed since the listing adds
        nothing.

        A retried request can write a removed draft again. So a draft that exists after a failed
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
        wanted = filter(oldest_key.__le__, keys)
        await history.each_point(self._repository, wanted, kept.add, self._phase)
        # A concurrent prune that keeps fewer points may have deleted some of these. That is not
        # damage, so it is checked first.
        if (await self._log.read()).oldest_point > oldest_key:
            raise Outdated("another `quorate backup prune` keeps removing recovery points")
        for error in kept.damage.values():
            raise BackupDamaged(
                f"{error}; what it needs is not known, so nothing is removed: delete that object, "
                "or keep only later recovery points"
            )


def _compaction_notices(kept: _Needs, removed: _Needs) -> Iterator[str]:
    """Yield a notice for each topic whose switch to compaction only the removed points show.

    Afterwards, a restore cannot tell such a topic from one that was always compacted.
    """
    for topic_id, key in kept.first_compacted.items():
        begins_compacted = key <= kept.first_uncompacted.get(topic_id, key)
        if begins_compacted and topic_id in removed.first_uncompacted:
            name = kept.names[topic_id]
            yield (
                f"topic {name} became compacted, which a restore cannot see after this prune; if "
                f"that was a mistake, restore it with `--topic {name} {cure_text(KEEP_OPTIONS)}`"
            )


def _condemned(
    spare: Iterable[ObjectInfo], kept: _Needs, removed: _Needs, oldest: ObjectInfo
) -> Decisions:
    """Decide which segments a prune *condemns* (declares removable for good), and return that as
    `Decisions` to store in the backup.

    `spare` lists the objects that no kept recovery point needs. That alone is not enough: a running
    backup may have stored segments that no point refers to yet. So the segment's *generation*
    decides, which is the number of the partition's copy that it belongs to. The first case that
    fits applies:

        case        the segment's generation                    what is condemned
        superseded  is at most the lowest that a kept point     all before that generation's
                    has of the partition                        lowest needed offset
        in use      is a later one that a kept point has        nothing
        dropped     is at most the last that a removed point    all up to and including that
                    has, and no kept point has the partition    last generation
        abandoned   is any other, and was last written          the whole generation
                    ABANDONED_MS before the oldest kept point
        in flight   is any other, and was written later         nothing

    For example, the kept points need generation 5 of a partition from offset 300 on. Generations up
    to 4 are condemned, and so are the offsets below 300 of generation 5. Generation 9, which no
    point has, may be a running `--full` copy: it stays until it counts as abandoned.
    """
    # The order is descending, so each partition ends up with its lowest kept generation.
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
            # Superseded.
            starts[layout.name_of(topic_partition)] = lowest[topic_partition]
        elif (topic_partition, generation) not in kept.starts:
            # Dropped, abandoned or in flight. A cycle gives one generation to all partitions that
            # it copies anew, so a write to any of them shows that the writer is alive.
            unknown[topic_partition, generation] = None
            written_ms[generation] = max(each.modified_ms, written_ms.get(generation, 0))
    # The order is ascending, so each partition ends up with its highest removed generation.
    last = dict(sorted(removed.starts))
    generations: dict[str, list[int]] = {}
    for topic_partition, generation in unknown:
        if topic_partition not in lowest and generation <= last.get(topic_partition, -1):
            # Dropped.
            starts[layout.name_of(topic_partition)] = last[topic_partition] + 1, 0
        elif written_ms[generation] < oldest.modified_ms - ABANDONED_MS:
            # Abandoned.
            generations.setdefault(layout.name_of(topic_partition), []).append(generation)
    return Decisions(oldest_point=oldest.key, starts=starts, generations=generations)


def _doomed(spare: Iterable[ObjectInfo], decided: Decisions, kept: _Needs) -> Iterator[ObjectInfo]:
    """Yield the objects to delete: those among `spare` that the stored decisions declare removable,
    and that the kept recovery points still do not need.

    The decisions do not list files (SCRAM users and key-value store snapshots). These become
    removable together with the points that use them.
    """
    for each in spare:
        owner = layout.owner_of(each.key)
        is_condemned = owner is None or decided.condemns(
            owner.topic_partition, owner.generation, owner.end - 1
        )
        if is_condemned and kept.can_spare(each.key):
            yield each


def _without_points(markers: Iterable[str], points: Iterable[ObjectInfo]) -> Iterator[str]:
    """Yield the keys of the recovery points that are announced but not written: their draft
    (advance duplicate) is among the keys `markers`, but they are not among `points`."""
    return _difference(filter(None, map(layout.point_of_draft, markers)), _keys(points))


def _finished(
    markers: PackedList[str], points: PackedList[ObjectInfo], oldest_key: str
) -> Iterator[str]:
    """Yield the keys of the markers that a prune can delete. Markers are a backup cycle's temporary
    objects: its announcement, and the draft of its recovery point.

    A marker stays if its cycle is later than the newest recovery point, or if it is the draft of a
    point that may still be published.
    """
    pending = {key for key in _without_points(markers, points) if key >= oldest_key}
    newest = layout.number_of(points[-1].key)
    for marker in markers:
        if layout.number_of(marker) <= newest and layout.point_of_draft(marker) not in pending:
            yield marker


def _keys(objects: Iterable[ObjectInfo]) -> Iterator[str]:
    return (each.key for each in objects)


def _difference(keys: Iterable[str], others: Iterator[str]) -> Iterator[str]:
    """Yield the `keys` that are not among `others`. Both must be sorted."""
    other: str | None = ""
    for key in keys:
        while other is not None and other < key:
            other = next(others, None)
        if key != other:
            yield key
