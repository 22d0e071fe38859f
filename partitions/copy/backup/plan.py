"""Decides what a restore reads: which topics, of which recovery points, up to which offsets."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from heapq import merge
from itertools import chain, dropwhile, islice
from typing import NamedTuple

from msgspec.structs import replace

from metadata.input.dates import iso
from partitions.copy.backup import history, layout
from partitions.copy.backup.cutting import as_complete, best_copy, cut
from partitions.copy.backup.holdings import Holding, Holdings, extend_to_time, holdings_in
from partitions.copy.backup.layout import BackupSegment, RecoveryPoint
from partitions.copy.backup.loss_warnings import Accidents, offsets_of
from partitions.copy.backup.packed import PackedList
from partitions.copy.backup.repository import Repository, cover
from partitions.copy.backup.source import absent
from partitions.copy.cluster.describing import cannot_be_exported
from partitions.copy.findings import CopyFinding, Cure, FindingKind, difference, notice
from partitions.copy.model import (
    BackupDamaged,
    BackupMissing,
    ClusterDescription,
    CopyFaultKind,
    CopyRefused,
    OffsetSpan,
    SourcePartition,
    SourceTopic,
    offsets_text,
)


@dataclass(frozen=True, kw_only=True)
class RestoreSelection:
    """The user's choice of what to restore: which topics, and as of which time."""

    topics: Mapping[str, str | None] = field(default_factory=dict)
    """Maps the name or id of each chosen topic to its new name, or to None. Empty means the whole
    cluster."""
    time_ms: int | None = None
    all_records: bool = False
    """Also restore records that the source had already deleted at the chosen time, if the backup
    still has them."""
    skips_damage: bool = False
    """Leave a gap in the offsets where an object is missing or damaged, instead of failing."""


class NoRecords(CopyRefused):
    """The newest recovery point already has the accident, and no records."""

    def __init__(self, loss: CopyFinding, as_it_is: CopyFinding) -> None:
        super().__init__(
            f"after this restore there would be no records, because {loss}; {as_it_is}"
        )
        self.loss = loss


class TopicOrigin(NamedTuple):
    """The recovery points from which one topic is restored: those just before and just after the
    time that the user has chosen. A point that lacks the topic is None, but at least one is set.
    If the point after it is partial, `after` becomes the one that has the last of the records."""

    topic: SourceTopic
    before: RecoveryPoint | None
    after: RecoveryPoint | None
    position: int
    """The index of `before` among the backup's points, or of the point where it would be."""

    @property
    def latest(self) -> RecoveryPoint:
        """Return the recovery point after the chosen restore time if it has the topic, and
        otherwise the one before. It covers all of the topic's records that are to be restored."""
        point = self.after or self.before
        assert point is not None
        return point

    def partitions(self) -> list[SourcePartition]:
        """Return the topic's partitions, including those that only the later point has."""
        count = max(len(self.topic.partitions), len(self.latest.copies[self.topic.id]))
        return [SourcePartition(self.topic.id, number) for number in range(count)]


class Interval(NamedTuple):
    """The last recovery point before the time and the first one after it that looked for topics."""

    before: RecoveryPoint
    after: RecoveryPoint
    topics: dict[str, SourceTopic]
    """These topics by id, with their new names and the restored offsets."""


