"""Gathers what a backup knows of the transactions near a restore's cut, for `whole_transactions`.

The cut is that of the recovery point `lower`, or a time between that and the point `upper`.
"""

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Final, NamedTuple

from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.commit_cuts import COMMITS
from partitions.clients.copy.backup.history import NumberedPoint, RecoveryPoints
from partitions.clients.copy.backup.holdings import Holding
from partitions.clients.copy.backup.layout import BackupSegment, PartitionCut, RecoveryPoint
from partitions.clients.copy.backup.packed import PackedList
from partitions.clients.copy.backup.planned_points import TopicSource
from partitions.clients.copy.backup.stored_parts import TRANSACTION_MS, StoredParts
from partitions.clients.copy.backup.whole_transactions import (
    Doubt,
    InDoubt,
    PlacedPart,
    Selection,
    select,
)
from partitions.clients.copy.model import (
    BackupDamaged,
    CommitMarker,
    CopiedOffset,
    LoggedCommit,
    LoggedCommits,
    OffsetSpan,
    SourcePartition,
    TransactionPart,
)

CLOCK_ERROR_MS: Final = 60_000
"""The times of one transaction's markers are taken to differ by less, unless one is delayed."""
DELAY_MS_MAX: Final = 3_600_000
"""The other markers of a transaction are looked for until this long before a delayed one."""
QUIET_MS: Final = 1000
"""A point before 0.14.0 counts as whole if no transaction was open, or had written this lately."""
NOTHING: Final = Selection({}, {})
_Found = dict[SourcePartition, list[TransactionPart]]


class CutPartition(NamedTuple):
    """A partition of a restore."""

    source: TopicSource
    held: Holding
    until: RecoveryPoint
    """The point that has the last of its records."""
    segments: PackedList[BackupSegment]
    end: int
    """Where it ends if transactions are disregarded."""


async def choose_transactions(
    backup: RecoveryPoints, partitions: Mapping[SourcePartition, CutPartition], time_ms: int | None
) -> Selection:
    """Select the transactions of a restore. Raises InDoubt and CopyError."""
    sources = [each.source for each in partitions.values()]
    if not sources:
        return NOTHING
    upper = max((each.latest for each in sources), key=lambda point: point.index)
    lower = max((each.offsets_from for each in sources), key=lambda point: point.index)
    if upper.has_transactions is False or not all(map(_is_complete, partitions.values())):
        return NOTHING
    is_early = sources[0].cluster.is_early
    cut = _Cut(backup, partitions, None if is_early else lower, upper, time_ms)
    if upper.cut and (is_early or lower.cut or lower.has_transactions is False):
        return await cut.select()
    if await cut.may_straddle():
        raise InDoubt(Doubt.UNRECORDED)
    return NOTHING


def _is_complete(partition: CutPartition) -> bool:
    """Return False if the restore reports that the partition lacks records. It then loads all that
    it has of the others."""
    held = partition.held
    if partition.end < held.end:
        return True
    lacks_final_records = held.lacks_final_records and (held.is_partial or not held.is_bounded)
    is_behind = held.is_partial and not held.is_held_back
    return not (held.copy is None or held.obstacle or lacks_final_records or is_behind)


class _Ends:
    """What a recovery point says about each partition. Before the first point, that is nothing."""

    def __init__(self, point: RecoveryPoint | None) -> None:
        self.spans = {at: span for _, at, _, span in point.partitions()} if point else {}
        self._cuts = point.cut.partitions if point and point.cut else {}
        self.log = point.cut.log if point and point.cut else {}

    def end(self, at: SourcePartition) -> int:
        return self.spans[at].end if at in self.spans else 0

    def cut(self, at: SourcePartition) -> PartitionCut:
        end = self.end(at)
        return self._cuts.get(layout.name_of(at)) or PartitionCut(end, end, end)


