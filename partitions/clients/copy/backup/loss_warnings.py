"""Warns when the newest recovery point already contains the accident that a restore should undo.

For example, a topic is deleted and recreated, and the backup saves the empty topic. A loss is
reported as a *difference*, which makes the restore count as inexact, while the topic has fewer
offsets than it lost. Afterwards it is only a *notice*. A trim (DeleteRecords) is always a notice,
because somebody requested it.
"""

from collections.abc import Iterator

from metadata.input.dates import iso
from partitions.clients.copy.backup import history, layout, points
from partitions.clients.copy.backup.history import NumberedPoint, RecoveryPoints
from partitions.clients.copy.backup.layout import RecoveryPoint, Setback
from partitions.clients.copy.comparison import is_purge
from partitions.clients.copy.findings import CopyFinding, FindingKind, difference, notice
from partitions.clients.copy.model import CopiedOffset, SourceTopic
from partitions.clients.copy.retention import retention_ms


def offsets_of(topic: SourceTopic) -> int:
    """Return the number of offsets between start and end, summed over the topic's partitions."""
    return sum([span.end - span.start for span in topic.partitions if span])


class Accidents:
    """Finds signs that topics or records were lost before a backup's recovery point was taken, by
    looking at earlier points. `point` is the one to restore."""

    def __init__(self, backup: RecoveryPoints, point: NumberedPoint) -> None:
        self._backup = backup
        self._point = point
        self._deleted = [each for each in point.deleted if each.last_point >= backup.keys[0]]
        self._last_read: NumberedPoint | None = None
        """Keeps the point in memory, since the next topic is likely to need it too."""

    async def _earlier(self, key: str) -> NumberedPoint | None:
        self._last_read = await self._backup.with_key(key)
        return self._last_read

    async def of_cluster(self) -> list[CopyFinding]:
        """Return warnings about topics that earlier recovery points contain, but the point to
        restore does not. A restore of the whole cluster would not bring these topics back."""
        description, found = self._point.description, list[CopyFinding]()
        own = [topic for topic in description.topics if topic.name != description.registry]
        present = {topic.name for topic in description.topics}
        known = {*present, *description.left_out}
        for name, each in sorted({each.name: each for each in self._deleted}.items()):
            if name not in known:
                why = "left out of the backup since" if each.is_left_out else "deleted"
                found.append(notice(FindingKind.GONE, name, ("--topic", name), why=why))
        excluded = [e.last_point for e in self._deleted if e.is_left_out and not e.is_kept]
        if excluded and not own:
            cure = "--time", iso(layout.time_of(max(excluded)))
            found.append(difference(FindingKind.ALL_LEFT_OUT, "", cure))
        # Has the cluster lost all its topics at once? That is so if a point from before a deletion
        # shares no topic with the present one.
        for key in sorted({each.last_point for each in self._deleted if not each.is_left_out}):
            if (before := await self._earlier(key)) is None:
                continue
            left_out = {each.id for each in self._deleted if each.is_left_out}
            if before.copies.keys() & {*left_out, *[topic.id for topic in own]}:
                break
            had = [t for t in before.description.topics if t.name != before.description.registry]
            if lost := sum(map(offsets_of, had)):
                is_back = present.issuperset([topic.name for topic in had])
                report = notice if is_back and sum(map(offsets_of, own)) >= lost else difference
                found.append(report(FindingKind.ALL_LOST, "", ("--time", before.time)))
        return found

    async def of_topics(self, ids: set[str], *, all_records: bool) -> list[CopyFinding]:
        """Return a warning for each topic with one of these ids that was recreated, emptied or
        truncated."""
        point, found = self._point, list[CopyFinding]()
        by_id = {topic.id: topic for topic in point.description.topics if topic.id in ids}
        by_name = {topic.name: topic for topic in by_id.values()}
        for gone in self._deleted:
            if gone.name in by_name and (before := await self._earlier(gone.last_point)):
                found += _made_anew(by_name[gone.name], gone.id, before)
        setbacks = point.setbacks
        previous_key = self._backup.keys[point.index - 1] if point.index else ""
        if point.version == 1 and (before := await self._earlier(previous_key)):
            setbacks = points.setbacks(before, previous_key, point)
        for setback in sorted(setbacks, key=lambda each: each.last_point):
            if setback.topic_id in by_id and (setback.is_truncation or not all_records):
                found += await self._of_setback(by_id[setback.topic_id], setback)
        return found

    async def _of_setback(self, topic: SourceTopic, setback: Setback) -> list[CopyFinding]:
        if (before := await self._earlier(setback.last_point)) is None:
            return []
        earlier = "--time", before.time
        facts = {"time": before.time, "offsets": setback.offsets}
        if setback.is_truncation:
            report = difference if offsets_of(topic) < setback.offsets else notice
            return [report(FindingKind.TRUNCATED, topic.name, earlier, **facts)]
        if await self._has_expired(topic, before):
            return []
        kind = FindingKind.PURGED if self._is_purged(topic) else FindingKind.EMPTIED
        return [notice(kind, topic.name, earlier, ("--all-records",), **facts)]

    async def _has_expired(self, topic: SourceTopic, before: RecoveryPoint) -> bool:
        """Return whether ordinary retention explains why a topic has lost the records that it had
        in the earlier recovery point `before`.

        That point may already have a mistaken retention. So the settings under which the records
        were written must explain it too.
        """
        now, written = dict(topic.spans()), None
        for old, partition, copy, span in before.partitions():
            if not (new := now.get(partition)) or not span.start < span.end <= new.start:
                continue
            folder = layout.folder_of(partition, copy.generation)
            segments = await self._backup.repository.segments(folder)
            latest_ms = max((e.latest_ms for e in segments if e.start < span.end), default=-1)
            times = (e.oldest_ms for e in segments if e.end > span.start and e.size)
            written = written or await self._as_of(old, next(times, latest_ms), before)
            sizes = [int(each.effective.get("retention.bytes", -1)) for each in (written, old)]
            if new.start < new.end and 0 <= sizes[0] <= sizes[1]:
                continue
            ages_ms = [retention_ms(each.effective) for each in (written, old)]
            if min(ages_ms) < 0 or latest_ms + max(ages_ms) > self._point.description.taken_ms:
                return False
        return True

    async def _as_of(self, topic: SourceTopic, time_ms: int, point: RecoveryPoint) -> SourceTopic:
        """Return a topic of `point` as it was at an earlier time, or else in its first point."""
        at = low = max(0, history.index_at(self._backup.keys, time_ms))
        high = history.index_at(self._backup.keys, point.description.taken_ms)
        while low < high:
            earlier = await self._earlier(self._backup.keys[at])
            listed = earlier.description.topics if earlier else []
            if found := [each for each in listed if each.id == topic.id]:
                topic, high = found[0], at
            else:
                low = at + 1
            at = (low + high) // 2
        return topic

    def _is_purged(self, topic: SourceTopic) -> bool:
        offsets: dict[int, dict[str, CopiedOffset]] = {}
        for group in self._point.description.groups:
            for each in group.offsets:
                if each.topic_id == topic.id:
                    offsets.setdefault(each.partition, {})[group.name] = each
        return all(
            is_purge(topic.name, offsets.get(number, {}), range(span.start - 1, span.start))
            for number, span in enumerate(topic.partitions)
            if span and span.start
        )


def _made_anew(topic: SourceTopic, former_id: str, before: NumberedPoint) -> Iterator[CopyFinding]:
    if lost := sum(offsets_of(each) for each in before.description.topics if each.id == former_id):
        report = difference if offsets_of(topic) < lost else notice
        cures = ("--time", before.time), ("--topic", f"{former_id}={topic.name}-former")
        yield report(FindingKind.MADE_ANEW, topic.name, *cures, time=before.time, offsets=lost)