@dataclass
class RestorePlan:
    """Lists everything that a restore will read from the backup, and the warnings for the user."""

    point: RecoveryPoint
    """The recovery point from which settings, ACLs, users and the key-value store are restored."""
    description: ClusterDescription
    """The cluster as it is to be restored, with the topics' new names and the offset ranges to
    copy."""
    after: RecoveryPoint | None = None
    """For a time between two recovery points, the later one."""
    origins: dict[str, TopicOrigin] = field(default_factory=dict)
    """Maps each topic id to the backup's recovery points just before and after the chosen time,
    from which that topic is restored."""
    segments: dict[SourcePartition, PackedList[BackupSegment]] = field(default_factory=dict)
    findings: list[CopyFinding] = field(default_factory=list)
    generations: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """Maps a topic id to the names of its folders in the backup, one for each time that a partition
    was copied from its start. It is only filled for `--all-records`, which also reads the older
    copies."""
    uncompacted_ms: dict[str, int] = field(default_factory=dict)
    """Maps the id of each topic that is compacted, but was not always, to the time of a recovery
    point without compaction."""
    used_generations: dict[SourcePartition, int] = field(default_factory=dict)
    next_points: dict[str, RecoveryPoint] = field(default_factory=dict)
    """Maps a topic's name to `after`, or to a later point if `after` has left the topic out."""
    last_points: dict[str, RecoveryPoint] = field(default_factory=dict)
    """The last recovery points of deleted and left-out topics, by their keys."""
    chosen_ids: set[str] = field(default_factory=set)
    """The topics that the user has chosen by id, since their names may mean other topics."""

    @property
    def notices(self) -> list[str]:
        """Return the sentences of the findings that are no differences."""
        return list(dict.fromkeys(str(each) for each in self.findings if not each.is_difference))

    def intervals(self) -> list[Interval]:
        """Group the topics by the points around the time, without those deleted before it."""
        found: dict[tuple[int, int], Interval] = {}
        left_out = {*self.point.description.left_out}
        for topic in self.description.topics:
            saved, before, _, _ = self.origins[topic.id]
            is_deleted = before and topic.id not in self.point.copies and saved.name not in left_out
            if (after := self.next_points.get(saved.name)) and not is_deleted:
                new = Interval(before or self.point, after, {})
                found.setdefault((id(new.before), id(after)), new).topics[topic.id] = topic
        return list(found.values())

    def options_for(self, topic_id: str, *options: str) -> Cure:
        """Return the cure to restore only this topic again, so that `options` affect no other."""
        name = self.origins[topic_id].topic.name
        return "--topic", topic_id if topic_id in self.chosen_ids else name, *options

    def of_topic(self, topic: SourceTopic) -> Iterator[BackupSegment]:
        """Yield the planned segments of all partitions of a topic."""
        return (each for partition, _ in topic.spans() for each in self.segments[partition])


async def make_plan(
    repository: Repository, keys: PackedList[str], choice: RestoreSelection
) -> RestorePlan:
    """Plan a restore of `choice`, except for its groups (`plan_groups`). Raises CopyError."""
    skipped: list[CopyFinding] = []
    index, before, after = await _points(repository, keys, choice, skipped)
    point = before or after
    assert point is not None
    plan = RestorePlan(point, point.description, after if before else None, findings=skipped)
    if choice.time_ms is not None:
        plan.findings += _wrong_clocks(keys, index)
        if after is None and choice.time_ms > point.description.taken_ms:
            plan.findings.append(
                notice(FindingKind.BACKUP_ENDS, time=iso(point.description.taken_ms))
            )
    present = _origins(before, after, index)
    if plan.after:
        names = _names_to_follow(point, plan.after, present, choice)
        plan.next_points = await _next_points(repository, islice(keys, index + 1, None), names)
    chosen = [
        (await _named(repository, keys, plan, present, wanted, index, choice.skips_damage), name)
        for wanted, name in choice.topics.items()
    ] or [(origin, None) for origin in present]
    for origin, _ in chosen:
        if origin.topic.id in plan.origins:
            raise CopyRefused(f"the topic {origin.topic.name} is chosen twice")
        plan.origins[origin.topic.id] = origin
    await _bridge(repository, keys, plan)
    chosen = [(plan.origins[origin.topic.id], name) for origin, name in chosen]
    plan.chosen_ids = plan.origins.keys() & choice.topics.keys()
    plan.uncompacted_ms = await _uncompacted(repository, keys, plan)
    registry = point.description.registry
    merged = {each.topic.id for each, name in chosen if (name or each.topic.name) == registry}
    held = await _holdings(repository, keys, plan, choice, merged)
    topics = []
    for origin, name in chosen:
        topic = await _planned(repository, keys, plan, origin, choice, held)
        topics.append(replace(topic, name=name or topic.name))
    _check(topics, plan, choice, is_early=before is None)
    for topic in topics:
        if not _has_records([topic], plan):
            plan.uncompacted_ms.pop(topic.id, None)
    plan.description = replace(point.description, topics=topics, groups=[])
    plan.findings += _left_out(plan, keys[0], is_whole=not choice.topics)
    if after is None and choice.time_ms != point.description.taken_ms:
        await _look_for_accidents(Accidents(repository, keys, index, point), plan, choice)
    if choice.topics:
        plan.description = replace(plan.description, acls=[], quotas=[], settings={})
    else:
        _name_omissions(plan)
    plan.description = replace(plan.description, omitted=[], denied=[], unreadable=[])
    return plan


