"""Builds the content of a recovery point from a backup cycle's results and the previous point."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import zip_longest

from msgspec.structs import replace

from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.decisions import Decisions
from partitions.clients.copy.backup.layout import Deleted, PartitionCopy, RecoveryPoint, Setback
from partitions.clients.copy.model import (
    DOUBT,
    ClusterDescription,
    CopiedGroup,
    CopyFault,
    CopyFaultKind,
    CopyPosition,
    DelayState,
    OffsetSpan,
    SourcePartition,
    SourceTopic,
)
from partitions.protocol.internal_topics import CONSUMER_OFFSETS


def make_point(
    description: ClusterDescription,
    positions: Mapping[SourcePartition, CopyPosition],
    faults: list[CopyFault],
    base: tuple[str, RecoveryPoint | None],
    decided: Decisions,
    last_points: Mapping[str, RecoveryPoint],
) -> RecoveryPoint:
    """Build the recovery point that describes the result of a backup cycle. The caller adds the
    references to the SCRAM users and the key-value store's snapshot.

    `base` is the key and content of the previous point. `last_points` is for topics that were left
    out of the backup for a while and are now back: it has, by key, the last points that contained
    them.
    """
    base_key, before = base
    earlier = {topic.id: topic for topic in before.description.topics} if before else {}
    # A topic that this user may no longer describe is not known to be deleted. It keeps the records
    # and group offsets that the previous point has.
    names = {fault.topic for fault in faults if fault.kind is CopyFaultKind.HIDDEN}
    hidden = {topic.id: topic for topic in earlier.values() if topic.name in names}
    groups = description.groups
    if before and hidden:
        positions = {**positions_of(before), **positions}
        groups = _with_offsets(groups, before.description.groups, hidden)
    if before and (description.missing_groups is not None or description.is_doubted):
        groups = _with_missing_groups(groups, description, before, last_points)
    described = {topic.id: topic for topic in description.topics}
    if before and description.is_doubted:
        # A topic that is selected again keeps all of its last point, which a prune may remove.
        for saved in _left_out_topics(before, last_points):
            if saved.id in described:
                earlier[saved.id] = saved
                described[saved.id] = _with_later_ends(saved, described[saved.id])
    topics = [
        _as_copied(topic, positions, earlier.get(topic.id), decided)
        for topic in (*described.values(), *hidden.values())
    ]
    copies = {
        topic.id: [
            _copy_of(positions[partition], span) if span else None
            for partition, span in topic.spans()
        ]
        for topic in topics
    }
    point = RecoveryPoint(
        version=layout.VERSION,
        description=replace(
            description,
            topics=topics,
            groups=groups,
            users=[],
            unnamed=[],
            missing_groups=None,
            is_doubted=False,
        ),
        copies=copies,
        faults=list(faults),
    )
    if before is None:
        return point
    left_out, oldest = {*description.left_out}, decided.oldest_point
    gone = [Deleted(t.id, t.name, base_key, t.name in left_out) for t in earlier.values()]
    deleted = [d for d in (*before.deleted, *gone) if d.id not in copies and d.last_point >= oldest]
    last = {each.name: each for each in deleted}
    kept = {
        last[name].id for name in description.unnamed if name in last and last[name].is_left_out
    }
    losses = setbacks(before, base_key, point, oldest)
    lasting = _faults_of_continued_copies(before, point)
    for key, last_point in last_points.items():
        back = {each.id: each.name for each in before.deleted if each.last_point == key}
        names = {*back.values()}
        losses += [s for s in setbacks(last_point, key, point, oldest) if s.topic_id in back]
        lasting += [f for f in _faults_of_continued_copies(last_point, point) if f.topic in names]
    if description.is_doubted:
        # A restore of single topics only reports the faults of these topics and of the groups.
        text = "the groups' offsets are those of an earlier recovery point"
        lasting.append(replace(DOUBT, topic=CONSUMER_OFFSETS, text=text))
    return replace(
        point,
        deleted=[replace(each, is_kept=each.id in kept) for each in deleted],
        setbacks=losses,
        faults=[*faults, *lasting],
    )


def with_earlier_state(doubted: ClusterDescription, before: RecoveryPoint) -> ClusterDescription:
    """Return the description of the recovery point `before`, extended by the records and topics
    that only the `doubted` source has.

    The next point then has all of `before`, so a prune that keeps only that one loses nothing.
    """
    earlier = before.description
    described = {topic.id: topic for topic in doubted.topics}
    topics = [_with_later_ends(topic, described.get(topic.id)) for topic in earlier.topics]
    names = {topic.name for topic in topics}
    skipped = skipped_topics(doubted, before)
    topics += [t for t in doubted.topics if t.name not in names and t.name not in skipped]
    names |= {topic.name for topic in topics}
    return replace(
        earlier,
        taken_ms=doubted.taken_ms,
        topics=sorted(topics, key=lambda topic: topic.name),
        omitted=list(dict.fromkeys([*earlier.omitted, str(DOUBT)])),
        denied=list(dict.fromkeys([*earlier.denied, str(DOUBT)])),
        left_out=sorted({*earlier.left_out, *doubted.left_out} - names - skipped.keys()),
        unnamed=[each.name for each in before.deleted if each.is_kept],
        unreadable=sorted({*earlier.unreadable, *doubted.unreadable} - names),
        is_doubted=True,
    )


def skipped_topics(doubted: ClusterDescription, before: RecoveryPoint) -> dict[str, str]:
    """Return the reason, by topic name, for each topic in which the `doubted` source contradicts
    the recovery point `before`. It is unknown which of them is right, so these are not read."""
    saved = {topic.name: topic.id for topic in before.description.topics}
    deleted = {each.id for each in before.deleted if not each.is_left_out}
    unlisted = saved.keys() - {topic.name for topic in doubted.topics}
    text = "the source does not list it, or it is not selected, so its copy stays as it was"
    reasons = dict.fromkeys(unlisted, text)
    for topic in doubted.topics:
        if saved.get(topic.name, topic.id) != topic.id:
            reason = "the backup has another topic of this name"
        elif topic.id in deleted:
            reason = "the last recovery point lists it as deleted"
        else:
            continue
        reasons[topic.name] = (
            f"it is not saved while the source may be out of date, because {reason}; "
            "to save it now, make a first backup to a new URL"
        )
    return reasons


def _left_out_topics(
    before: RecoveryPoint, last_points: Mapping[str, RecoveryPoint]
) -> Iterator[SourceTopic]:
    """Yield the topics that `before` lacks, as their last points among `last_points` have them."""
    for key, point in last_points.items():
        ids = {each.id for each in before.deleted if each.last_point == key}
        yield from (topic for topic in point.description.topics if topic.id in ids)


def _with_later_ends(saved: SourceTopic, doubted: SourceTopic | None) -> SourceTopic:
    """Return a saved topic with the end offsets of a doubted source. A partition of which that has
    less counts as unreadable, so that it stays as it was saved."""
    spans: list[OffsetSpan | None] = []
    for old, new in zip_longest(saved.partitions, doubted.partitions if doubted else []):
        if old and new:
            spans.append(OffsetSpan(old.start, new.end) if new.end >= old.end else None)
        else:
            spans.append(new)
    delay_states: list[DelayState | None] = [None] * len(spans) if saved.delay_states else []
    return replace(saved, partitions=spans, delay_states=delay_states)


def _faults_of_continued_copies(before: RecoveryPoint, after: RecoveryPoint) -> list[CopyFault]:
    """Return the faults about missed tombstones in the recovery point `before` that still apply to
    the next point, `after`.

    A partition's copy that has missed tombstones may contain keys that the source has deleted. That
    lasts until the partition is copied again from its start.
    """
    slow = [f for f in before.faults if f.kind is CopyFaultKind.TOMBSTONES and not f.is_copied_anew]
    if not slow:
        return []
    earlier = {
        (topic_partition, copy.generation) for _, topic_partition, copy, _ in before.partitions()
    }
    continued = {
        (topic.name, topic_partition.partition)
        for topic, topic_partition, copy, _ in after.partitions()
        if (topic_partition, copy.generation) in earlier
    }
    return [fault for fault in slow if (fault.topic, fault.partition) in continued]


def setbacks(
    before: RecoveryPoint, before_key: str, after: RecoveryPoint, oldest_key: str = ""
) -> list[Setback]:
    """Return the losses of records (emptied or truncated partitions) to note in the recovery point
    `after`.

    They are carried over from the previous point, `before`, or found by comparing the two. Each
    topic keeps at most two: its largest earlier loss, and its latest one.
    """
    found: dict[str, list[Setback]] = {}
    for each in before.setbacks:
        if each.last_point >= oldest_key and each.topic_id in after.copies:
            found.setdefault(each.topic_id, []).append(each)
    truncated = {
        (f.topic, f.partition): f for f in after.faults if f.kind is CopyFaultKind.TRUNCATED
    }
    earlier = {topic.id: topic.partitions for topic in before.description.topics}
    for topic in after.description.topics:
        emptied = cut = 0
        for number, (old, new) in enumerate(
            zip(earlier.get(topic.id, ()), topic.partitions, strict=False)
        ):
            if old and new and new.start >= old.end:
                emptied += old.end - old.start
            elif old and new:
                fault = truncated.get((topic.name, number))
                cut += max(0, old.end - (fault.start if fault else new.end))
        if emptied or (cut and any(name == topic.name for name, _ in truncated)):
            largest = sorted(found.get(topic.id, ()), key=lambda each: each.offsets)[-1:]
            found[topic.id] = [*largest, Setback(topic.id, before_key, emptied or cut, not emptied)]
    return [each for own in found.values() for each in own]


def positions_of(point: RecoveryPoint) -> dict[SourcePartition, CopyPosition]:
    """Return the position up to which a recovery point has copied each partition."""
    return {
        partition: CopyPosition(
            copy.first, span.end, copy.since_ms, copy.epoch, copy.generation, copy.last_batch
        )
        for _, partition, copy, span in point.partitions()
    }


def with_first_ends(point: RecoveryPoint, ends: Mapping[SourcePartition, int]) -> RecoveryPoint:
    """Return the point, with a second fault for each unfinished first copy, which has the whole
    range of that copy. So the next writer knows where it ends."""
    faults = list(point.faults)
    for index, partition, copy, span in _unavailable(point):
        if span.end < ends.get(partition, 0):
            faults.append(replace(faults[index], start=copy.first, end=ends[partition]))
    return replace(point, faults=faults)


def first_ends_of(point: RecoveryPoint) -> dict[SourcePartition, int]:
    """Return the ends that `with_first_ends` has put into a point. Only their faults begin below
    the end of what is copied."""
    return {
        partition: point.faults[index].end
        for index, partition, _, span in _unavailable(point)
        if point.faults[index].start < span.end
    }


def _unavailable(
    point: RecoveryPoint,
) -> Iterator[tuple[int, SourcePartition, PartitionCopy, OffsetSpan]]:
    """Yield each partition that has a fault of the kind UNAVAILABLE, after the last one's index."""
    indexes = {
        (fault.topic, fault.partition): index
        for index, fault in enumerate(point.faults)
        if fault.kind is CopyFaultKind.UNAVAILABLE
    }
    if indexes:
        for topic, partition, copy, span in point.partitions():
            if (index := indexes.get((topic.name, partition.partition))) is not None:
                yield index, partition, copy, span


