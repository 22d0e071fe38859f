"""Decides which groups a restore brings back, and at which offsets."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import islice

from msgspec.structs import replace

from partitions.clients.copy.backup.layout import RecoveryPoint
from partitions.clients.copy.backup.plan import Interval, RestorePlan
from partitions.clients.copy.findings import (
    CopyFinding,
    Cure,
    FindingKind,
    command,
    difference,
    notice,
)
from partitions.clients.copy.model import (
    CopiedGroup,
    CopiedOffset,
    CopyFaultKind,
    SourcePartition,
    SourceTopic,
)
from partitions.protocol.internal_topics import CONSUMER_OFFSETS


def plan_groups(plan: RestorePlan) -> tuple[list[CopiedGroup], list[CopyFinding]]:
    """Return the consumer and share groups to restore, and the findings about their offsets.

    If the user restores only some topics, a group is included if it has begun to read one of them,
    is the queue of one, or has the same name as one.
    """
    base = plan.points.base
    supplied: dict[int, tuple[RecoveryPoint, set[str]]] = {base.index: (base, set())}
    for topic_id, source in plan.sources.items():
        _, ids = supplied.setdefault(source.offsets_from.index, (source.offsets_from, set()))
        ids.add(topic_id)
    found: dict[str, CopiedGroup] = {}
    findings: list[CopyFinding] = []
    for index, (point, ids) in supplied.items():
        is_whole = index == base.index and not plan.choice.topics
        if not is_whole:  # Otherwise all omissions of the point are named.
            lacking = [str(fault) for fault in point.faults if fault.topic == CONSUMER_OFFSETS]
            findings += [difference(FindingKind.NOT_SAVED, what=text) for text in lacking]
        names = {plan.sources[topic_id].topic.name for topic_id in ids}
        by_name = {topic.name: topic.id for topic in point.description.topics}
        for group in point.description.groups:
            own = [each for each in group.offsets if each.topic_id in ids]
            of_queue = [each for each in group.topics_of_queue(by_name) if each in ids]
            if group.is_share:
                own += _in_added_partitions(plan, {each.topic_id for each in own})
            starts = {} if group.is_share else _starts(plan, group, ids)
            if own or starts or of_queue or group.name in names or is_whole:
                kept, about = _within(plan, group, own)
                findings += about
                known = found.get(group.name)
                offsets = [*known.offsets, *kept] if known else kept
                is_share = group.is_share if own or not known else known.is_share
                of_queue += (known.queue_topics or []) if known else []
                found[group.name] = replace(
                    known or group,
                    is_share=is_share,
                    offsets=offsets,
                    queue_topics=of_queue or None,
                    starts=(known.starts if known else {}) | starts,
                )
    for interval in plan.intervals():
        _add_first_offsets(found, interval)
    return list(found.values()), findings


def _starts(plan: RestorePlan, group: CopiedGroup, ids: Collection[str]) -> dict[str, list[int]]:
    """Return a consumer group's starts in these topics, with the partitions that were added after
    its point."""
    found = {}
    for topic_id in sorted({*group.starts, *[each.topic_id for each in group.offsets]} & {*ids}):
        count = len(plan.sources[topic_id].topic.partitions)
        added = range(count, len(plan.topics[topic_id].partitions))
        if added or topic_id in group.starts:
            found[topic_id] = sorted({*group.starts.get(topic_id, ()), *added})
    return found


def with_commits(
    plan: RestorePlan, groups: Iterable[CopiedGroup], *, only_first: bool = False
) -> list[CopiedGroup]:
    """Return the groups with the offsets that the restored transactions have committed. With
    `only_first`, offsets that they have already stay."""
    found = {group.name: group for group in groups}
    offsets: dict[str, dict[SourcePartition, CopiedOffset]] = {}
    for (name, at), commit in plan.transactions.commits.items():
        group, spans = found.get(name, CopiedGroup(name)), plan.topics[at.topic_id].partitions
        span = spans[at.partition] if at.partition < len(spans) else None
        if span is None or (group.is_share and group.offsets):
            continue
        if name not in offsets:
            offsets[name] = offsets_in(group, plan.topics)
        own = offsets[name]
        if only_first and at in own:
            continue
        if commit and commit.offset.offset >= 0:
            own[at] = replace(commit.offset, offset=min(commit.offset.offset, span.end))
        elif commit:
            own.pop(at, None)
        elif plan.points.is_early and at in own:  # The first point's offset is of a later time.
            own[at] = CopiedOffset(*at, span.start)
    for name, own in offsets.items():
        if own or name in found:
            group = found.get(name, CopiedGroup(name))
            found[name] = replace(group, is_share=False, offsets=[*own.values()])
    return list(found.values())


def _in_added_partitions(plan: RestorePlan, ids: Iterable[str]) -> Iterator[CopiedOffset]:
    """Yield a share group's offsets for the partitions that were added after its point. The target
    cannot tell that they were, so without offsets the group would skip their records."""
    for topic_id in sorted(ids):
        count = len(plan.sources[topic_id].topic.partitions)
        for at, span in islice(plan.topics[topic_id].spans(), count, None):
            yield CopiedOffset(*at, span.start if span else 0)


def to_earliest(
    group: str, partitions: Iterable[SourcePartition], topics: Mapping[str, SourceTopic]
) -> Cure:
    """Return the command that moves a group to the start of exactly these restored partitions."""
    numbers: dict[str, list[str]] = {}
    for topic_id, number in sorted(partitions):
        numbers.setdefault(topic_id, []).append(str(number))
    options: list[str] = []
    for topic_id, own in numbers.items():
        name, is_whole = topics[topic_id].name, len(own) == len(topics[topic_id].partitions)
        options += ["--topic", name if is_whole else f"{name}:{','.join(own)}"]
    return command("group reset-offsets", group, *options, "--to-earliest", "--execute")


def _add_first_offsets(groups: dict[str, CopiedGroup], interval: Interval) -> None:
    """Let the groups of `after` start at the beginning of partitions that were new or empty before.

    Without an offset, a group may skip the records. With this one, it only repeats its work since
    `before`, as all groups do. A queue that was created between the points also gets its settings.
    """
    before, after, topics = interval
    saved = {at: span for topic in before.description.topics for at, span in topic.spans()}
    unseen = {*before.description.left_out, *before.description.unreadable}
    seen = [t for t in after.description.topics if t.id in topics and t.name not in unseen]
    behind = {fault.topic for fault in before.faults if fault.kind is CopyFaultKind.UNAVAILABLE}
    starts = {}
    for topic in seen:
        for at, span in topics[topic.id].spans():
            old = saved.get(at)
            was_empty = old and old.start == old.end and topic.name not in behind
            if span and span.start < span.end and (was_empty or at not in saved):
                starts[at] = old.end if old else span.start
    created = {topic.name for topic in seen if topic.id not in before.copies}
    earlier = {group.name: group for group in before.description.groups}
    by_name = {topic.name: topic.id for topic in after.description.topics}
    new_ids = {by_name[name] for name in created}
    for later in after.description.groups:
        known = earlier.get(later.name, later)
        if known.offsets and known.is_share != later.is_share:
            continue
        group = groups.get(later.name) or replace(known, offsets=[], queue_topics=None, starts={})
        lacking = offsets_in(later, topics).keys() - offsets_in(group, topics).keys()
        added = [CopiedOffset(*at, starts[at]) for at in sorted(lacking) if at in starts]
        of_queue = new_ids.intersection(later.topics_of_queue(by_name))
        begun = {
            topic_id: sorted({*group.starts.get(topic_id, ()), *fresh})
            for topic_id, numbers in later.starts.items()
            if (fresh := [n for n in numbers if (topic_id, n) in starts])
        }
        if added or begun or of_queue or later.name in created:
            groups[later.name] = replace(
                group,
                is_share=later.is_share,
                offsets=[*group.offsets, *added],
                queue_topics=sorted(of_queue.union(group.queue_topics or ())) or None,
                starts=group.starts | begun,
            )


def offsets_in(group: CopiedGroup, ids: Collection[str]) -> dict[SourcePartition, CopiedOffset]:
    """Return a group's offsets in the topics with these ids."""
    return {SourcePartition(e.topic_id, e.partition): e for e in group.offsets if e.topic_id in ids}