async def _points(
    repository: Repository,
    keys: PackedList[str],
    choice: RestoreSelection,
    skipped: list[CopyFinding],
) -> tuple[int, RecoveryPoint | None, RecoveryPoint | None]:
    """Find the recovery points just before and after the time that the user wants to restore.

    Returns (index, before, after), where `index` is the position of `before` in `keys`. `after` is
    None unless a later point is needed to reach that time. A finding is appended to `skipped` if
    damaged points were passed over.
    """
    time_ms, damage = choice.time_ms, list[str]()
    wanted = len(keys) - 1 if time_ms is None else history.index_at(keys, time_ms)
    index, before = await history.last_intact(repository, keys, wanted, damage.append)
    after = None
    if time_ms is not None and not (before and layout.time_of(keys[wanted]) == time_ms):
        for key in islice(keys, wanted + 1, None):
            if isinstance(found := await history.point_or_damage(repository, key), RecoveryPoint):
                after = found
                break
            damage.append(str(found))
    if (nearest := before or after) is None:
        raise BackupDamaged(f"{damage[0]}, and no other recovery point can be read")
    when = iso(nearest.description.taken_ms)
    if damage and not choice.skips_damage:
        raise BackupDamaged(
            f"{damage[0]}; the nearest intact recovery point is of {when}: restore it with "
            f"--time {when}, or with --skip-damaged"
        )
    skipped += [difference(FindingKind.POINT_DAMAGED, damage=text, time=when) for text in damage]
    return index, before, after


def _names_to_follow(
    point: RecoveryPoint, after: RecoveryPoint, present: list[TopicOrigin], choice: RestoreSelection
) -> set[str]:
    """Return the names of the topics that may be restored. An unknown id may mean any of them."""
    name_of = {each.id: each.name for each in point.deleted}
    name_of |= {origin.topic.id: origin.topic.name for origin in present}
    names = {*name_of.values(), *point.description.left_out, *after.description.left_out}
    chosen = {name_of.get(each, each) for each in choice.topics}
    if not chosen:
        return {origin.topic.name for origin in present}
    return chosen if chosen <= names else names


async def _next_points(
    repository: Repository, later_keys: Iterable[str], names: set[str]
) -> dict[str, RecoveryPoint]:
    """Find, for each name, the first of the recovery points that has looked for that topic."""
    found: dict[str, RecoveryPoint] = {}
    for key in later_keys:
        if len(found) == len(names):
            break
        point = await history.point_or_damage(repository, key)
        if isinstance(point, RecoveryPoint):
            unseen = {*point.description.left_out, *point.description.unreadable}
            found = dict.fromkeys(names - unseen, point) | found
    return found


async def _bridge(repository: Repository, keys: PackedList[str], plan: RestorePlan) -> None:
    """Where a point around the time has left a topic out, use the nearest one that has it.

    The later point alone lacks the records that were deleted since, and has later group offsets.
    The earlier one alone lacks the partitions that were added.
    """
    last_points = {each.id: each.last_point for each in plan.point.deleted}
    read: dict[str, RecoveryPoint | BackupDamaged] = {**plan.last_points}
    for topic_id, origin in plan.origins.items():
        if (later := plan.next_points.get(origin.topic.name)) and topic_id in later.copies:
            origin = origin._replace(after=later)
        if later and not origin.before and (key := last_points.get(topic_id, "")) >= keys[0]:
            point = read[key] = read.get(key) or await history.point_or_damage(repository, key)
            if isinstance(point, RecoveryPoint):
                (topic,) = [each for each in point.description.topics if each.id == topic_id]
                origin = TopicOrigin(topic, point, later, bisect_left(keys, key))
        plan.origins[topic_id] = origin


