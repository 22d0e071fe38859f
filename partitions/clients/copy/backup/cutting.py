"""Finds which recovery points and copies have a partition's records for a time, and where to cut
them."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from partitions.clients.copy.backup import history, layout
from partitions.clients.copy.backup.history import NumberedPoint, RecoveryPoints
from partitions.clients.copy.backup.holdings import Holding, Holdings, extend_to_time, holdings_in
from partitions.clients.copy.backup.layout import BackupSegment
from partitions.clients.copy.backup.packed import PackedList
from partitions.clients.copy.backup.planned_points import (
    ClusterPoints,
    RestoreSelection,
    TopicSource,
)
from partitions.clients.copy.backup.repository import Repository, cover, gaps
from partitions.clients.copy.backup.source import read_segment
from partitions.clients.copy.backup.stored_copies import StoredCopy
from partitions.clients.copy.model import BackupDamaged, CopyFaultCause, OffsetSpan, SourcePartition
from partitions.protocol.records import find_record, split_batches


class RecordSources(NamedTuple):
    """What all recovery points together have of the topics' records for the time."""

    holdings: Holdings
    until: Mapping[str, NumberedPoint]
    """Maps a topic's id to the point that has the last of its records. That is beyond the topic's
    `latest` if the backup had not caught up there."""
    uncompacted_ms: Mapping[str, int]
    """Maps the id of each topic that is compacted, but was not always, to the time of a recovery
    point without compaction."""


async def choose_records(
    backup: RecoveryPoints,
    points: ClusterPoints,
    sources: Collection[TopicSource],
    choice: RestoreSelection,
) -> RecordSources:
    """Follow each partition through the points, until its records for the time are all found."""
    uncompacted = await _last_uncompacted(backup, points, sources)
    holdings: Holdings = {}
    for position in {source.position for source in sources}:
        own = [source for source in sources if source.position == position]
        saved = {} if points.is_early else holdings_in(own[0].offsets_from, position)
        held = {at: saved.get(at) or Holding(e.topic.name) for e in own for at in e.partitions()}
        if not points.is_exact:
            await extend_to_time(backup, position, held, choice.time_ms)
        holdings |= held
    if choice.time_ms is not None:
        works = {
            at: partial(best_copy, backup.repository, source, at, holdings[at], choice, uncompacted)
            for source in sources
            for at in source.partitions()
            if holdings[at].successor
        }
        holdings.update(zip(works, await backup.repository.each(works.values()), strict=True))
    until = {}
    for source in sources:
        last = max([holdings[at].supplier for at in source.partitions()], default=-1)
        point = await backup.read(last) if last > source.position else source.latest
        if point is None:
            raise BackupDamaged(backup.damage[last])
        until[source.topic.id] = point
    return RecordSources(holdings, until, uncompacted)


async def _last_uncompacted(
    backup: RecoveryPoints, points: ClusterPoints, sources: Iterable[TopicSource]
) -> dict[str, int]:
    """Find a time without compaction for compacted topics: the last before, or the first after."""
    positions = {
        source.topic.id: source.position
        for source in sources
        if source.topic.is_compacted and not source.is_new
        if source.topic.name != points.base.description.registry
    }
    last: dict[str, int] = {}

    def visit(point: NumberedPoint) -> dict[str, bool]:
        state = {t.id: not t.is_compacted for t in point.description.topics if t.id in positions}
        for topic_id, is_uncompacted in state.items():
            if is_uncompacted and last.get(topic_id, -1) < point.index <= positions[topic_id]:
                last[topic_id] = point.index
        return state

    await history.sample(backup, positions.values(), visit)
    found = {topic_id: layout.time_of(backup.keys[index]) for topic_id, index in last.items()}
    for point in sorted(points.later(), key=lambda each: each.description.taken_ms):
        for topic in point.description.topics:
            if topic.id in positions and not topic.is_compacted:
                found.setdefault(topic.id, point.description.taken_ms)
    return found


async def best_copy(
    repository: Repository,
    source: TopicSource,
    partition: SourcePartition,
    held: Holding,
    choice: RestoreSelection,
    uncompacted: Collection[str],
) -> Holding:
    """Return the holding to restore, of a partition that was copied anew after the time.

    Copies are never merged, because a tombstone may be in neither. So the new copy replaces the old
    one only if it has lost nothing. Otherwise the old one keeps its obstacle, which is reported.
    `uncompacted` has the ids of the compacted topics that were not always compacted.
    """
    assert choice.time_ms is not None
    is_registry = source.new_name == source.cluster.base.description.registry
    if is_registry and held.successor and not held.successor.is_partial:
        # Schemas are read from the old copy and then from the new one.
        return replace(_as_complete(held), supplier=held.successor.supplier)

    async def stored(holding: Holding) -> StoredCopy:
        assert holding.copy is not None
        segments = await repository.segments(layout.folder_of(partition, holding.copy.generation))
        return StoredCopy(repository, segments, was_compacted=source.topic.is_compacted)

    while fresh := held.successor:
        if held.fault or fresh.is_truncated or not fresh.start <= held.end <= fresh.end:
            break  # The new copy does not go on where the old one ends.
        old, new = await stored(held), await stored(fresh)
        saved = OffsetSpan(held.start, held.end)
        uncertain = OffsetSpan(min(max(fresh.start, fresh.source_end_min), fresh.end), fresh.end)
        end, damage = await cut(repository, new.segments, uncertain, choice.time_ms)
        if damage or gaps(new.segments, fresh.start, end) or await old.contradicts(new, saved):
            break  # It cannot be read up to the time, or is of another log.
        # An aborted transaction takes offsets, but leaves no records.
        has_no_more = end <= held.end or (
            held.is_held_back and await new.is_empty(OffsetSpan(held.end, end))
        )
        if has_no_more and (end < fresh.end or not fresh.is_partial):
            return _as_complete(held)
        if choice.skips_damage or fresh.start > held.start:
            break  # It may be damaged where the old one is not, or lacks the oldest records.
        if source.topic.is_compacted and source.topic.id not in uncompacted:
            # In a topic that was always compacted, it only needs a value for each key.
            has_lost = await old.has_more_keys_than(new, saved, end)
        else:
            has_lost = await old.has_more_than(new, saved)
        if has_lost:
            break
        held = fresh
    return held


def _as_complete(held: Holding) -> Holding:
    """Return the holding without its obstacle, because nothing is missing behind that."""
    return replace(held, source_end_max=held.end, obstacle="", successor=None)


async def cut(
    repository: Repository, segments: PackedList[BackupSegment], span: OffsetSpan, time_ms: int
) -> tuple[int, CopyFaultCause | None]:
    """Return the offset of the first record in `span` that is later than `time_ms`, or the span's
    end.

    If that record is in a damaged segment, return the offset where the damage starts, with its
    cause.
    """
    for segment in cover(segments, span.start, span.end):
        if segment.latest_ms <= time_ms:
            continue
        read = await read_segment(repository, segment, span.start, span.end)
        if isinstance(read, CopyFaultCause):
            return read.start, read
        for header, batch in split_batches(read.batches):
            if header.max_timestamp > time_ms:
                if found := find_record(batch, header, time_ms + 1, span.start):
                    return found[1], None
    return max(span.start, span.end), None