def _within(
    plan: RestorePlan, group: CopiedGroup, offsets: Iterable[CopiedOffset]
) -> tuple[list[CopiedOffset], list[CopyFinding]]:
    """Return a group's offsets, each lowered to the restored end of its partition, and findings."""
    name, topics = group.name, plan.topics
    kept, too_new, found = [], [], []
    for each in offsets:
        topic = topics[each.topic_id]
        span = topic.partitions[each.partition] if each.partition < len(topic.partitions) else None
        if span is None:
            continue
        where = f"{topic.name}-{each.partition}"
        if plan.sources[topic.id].is_new:
            if span.start < min(each.offset, span.end):
                too_new.append(SourcePartition(topic.id, each.partition))
        elif each.offset > span.end:
            found.append(
                difference(
                    FindingKind.GROUP_PAST_END, name, where=where, offset=each.offset, end=span.end
                )
            )
        if each.done:
            found.append(
                difference(FindingKind.REDELIVERED, name, where=where, repeats=each.repeats_text)
            )
        if group.is_share and each.offset < span.end:
            found.append(notice(FindingKind.COUNTS_RESTART))
        kept.append(replace(each, offset=min(each.offset, span.end)))
    if too_new:
        found.append(notice(FindingKind.GROUP_TOO_NEW, name, to_earliest(name, too_new, topics)))
    return kept, found
