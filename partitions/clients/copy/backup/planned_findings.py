"""Derives from a restore's plan what the user should know about it. Only `_accidents` reads."""

from collections.abc import Iterator
from itertools import takewhile

from metadata.input.dates import iso
from partitions.clients.copy.backup import history, layout
from partitions.clients.copy.backup.loss_warnings import Accidents
from partitions.clients.copy.backup.packed import PackedList
from partitions.clients.copy.backup.plan import RestorePlan
from partitions.clients.copy.backup.planned_points import ClusterPoints, TopicSource
from partitions.clients.copy.cluster.describing import cannot_be_exported
from partitions.clients.copy.findings import CopyFinding, Cure, FindingKind, difference, notice
from partitions.clients.copy.model import CopyFaultKind, CopyRefused, SourcePartition, offsets_text


class NoRecords(CopyRefused):
    """The newest recovery point already has the accident, and no records."""

    def __init__(self, loss: CopyFinding, as_it_is: CopyFinding) -> None:
        super().__init__(
            f"after this restore there would be no records, because {loss}; {as_it_is}"
        )
        self.loss = loss


async def findings_of(backup: history.RecoveryPoints, plan: RestorePlan) -> list[CopyFinding]:
    """Return the findings about the plan's points and records. Raises NoRecords."""
    found = [*_of_points(plan, backup.keys)]
    for source in plan.sources.values():
        for partition in source.partitions():
            found += _of_partition(plan, backup.keys, partition)
        found += _of_topic(source)
    if plan.doubt:
        found.append(difference(FindingKind.SPLIT_TRANSACTION, why=plan.doubt.value))
    if plan.points.is_early:
        found.append(notice(FindingKind.BACKUP_BEGINS, time=plan.points.base.time))
    found += _left_out(plan, backup.keys[0])
    return [*found, *_unreadable_later(plan), *await _accidents(backup, plan), *_omissions(plan)]


def _of_points(plan: RestorePlan, keys: PackedList[str]) -> Iterator[CopyFinding]:
    """Report where the selected points are not simply those of the chosen time."""
    points, time_ms, base = plan.points, plan.choice.time_ms, plan.points.base.description
    yield from _damage(points)
    if time_ms is not None:
        yield from _wrong_clocks(keys, -1 if points.is_early else points.base.index)
        if not points.after and not points.is_early and time_ms > base.taken_ms:
            yield notice(FindingKind.BACKUP_ENDS, time=points.base.time)
    for source in plan.sources.values():
        for gone, last in source.searches:
            yield from _damage(last)
            if not gone.is_left_out or gone.name not in base.left_out:
                why = "left out" if gone.is_left_out else "deleted"
                yield notice(FindingKind.AS_OF, gone.name, why=why, time=last.base.time)
    if points.is_exact and any(held.is_partial for held in plan.records.holdings.values()):
        yield notice(FindingKind.POINT_PARTIAL)


def _damage(points: ClusterPoints) -> list[CopyFinding]:
    when = points.base.time
    return [difference(FindingKind.POINT_DAMAGED, damage=text, time=when) for text in points.damage]


def _wrong_clocks(keys: PackedList[str], index: int) -> Iterator[CopyFinding]:
    chosen_ms = layout.time_of(keys[max(0, index)])
    for number, time_ms in enumerate(map(layout.time_of, keys)):
        ahead_ms = time_ms - chosen_ms
        if (ahead_ms if number < index else -ahead_ms) > history.CLOCK_ERROR_MS:
            yield notice(FindingKind.WRONG_CLOCK, time=iso(chosen_ms), other=iso(time_ms))
            return


def _of_topic(source: TopicSource) -> Iterator[CopyFinding]:
    topic, point = source.topic, source.settings_from
    faults = [] if source.is_new else [each for each in point.faults if each.topic == topic.name]
    for fault in faults:
        if fault.is_copied_anew or fault.kind is CopyFaultKind.UNAVAILABLE:
            continue  # Other points may have what was unavailable.
        if fault.kind is CopyFaultKind.TOMBSTONES:
            yield difference(FindingKind.FAULT, topic.name, fault=str(fault))
        else:
            yield difference(FindingKind.BEHIND, topic.name, reason=str(fault))
    is_in_later_point = source.is_new or source.latest.index != point.index
    is_registry = topic.name == source.cluster.base.description.registry
    if is_in_later_point and topic.is_compacted and not is_registry:
        yield notice(FindingKind.COMPACTED, topic.name)