def _left_out(plan: RestorePlan, oldest_key: str, *, is_whole: bool) -> Iterator[CopyFinding]:
    """Report the topics that the recovery points around the time have left out.

    It is a difference if that may be a mistake: the backup had the topic, and no `--exclude` names
    it.
    """
    lasts: dict[str, layout.Deleted | None] = {}
    for point in filter(None, (plan.after, plan.point)):
        had = {e.name: e for e in point.deleted if e.is_left_out and e.last_point >= oldest_key}
        lasts |= {name: had.get(name) for name in point.description.left_out}
    restored = {origin.topic.name: topic_id for topic_id, origin in plan.origins.items()}
    for name, last in sorted(lasts.items()):
        when = iso(layout.time_of(last.last_point)) if last else ""
        if name not in restored:
            if is_whole and last and last.is_kept:
                yield difference(
                    FindingKind.LEFT_OUT, name, ("--topic", name), ("--time", when), time=when
                )
            elif is_whole:
                yield notice(FindingKind.NOT_SELECTED, name)
        elif last and last.id not in plan.origins and restored[name] not in plan.chosen_ids:
            # The topic was created again while it was left out, perhaps after the time.
            yield difference(
                FindingKind.LEFT_OUT, name, ("--topic", last.id), ("--time", when), time=when
            )
        elif last and last.id in plan.origins and name not in plan.next_points:
            report = difference if is_whole and last.is_kept else notice
            yield report(FindingKind.AS_OF, name, why="left out", time=when)
    for name in plan.after.description.unreadable if plan.after else ():
        if name in restored and name not in plan.next_points:
            when = iso(plan.point.description.taken_ms)
            yield notice(FindingKind.AS_OF, name, why="unreadable later", time=when)


async def _uncompacted(
    repository: Repository, keys: PackedList[str], plan: RestorePlan
) -> dict[str, int]:
    compacted = {
        topic_id: origin.position
        for topic_id, origin in plan.origins.items()
        if origin.before and origin.topic.is_compacted
        if origin.topic.name != plan.description.registry
    }
    points = {id(each): each for each in plan.next_points.values()}.values()
    later = {
        topic.id: point.description.taken_ms
        for point in sorted(points, key=lambda each: each.description.taken_ms, reverse=True)
        for topic in point.description.topics
        if topic.id in compacted and not topic.is_compacted
    }
    return later | await history.last_uncompacted(repository, keys, compacted)


def _wrong_clocks(keys: PackedList[str], index: int) -> list[CopyFinding]:
    chosen_ms = layout.time_of(keys[max(0, index)])
    for number, key in enumerate(keys):
        ahead_ms = layout.time_of(key) - chosen_ms
        if (ahead_ms if number < index else -ahead_ms) > history.CLOCK_ERROR_MS:
            return [
                notice(FindingKind.WRONG_CLOCK, time=iso(chosen_ms), other=iso(layout.time_of(key)))
            ]
    return []


async def _look_for_accidents(
    accidents: Accidents, plan: RestorePlan, choice: RestoreSelection
) -> None:
    """Add findings about data that was lost before the newest recovery point to the plan.

    Raises CopyRefused if there is such a loss, and the restore would bring no records at all.
    """
    found = [] if choice.topics else await accidents.of_cluster()
    found += await accidents.of_topics({*plan.origins}, all_records=choice.all_records)
    losses = [each for each in plan.findings if each.kind is FindingKind.LEFT_OUT] + found
    losses = [each for each in losses if each.is_difference or each.kind is FindingKind.EMPTIED]
    as_it_is = notice(FindingKind.AS_IT_IS, "", ("--time", iso(plan.point.description.taken_ms)))
    if losses and not _has_records(plan.description.topics, plan):
        raise NoRecords(losses[0], as_it_is)
    plan.findings += found
    if any(each.is_difference for each in found):
        plan.findings.append(as_it_is)


def _has_records(topics: Iterable[SourceTopic], plan: RestorePlan) -> bool:
    return any(offsets_of(topic) for topic in topics if topic.name != plan.description.registry)