def _with_missing_groups(
    groups: list[CopiedGroup],
    description: ClusterDescription,
    before: RecoveryPoint,
    last_points: Mapping[str, RecoveryPoint],
) -> list[CopiedGroup]:
    """Return `groups`, extended by the earlier offsets of those whose coordinators did not answer.

    The source was asked for each group of `before`, but not for those of the `last_points`. So any
    of the latter that it did not describe may be missing. All are, if the source is doubted.
    """
    ids, missing = {topic.id for topic in description.topics}, set(description.missing_groups or ())
    kept = [group for group in before.description.groups if group.name in missing]
    groups = _with_offsets(groups, kept, ids)
    described = {group.name for group in description.groups if group.offsets}
    if description.is_doubted:
        described.clear()
    for key, point in last_points.items():
        back = {each.id for each in before.deleted if each.last_point == key}
        kept = [group for group in point.description.groups if group.name not in described]
        groups = _with_offsets(groups, kept, back & ids)
    return groups


def _with_offsets(
    groups: list[CopiedGroup], earlier: Iterable[CopiedGroup], topic_ids: Collection[str]
) -> list[CopiedGroup]:
    """Return `groups`, extended by the offsets and starts of `earlier` groups in these topics."""
    found = {group.name: group for group in groups}
    for group in earlier:
        kept = [each for each in group.offsets if each.topic_id in topic_ids]
        starts = {id: numbers for id, numbers in group.starts.items() if id in topic_ids}
        if kept or starts:
            now = found.get(group.name, replace(group, offsets=[], starts={}))
            is_share = now.is_share if now.offsets else group.is_share
            found[group.name] = replace(
                now, is_share=is_share, offsets=[*now.offsets, *kept], starts=starts | now.starts
            )
    return [found[name] for name in sorted(found)]