def _of_partition(
    plan: RestorePlan, keys: PackedList[str], at: SourcePartition
) -> Iterator[CopyFinding]:
    held, (span, segments, damage) = plan.records.holdings[at], plan.ranges[at]
    where = f"{held.topic}-{at.partition}"
    reason = str(held.fault or f"{where}: offsets from {held.end} on are not copied yet")

    def differs(kind: FindingKind, *cures: Cure, **facts: object) -> CopyFinding:
        return difference(kind, held.topic, *cures, partition=at.partition, **facts)

    if held.copy is None:
        yield differs(FindingKind.NEVER_READ)
        yield differs(FindingKind.BEHIND, reason=reason)
        return
    extra = takewhile(lambda each: each.is_extra, segments)
    if lacking := [offsets_text(each.start, each.end) for each in extra if not each.key]:
        yield differs(FindingKind.GAP, offsets=", ".join(lacking))
    if damage:
        yield differs(FindingKind.MAY_END_EARLY, damage=damage)
    if held.skipped:
        yield differs(FindingKind.GAP, offsets=offsets_text(held.skipped.start, held.skipped.stop))
    if (end := span.end) != held.end:
        return  # The backup has records beyond the time.
    if held.obstacle:
        times = [iso(layout.time_of(keys[each.supplier])) for each in (held, *held.successors())]
        # The source may have deleted some of the records by the point that has the last of them.
        cures = [plan.options_for(at.topic_id, "--time", e, "--all-records") for e in times[1:]]
        as_with = f", as with --time {times[0]}" if held.supplier >= 0 else ""
        yield differs(
            FindingKind.NOT_CONTINUED, *cures, why=held.obstacle, end=end, as_with=as_with
        )
    elif held.lacks_final_records and (held.is_partial or not held.is_bounded):
        yield differs(FindingKind.HELD_BACK, end=end)
    elif held.is_partial and held.is_held_back:
        yield notice(FindingKind.OPEN_TRANSACTION, held.topic, partition=at.partition, end=end)
    elif held.is_partial:
        yield differs(FindingKind.BEHIND, reason=reason)


def _left_out(plan: RestorePlan, oldest_key: str) -> Iterator[CopyFinding]:
    """Report the topics that the recovery points around the time have left out.

    It is a difference if that may be a mistake: the backup had the topic, and no `--exclude` names
    it.
    """
    is_whole = not plan.choice.topics
    restored = {source.topic.name: topic_id for topic_id, source in plan.sources.items()}
    for name, last in sorted(_last_saved(plan.points, oldest_key).items()):
        may_be_mistake = is_whole and last and last.is_kept
        when = iso(layout.time_of(last.last_point)) if last else ""
        earlier = "--time", when
        if name not in restored:
            if may_be_mistake:
                yield difference(FindingKind.LEFT_OUT, name, ("--topic", name), earlier, time=when)
            elif is_whole:
                yield notice(FindingKind.NOT_SELECTED, name)
        elif last and last.id not in plan.sources and restored[name] not in plan.choice.topics:
            # The topic was created again while it was left out, perhaps after the time. The new one
            # is restored, and the user has not chosen it by its id.
            yield difference(FindingKind.LEFT_OUT, name, ("--topic", last.id), earlier, time=when)
        elif last and last.id in plan.sources and name not in plan.points.after_by_name:
            # It is restored as it was last saved, and no later point has what came after that.
            report = difference if may_be_mistake else notice
            yield report(FindingKind.AS_OF, name, why="left out", time=when)


def _last_saved(points: ClusterPoints, oldest_key: str) -> dict[str, layout.Deleted | None]:
    """Map each left-out name to where the backup last had that topic, or to None if nowhere."""
    found: dict[str, layout.Deleted | None] = {}
    for point in filter(None, (points.after, points.base)):
        had = {e.name: e for e in point.deleted if e.is_left_out and e.last_point >= oldest_key}
        found |= {name: had.get(name) for name in point.description.left_out}
    return found


def _unreadable_later(plan: RestorePlan) -> Iterator[CopyFinding]:
    """Report the restored topics that no point after the time could read."""
    points, restored = plan.points, {source.topic.name for source in plan.sources.values()}
    for name in points.after.description.unreadable if points.after else ():
        if name in restored and name not in points.after_by_name:
            yield notice(FindingKind.AS_OF, name, why="unreadable later", time=points.base.time)


async def _accidents(backup: history.RecoveryPoints, plan: RestorePlan) -> list[CopyFinding]:
    """Report data that was lost before the newest recovery point, if that is what is restored.

    Raises CopyRefused if there is such a loss, and the restore would bring no records at all.
    """
    choice, base = plan.choice, plan.points.base
    if plan.points.after or plan.points.is_early or choice.time_ms == base.description.taken_ms:
        return []
    earlier = Accidents(backup, base)
    found = [] if choice.topics else await earlier.of_cluster()
    found += await earlier.of_topics({*plan.sources}, all_records=choice.all_records)
    losses = [each for each in _left_out(plan, backup.keys[0]) if each.kind is FindingKind.LEFT_OUT]
    losses += [each for each in found if each.is_difference or each.kind is FindingKind.EMPTIED]
    as_it_is = notice(FindingKind.AS_IT_IS, "", ("--time", base.time))
    if losses and not plan.has_records(plan.topics.values()):
        raise NoRecords(losses[0], as_it_is)
    return [*found, as_it_is] if any(each.is_difference for each in found) else found


def _omissions(plan: RestorePlan) -> Iterator[CopyFinding]:
    """Report what a whole cluster had, and its recovery point lacks. That is a difference if more
    permissions or a passphrase would have avoided it, and otherwise a notice."""
    if plan.choice.topics:
        return
    base, names = plan.points.base, {topic.name for topic in plan.topics.values()}
    absent_topics = [str(fault) for fault in base.faults if fault.topic not in names]
    for text in dict.fromkeys([*base.description.omitted, *absent_topics]):
        report = notice if cannot_be_exported(text) else difference
        yield report(FindingKind.NOT_SAVED, what=text)