def _name_omissions(plan: RestorePlan) -> None:
    """Add a finding to the restore's plan for everything that the backed-up cluster had and its
    recovery point lacks.

    An omission makes the restore count as inexact if more permissions or a passphrase would have
    avoided it. Otherwise it is only informational.
    """
    description, names = plan.description, {topic.name for topic in plan.description.topics}
    absent_topics = [str(fault) for fault in plan.point.faults if fault.topic not in names]
    for text in dict.fromkeys([*description.omitted, *absent_topics]):
        report = notice if cannot_be_exported(text) else difference
        plan.findings.append(report(FindingKind.NOT_SAVED, what=text))


def _check(
    topics: list[SourceTopic], plan: RestorePlan, choice: RestoreSelection, *, is_early: bool
) -> None:
    names = [topic.name for topic in topics]
    if twice := [name for name in names if names.count(name) > 1] if choice.topics else []:
        raise CopyRefused(f"two topics would be called {twice[0]}: give one another name")
    if is_early:
        first = iso(plan.point.description.taken_ms)
        if not _has_records(topics, plan):
            raise CopyRefused(
                f"the backup has no records of that time; it was first made at {first}"
            )
        plan.findings.append(notice(FindingKind.BACKUP_BEGINS, time=first))


def _origins(
    before: RecoveryPoint | None, after: RecoveryPoint | None, index: int
) -> list[TopicOrigin]:
    """List the topics in either of two recovery points, sorted by name, each with the points that
    contain it. If a topic was deleted and recreated between the points, the earlier topic is
    listed."""
    later = {topic.id: topic for topic in after.description.topics} if after else {}
    found = {topic.name: TopicOrigin(topic, None, after, index) for topic in later.values()}
    if before:
        for topic in before.description.topics:
            found[topic.name] = TopicOrigin(
                topic, before, after if topic.id in later else None, index
            )
    return [found[name] for name in sorted(found)]


async def _named(
    repository: Repository,
    keys: PackedList[str],
    plan: RestorePlan,
    present: list[TopicOrigin],
    wanted: str,
    position: int,
    skips_damage: bool,
) -> TopicOrigin:
    """Find the topic that the user wants to restore, by the name or id `wanted`. If it is not among
    the `present` topics, search earlier recovery points for the most recently deleted match, and
    then later ones. Raises BackupMissing if there is none."""
    for origin in present:
        if wanted in (origin.topic.name, origin.topic.id):
            return origin
    for deleted in reversed(plan.point.deleted):
        if wanted in (deleted.name, deleted.id) and deleted.last_point >= keys[0]:
            last = sum(key <= deleted.last_point for key in keys) - 1
            index, point = last, plan.last_points.get(keys[last])
            if point is None:
                earlier = repository.packed(str, islice(keys, last + 1))
                index, point, _ = await _points(
                    repository, earlier, RestoreSelection(skips_damage=skips_damage), plan.findings
                )
                assert point is not None
                point = plan.last_points.setdefault(keys[index], point)
            if not deleted.is_left_out or deleted.name not in plan.point.description.left_out:
                why = "left out" if deleted.is_left_out else "deleted"
                when = iso(point.description.taken_ms)
                plan.findings.append(notice(FindingKind.AS_OF, deleted.name, why=why, time=when))
            for topic in point.description.topics:
                if topic.id == deleted.id:
                    return TopicOrigin(topic, point, None, index)
    for later in {id(each): each for each in plan.next_points.values()}.values():
        for topic in later.description.topics:
            if wanted in (topic.name, topic.id) and plan.next_points.get(topic.name) is later:
                return TopicOrigin(topic, None, later, position)
    raise BackupMissing(
        f"the backup has no topic {wanted}: `quorate backup list --topics` shows them"
    )


