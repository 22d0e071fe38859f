"""Names the records that a backup has, and that `restore --all-records` does not keep.

A partition that is copied anew after a compaction has fewer records than its older copy. The two
are never merged, because a tombstone between them may be in neither.
"""

from functools import partial
from typing import NamedTuple

from metadata.input.dates import iso
from partitions.clients.copy.backup import history, layout
from partitions.clients.copy.backup.history import NumberedPoint, RecoveryPoints
from partitions.clients.copy.backup.plan import RestorePlan
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.backup.stored_copies import StoredCopy
from partitions.clients.copy.findings import CopyFinding, FindingKind, difference, notice
from partitions.clients.copy.model import OffsetSpan, SourcePartition, SourceTopic
from partitions.clients.copy.retention import KEEP_OPTIONS


class _OlderCopy(NamedTuple):
    time_ms: int
    """The time of the last recovery point that uses the copy."""
    end: int
    was_uncompacted: bool


async def of_plan(backup: RecoveryPoints, plan: RestorePlan) -> list[CopyFinding]:
    """Return a finding for each topic of which an older copy has more records."""
    registry, findings = plan.points.base.description.registry, []
    topics = [t for t in plan.topics.values() if t.name != registry and _has_other_copies(plan, t)]
    older = await _older_copies(backup, plan, {topic.id for topic in topics})
    for topic in topics:
        found = await backup.repository.each(
            partial(_with_more, backup.repository, plan, at, older[at])
            for at, _ in topic.spans()
            if at in older
        )
        name = plan.sources[topic.id].topic.name
        for time_ms, was_uncompacted in sorted({each for own in found for each in own}):
            cure = plan.options_for(topic.id, "--time", iso(time_ms), "--all-records")
            if was_uncompacted:
                copy = "its copy from before it was compacted"
                findings.append(difference(FindingKind.OLDER_COPY, name, cure, copy=copy))
            else:
                # `--all-records` only turns compaction off if a point has the topic without it.
                cure += KEEP_OPTIONS
                findings.append(notice(FindingKind.OLDER_COPY, name, cure, copy="an older copy"))
    return findings


def _restored_generation(plan: RestorePlan, partition: SourcePartition) -> int | None:
    held = plan.records.holdings.get(partition)
    return held.copy.generation if held and held.copy else None


def _has_other_copies(plan: RestorePlan, topic: SourceTopic) -> bool:
    used = {f"{at.partition}_{_restored_generation(plan, at)}" for at, _ in topic.spans()}
    return not used.issuperset(plan.folders[topic.id])


async def _older_copies(
    backup: RecoveryPoints, plan: RestorePlan, ids: set[str]
) -> dict[SourcePartition, dict[int, _OlderCopy]]:
    """Find the copies that earlier recovery points use and the plan does not, by generation."""
    found: dict[SourcePartition, dict[int, _OlderCopy]] = {}

    def visit(point: NumberedPoint) -> int:
        state = []
        for topic, at, copy, span in point.partitions():
            if topic.id not in ids or point.index > plan.sources[topic.id].position:
                continue
            is_uncompacted = not topic.is_compacted
            state.append((at, copy.generation, is_uncompacted))
            if copy.generation != _restored_generation(plan, at):
                seen = _OlderCopy(point.description.taken_ms, span.end, is_uncompacted)
                known = found.setdefault(at, {}).get(copy.generation, seen)
                found[at][copy.generation] = max(known, seen)._replace(
                    was_uncompacted=is_uncompacted or known.was_uncompacted
                )
        return hash(tuple(state))

    positions = {plan.sources[topic_id].position for topic_id in ids} - {-1}
    await history.sample(backup, positions, visit)
    return found


async def _with_more(
    repository: Repository, plan: RestorePlan, at: SourcePartition, copies: dict[int, _OlderCopy]
) -> list[tuple[int, bool]]:
    """Return the times of older copies with more records, and whether they precede compaction.

    The newest copy of each kind is enough, because its restore names the next one.
    """
    planned = StoredCopy(repository, plan.ranges[at].segments)
    topic = plan.sources[at.topic_id].topic
    newest: dict[bool, int] = {}
    for generation, copy in sorted(copies.items(), reverse=True):
        if newest and not copy.was_uncompacted:
            continue
        folder = layout.folder_of(at, generation)
        was_compacted = topic.is_compacted or not copy.was_uncompacted
        segments = await repository.segments(folder)
        stored = StoredCopy(repository, segments, was_compacted=was_compacted)
        span = OffsetSpan(0, copy.end)
        is_contradicted = await stored.contradicts(planned, span)
        if is_contradicted or await stored.has_more_than(planned, span):
            # In one log, only compaction removes records, even if no point shows that setting.
            is_same_log = not is_contradicted and copy.end <= plan.ranges[at].span.end
            is_compacted = is_same_log or plan.became_compacted(at.topic_id)
            precedes_compaction = copy.was_uncompacted and is_compacted
            newest.setdefault(precedes_compaction, copy.time_ms)
            if precedes_compaction:
                break
    return [(time_ms, precedes_compaction) for precedes_compaction, time_ms in newest.items()]