class _Cut:
    def __init__(
        self,
        backup: RecoveryPoints,
        partitions: Mapping[SourcePartition, CutPartition],
        lower: NumberedPoint | None,
        upper: NumberedPoint,
        time_ms: int | None,
    ) -> None:
        self._backup, self._lower, self._upper = backup, lower, upper
        self._is_point = lower is not None and lower.index == upper.index
        self._time_ms = upper.description.taken_ms if self._is_point or not time_ms else time_ms
        self._before, self._after = _Ends(lower), _Ends(upper)
        self._all = partitions
        self._partitions = {
            at: each for at, each in partitions.items() if each.held.start < each.held.end
        }
        self._stored = {
            at: StoredParts(backup.repository, each.segments)
            for at, each in self._partitions.items()
            if each.segments
        }
        self._until: dict[int, _Ends] = {}

    # --- points that have recorded their transactions

    async def select(self) -> Selection:
        assert self._upper.cut is not None
        if not self._upper.cut.has_markers:
            return NOTHING
        spans = {
            at: OffsetSpan(max(own.held.start, self._before.cut(at).stable), own.held.end)
            for at, own in self._partitions.items()
            # Otherwise the topic is restored from an older point.
            if at in self._after.spans
        }
        if any((await self._in_batches(spans, is_recorded=True)).values()):
            raise InDoubt(Doubt.UNMARKED)
        parts = {at: await self._parts(at, spans.get(at)) for at in self._stored}
        self._check_searched(has_parts=any(parts.values()))
        commits = await self._commits()
        await self._add_earlier_markers(parts, [placed for _, placed in commits or ()])
        if commits is None and self._may_lack_commits(parts.values()):
            raise InDoubt(Doubt.NO_COMMITS if not self._after.log else Doubt.COMPACTED)
        return select({at: each.end for at, each in self._all.items()}, parts, commits or ())

    async def _in_batches(
        self,
        spans: Mapping[SourcePartition, OffsetSpan],
        *,
        is_recorded: bool = False,
        since_ms: int = -1,
        has_sign: bool = False,
    ) -> _Found:
        read = partial(
            StoredParts.in_batches, is_recorded=is_recorded, since_ms=since_ms, has_sign=has_sign
        )
        works = {
            at: partial(read, self._stored[at], span, self._partitions[at].end, self._time_ms)
            for at, span in spans.items()
            if at in self._stored and span.start < span.end
        }
        return dict(zip(works, await self._backup.repository.each(works.values()), strict=True))

    def _placed(
        self, part: TransactionPart, before: PartitionCut, after: PartitionCut
    ) -> PlacedPart:
        if (marker := part.marker) is None:
            raise InDoubt(Doubt.UNMARKED)
        is_in_time = not self._is_point and marker.time_ms <= self._time_ms
        is_due = marker.offset < before.due or (is_in_time and marker.offset < after.due)
        return PlacedPart(part, marker, is_due, is_due or marker.offset < after.whole)

    async def _parts(self, at: SourcePartition, span: OffsetSpan | None) -> list[PlacedPart]:
        """Return the parts of a partition that may decide something. Of a long interval between two
        points, that is a small share."""
        own, before, after = self._partitions[at], self._before.cut(at), self._after.cut(at)
        if span is None or span.start >= span.end:
            return []
        last_due: dict[int, PlacedPart] = {}
        found: list[PlacedPart] = []
        late: dict[int, list[int]] = {}
        async for part in self._stored[at].marked(span, self._later_markers(at)):
            if not part.marker and own.held.is_partial and part.start >= own.end:
                continue
            placed, producer = self._placed(part, before, after), part.producer
            if placed.is_due and part.end <= own.end:
                if (earlier := last_due.get(producer)) and earlier.is_unnamed > placed.is_unnamed:
                    found.append(earlier)
                last_due[producer] = placed
                continue
            is_late = not placed.is_due and placed.marker.time_ms > self._time_ms + CLOCK_ERROR_MS
            if (
                is_late
                and part.start < part.end
                and (part.start >= own.end or not placed.is_unnamed)
            ):
                # One may only have a delayed marker.
                if len(indexes := late.setdefault(producer, [])) == 2:
                    found[indexes[1]] = found[indexes[1]]._replace(hides_more=True)
                    continue
                indexes.append(len(found))
            found.append(placed)
        return sorted([*last_due.values(), *found], key=lambda each: each.marker.offset)

    def _later_markers(self, at: SourcePartition) -> dict[int, Mapping[int, CommitMarker]]:
        until = self._partitions[at].until
        if id(until) not in self._until:
            self._until[id(until)] = _Ends(until)
        points = self._before, self._after, self._until[id(until)]
        found: dict[int, Mapping[int, CommitMarker]] = {}
        for each in points:
            found[each.end(at)] = {**found.get(each.end(at), {}), **each.cut(at).markers}
        return found

    def _check_searched(self, *, has_parts: bool) -> None:
        """Raise InDoubt if a partition may lack records of a transaction that is due."""
        watermarks = {topic.id: topic.watermarks for topic in self._upper.description.topics}
        left_out = {*self._upper.description.left_out, *self._upper.description.unreadable}
        for at, own in self._all.items():
            cut, watermark = self._after.cut(at), watermarks.get(at.topic_id, {}).get(at.partition)
            is_short = own.end == own.held.end < (watermark or 0)
            is_left_out = has_parts and at.topic_id not in watermarks and own.held.topic in left_out
            if not cut.is_read or (is_short and not cut.is_searched) or is_left_out:
                raise InDoubt(Doubt.UNSEARCHED)

    async def _add_earlier_markers(
        self, parts: dict[SourcePartition, list[PlacedPart]], commits: Iterable[PlacedPart]
    ) -> None:
        """Add markers from before the ranges that were read, if a transaction was open at the lower
        point. Its marker may have been late here, and early elsewhere."""
        opened = [
            each
            for at, own in parts.items()
            for each in own
            if each.part.start < self._before.cut(at).due
        ]
        times = [
            max(min(each.part.start_ms, each.marker.time_ms), each.marker.time_ms - DELAY_MS_MAX)
            for each in (*opened, *commits)
            if not each.is_due and each.part.producer >= 0 and each.part.start < each.part.end
        ]
        if not times or self._lower is None:
            return
        for at, stored in self._stored.items():
            before = self._before.cut(at)
            earlier = await stored.last_markers(before.stable, min(times) - CLOCK_ERROR_MS)
            parts[at][:0] = [self._placed(part, before, before) for part in earlier]

    async def _commits(self) -> list[tuple[LoggedCommit, PlacedPart]] | None:
        """Return the commits of offsets that the points have, or None if some may be missing."""
        assert self._upper.cut is not None
        is_adjacent = self._lower and self._lower.index + 1 >= self._upper.index
        if not self._after.log or (self._upper.cut.is_log_continued and not is_adjacent):
            return None
        found: dict[tuple[int, int, str, str, int], LoggedCommit] = {}
        for point in [self._upper] if self._is_point else [self._upper, self._lower]:
            if point and (file := point.files.get(COMMITS)):
                try:
                    data = await self._backup.repository.get(file.key, file.size)
                    logged = layout.decode(file.key, data, LoggedCommits)
                except BackupDamaged as error:
                    raise InDoubt(Doubt.UNMARKED) from error
                if logged.is_truncated and point is self._upper and not self._is_point:
                    return None
                for each in logged.commits:
                    at = each.offset.topic_id, each.offset.partition
                    found[each.log_partition, each.part.start, each.group, *at] = each
        saved = _offsets(self._lower, self._all).keys() if self._lower else ()
        began_ms = self._lower.cut.began_ms if self._lower and self._lower.cut else 0
        commits = []
        for _, each in sorted(found.items()):
            before = self._before.log.get(each.log_partition) or self._before_log(each)
            placed = self._placed(each.part, before, self._after.log[each.log_partition])
            # The log may still have offsets that have expired, or of groups that are hidden.
            key = each.group, SourcePartition(each.offset.topic_id, each.offset.partition)
            is_old = placed.marker.offset < before.stable and placed.marker.time_ms < began_ms
            if key in saved or not is_old:
                commits.append((each, placed))
        return commits

    def _before_log(self, commit: LoggedCommit) -> PartitionCut:
        """Stand in for a lower point that has not read `__consumer_offsets`."""
        marker = commit.part.marker
        taken_ms = self._lower.description.taken_ms if self._lower else 0
        end = marker.offset + 1 if marker and marker.time_ms < taken_ms else 0
        return PartitionCut(end, end, end)

    def _may_lack_commits(self, parts: Iterable[list[PlacedPart]]) -> bool:
        """Return whether a restored transaction may have committed offsets after the lower point
        had read them."""
        before, after = _offsets(self._lower, self._all), _offsets(self._upper, self._all)
        assert self._upper.cut is not None
        if not before and not after:
            return self._upper.cut.may_lack_first_offsets
        if self._lower and self._lower.cut and self._lower.cut.is_busy:
            return True
        if self._is_point:
            return False
        taken_ms = self._lower.description.taken_ms if self._lower else 0
        has_later = any(e.is_due and e.marker.time_ms >= taken_ms for own in parts for e in own)
        return (has_later or not self._lower) and (before != after or self._upper.cut.is_busy)

    # --- points that have not

    async def may_straddle(self) -> bool:
        """Judge by the batches alone. A transaction that has committed while the lower point was
        taken has all its records beyond the ends of the point before that."""
        lower, upper, backup = self._lower, self._upper, self._backup
        indexes = range(lower.index - 1, -1, -1) if lower else ()
        previous = _Ends(await backup.first_intact(indexes, lambda damage: None))
        spans = {
            at: OffsetSpan(max(own.held.start, previous.end(at)), own.held.end)
            for at, own in self._partitions.items()
        }
        ids = {at.topic_id for at in self._all}
        was_open = any(topic.watermarks for topic in upper.description.topics if topic.id in ids)
        may_be_quiet = self._is_point and upper.has_transactions is None and not was_open
        since_ms = self._time_ms - QUIET_MS if may_be_quiet else -1
        found = await self._in_batches(spans, since_ms=since_ms)
        if await self._may_split(found, was_open=was_open):
            return True
        if not self._sides(found)[1]:
            return False
        # A transaction after the cut may have begun in a partition whose last records are plain.
        plain = {at: spans[at] for at, parts in found.items() if not parts}
        found |= await self._in_batches(plain, has_sign=True)
        return await self._may_split(found, was_open=was_open)

    def _sides(self, found: _Found) -> tuple[set[tuple[int, int]], set[tuple[int, int]]]:
        """Return the producers and their epochs before the cut, and those after it."""
        restored, others = set[tuple[int, int]](), set[tuple[int, int]]()
        for at, parts in found.items():
            for part in parts:
                side = restored if part.start < self._partitions[at].end else others
                side.add((part.producer, part.epoch))
        return restored, others

    async def _may_split(self, found: _Found, *, was_open: bool) -> bool:
        lower, upper, backup = self._lower, self._upper, self._backup
        restored, others = self._sides(found)
        if not restored:
            return False
        if was_open:
            return True
        offsets = _offsets(upper, self._all)
        if not self._is_point:
            # Equal offsets prove nothing if one may have committed after they were read.
            is_busy = upper.cut is not None and upper.cut.is_busy
            if is_busy or restored & others or _offsets(lower, self._all) != offsets:
                return True
            # A producer's last transaction may have stayed open until the upper point was taken.
            last_epochs = dict(sorted(restored | others))
            is_far = upper.description.taken_ms - self._time_ms > TRANSACTION_MS
            if upper.cut or is_far or restored.isdisjoint(last_epochs.items()):
                return False
        if len(self._all) == 1 and not offsets:
            return False
        later = await backup.read(upper.index + 1) if upper.index + 1 < len(backup.keys) else None
        return not (later and self._is_unchanged_in(later))

    def _is_unchanged_in(self, later: RecoveryPoint) -> bool:
        ends = _Ends(later)
        return (
            not later.faults
            and all(ends.end(at) == self._after.end(at) for at in self._all)
            and not any(topic.watermarks for topic in later.description.topics)
            and _offsets(later, self._all) == _offsets(self._upper, self._all)
        )


def _offsets(
    point: RecoveryPoint | None, partitions: Mapping[SourcePartition, object]
) -> dict[tuple[str, SourcePartition], CopiedOffset]:
    """Return the offsets of a point's consumer groups in these partitions."""
    return {
        (group.name, at): each
        for group in (point.description.groups if point else ())
        for each in group.offsets
        if not group.is_share
        and (at := SourcePartition(each.topic_id, each.partition)) in partitions
    }