async def _holdings(
    repository: Repository,
    keys: PackedList[str],
    plan: RestorePlan,
    choice: RestoreSelection,
    merged: set[str],
) -> Holdings:
    """Return what the backup has of the chosen topics for the time. The time of a recovery point
    gives exactly that point. `merged` has the id of the registry's topic, if that is chosen."""
    found: Holdings = {}
    time_ms = choice.time_ms
    is_listed = any(layout.time_of(key) == time_ms for key in keys)
    for index in {origin.position for origin in plan.origins.values()}:
        origins = [origin for origin in plan.origins.values() if origin.position == index]
        before = next((origin.before for origin in origins if origin.before), None)
        saved = holdings_in(before, index) if before else {}
        held = {
            at: saved.get(at) or Holding(origin.topic.name)
            for origin in origins
            for at in origin.partitions()
        }
        if not (is_listed and before):
            await extend_to_time(repository, keys, index, held, time_ms)
        elif any(own.is_partial for own in held.values()):
            plan.findings.append(notice(FindingKind.POINT_PARTIAL))
        found |= held
    if time_ms is not None:
        compacted = {id for id, each in plan.origins.items() if each.topic.is_compacted}
        tables = compacted - plan.uncompacted_ms.keys()
        for at, own in found.items():
            # Schemas are read from the old copy and then from the new one.
            if at.topic_id in merged and own.successor and not own.successor.is_partial:
                found[at] = as_complete(own)
                found[at].supplier = own.successor.supplier
        copied_anew = [at for at, own in found.items() if own.successor]
        choose = partial(best_copy, repository, skips_damage=choice.skips_damage)
        best = await repository.each(
            partial(
                choose,
                at,
                found[at],
                time_ms,
                is_table=at.topic_id in tables,
                was_compacted=at.topic_id in compacted,
            )
            for at in copied_anew
        )
        found.update(zip(copied_anew, best, strict=True))
    # The schemas of the records are in the point that has the last of them.
    points: dict[int, RecoveryPoint] = {}
    for topic_id, origin in plan.origins.items():
        last = max([found[at].supplier for at in origin.partitions()], default=-1)
        if last > origin.position:
            points[last] = points.get(last) or await repository.point(keys[last])
            plan.origins[topic_id] = origin._replace(after=points[last])
    return found


async def _planned(
    repository: Repository,
    keys: PackedList[str],
    plan: RestorePlan,
    origin: TopicOrigin,
    choice: RestoreSelection,
    held: Holdings,
) -> SourceTopic:
    topic = origin.topic
    if choice.all_records:
        plan.generations[topic.id] = await repository.folders(f"{layout.RECORDS}/{topic.id}")
    findings: dict[SourcePartition, list[CopyFinding]] = {at: [] for at in origin.partitions()}
    spans = await repository.each(
        partial(_partition, repository, keys, plan, held[at], choice, at, own)
        for at, own in findings.items()
    )
    plan.findings += chain(*findings.values())
    while len(spans) > len(topic.partitions) and spans[-1].start == spans[-1].end:
        spans.pop()  # it was added after the time
    faults = origin.before.faults if origin.before else []
    for fault in faults:
        # Other points may have what was unavailable.
        if (
            fault.topic != topic.name
            or fault.is_copied_anew
            or fault.kind is CopyFaultKind.UNAVAILABLE
        ):
            continue
        if fault.kind is CopyFaultKind.TOMBSTONES:
            plan.findings.append(difference(FindingKind.FAULT, topic.name, fault=str(fault)))
        else:
            plan.findings.append(difference(FindingKind.BEHIND, topic.name, reason=str(fault)))
    if origin.after and topic.is_compacted and topic.name != plan.description.registry:
        plan.findings.append(notice(FindingKind.COMPACTED, topic.name))
    # The delay state of a later point counts records as delivered that the restored target topic
    # will not contain. So a state from after the chosen time is not used.
    delay_states = topic.delay_states if origin.before else [None] * len(topic.delay_states)
    return replace(topic, partitions=list(spans), delay_states=delay_states)