def _as_copied(
    topic: SourceTopic,
    positions: Mapping[SourcePartition, CopyPosition],
    before: SourceTopic | None,
    decided: Decisions,
) -> SourceTopic:
    """Return the topic's description for a recovery point, with each partition's offset range
    narrowed to what the backup really holds.

    Records beyond the end offsets that were read at the start of the backup cycle are left out,
    because their schemas may not have been copied.
    """
    earlier = dict(before.spans()) if before else {}
    spans: list[OffsetSpan | None] = []
    for partition, described in topic.spans():
        if (position := positions.get(partition)) is None:
            spans.append(None)
            continue
        span = described or earlier.get(partition) or OffsetSpan(position.first, position.first)
        end = max(position.first, min(position.offset, span.end))
        start = max(position.first, min(span.start, end))
        is_lost = start < end and decided.condemns(partition, position.generation, start)
        # If the source can be read, `publish` refuses the point, and the cycle is repeated.
        is_unreadable = described is None or topic is before
        spans.append(None if is_lost and is_unreadable else OffsetSpan(start, end))
    known = before.delay_states[: len(topic.delay_states)] if before else []
    delay_states = [
        state or (old and replace(old, may_repeat=True))
        for state, old in zip_longest(topic.delay_states, known)
    ]
    return replace(topic, partitions=spans, delay_states=delay_states)


def _copy_of(at: CopyPosition, span: OffsetSpan) -> PartitionCopy:
    last_batch = at.last_batch if at.offset == span.end else None
    return PartitionCopy(at.generation, at.first, at.epoch, at.since_ms, last_batch)