async def _partition(
    repository: Repository,
    keys: PackedList[str],
    plan: RestorePlan,
    held: Holding,
    choice: RestoreSelection,
    topic_partition: SourcePartition,
    findings: list[CopyFinding],
) -> OffsetSpan:
    """Choose the backup's segments from which one partition is restored, store them in `plan`, and
    return the offset range to restore.

    For example, the recovery point before the requested time ends at offset 100, and the one after
    it at 150. Everything below 100 is restored, whatever its timestamps. From there the range
    extends to the first record that is later than the requested time.
    """
    where = f"{held.topic}-{topic_partition.partition}"
    reason = str(held.fault or f"{where}: offsets from {held.end} on are not copied yet")

    def differs(kind: FindingKind, *cures: Cure, **facts: object) -> None:
        number = topic_partition.partition
        findings.append(difference(kind, held.topic, *cures, partition=number, **facts))

    if (copy := held.copy) is None:
        plan.segments[topic_partition] = repository.packed(BackupSegment)
        differs(FindingKind.NEVER_READ)
        differs(FindingKind.BEHIND, reason=reason)
        return OffsetSpan(0, 0)
    segments = await repository.segments(layout.folder_of(topic_partition, copy.generation))
    plan.used_generations[topic_partition] = copy.generation
    start, end = held.start, held.end
    extra = repository.packed(BackupSegment)
    if choice.all_records:
        extra = await _deleted_records(repository, plan, topic_partition, segments, copy, start)
        if lacking := [offsets_text(each.start, each.end) for each in extra if not each.key]:
            differs(FindingKind.GAP, offsets=", ".join(lacking))
    if choice.time_ms is not None and held.source_end_min < end:
        later = OffsetSpan(max(start, held.source_end_min), end)
        end, damage = await cut(repository, segments, later, choice.time_ms)
        if damage is not None:
            if not choice.skips_damage:
                raise BackupDamaged(f"{where}: {damage.text}")
            differs(FindingKind.MAY_END_EARLY, damage=damage.text)
    if held.skipped:
        differs(FindingKind.GAP, offsets=offsets_text(held.skipped.start, held.skipped.stop))
    if end == held.end and held.obstacle:
        times = [iso(layout.time_of(keys[each.supplier])) for each in (held, *held.successors())]
        # The source may have deleted some of the records by the point that has the last of them.
        topic_id = topic_partition.topic_id
        cures = [plan.options_for(topic_id, "--time", each, "--all-records") for each in times[1:]]
        as_with = f", as with --time {times[0]}" if held.supplier >= 0 else ""
        differs(FindingKind.NOT_CONTINUED, *cures, why=held.obstacle, end=end, as_with=as_with)
    elif end == held.end and held.is_partial and held.is_held_back:
        number = topic_partition.partition
        findings.append(notice(FindingKind.OPEN_TRANSACTION, held.topic, partition=number, end=end))
    elif end == held.end and held.is_partial:
        differs(FindingKind.BEHIND, reason=reason)
    chosen = plan.segments[topic_partition] = repository.packed(
        BackupSegment, chain(extra, cover(segments, start, end))
    )
    missing = next((each for each in chosen if not each.key and not each.is_extra), None)
    if missing and not choice.skips_damage:
        text = absent(missing.start, missing.end).text
        raise BackupDamaged(
            f"{where}: {text}; --skip-damaged restores the rest, or try an earlier --time"
        )
    return OffsetSpan(extra[0].start if extra else start, end)


async def _deleted_records(
    repository: Repository,
    plan: RestorePlan,
    topic_partition: SourcePartition,
    own: PackedList[BackupSegment],
    copy: layout.PartitionCopy,
    log_start: int,
) -> PackedList[BackupSegment]:
    """Return the backup's segments with records that the source had already deleted (those below
    the partition's log start offset), for `--all-records`. Older copies of the partition in the
    backup are searched too."""
    copies = [own]
    if copy.first:
        for name in plan.generations[topic_partition.topic_id]:
            partition, _, generation = name.partition("_")
            if (
                partition == str(topic_partition.partition)
                and generation.isdigit()
                and int(generation) < copy.generation
            ):
                copies.append(
                    await repository.segments(layout.folder_of(topic_partition, int(generation)))
                )
    found = (
        each._replace(start=max(start, each.start), end=min(end, each.end), is_extra=True)
        for segments, start, end in (
            (merge(*copies), 0, copy.first),
            (iter(own), copy.first, log_start),
        )
        for each in cover(segments, start, end)
    )
    return repository.packed(BackupSegment, dropwhile(lambda each: not each.key, found))
