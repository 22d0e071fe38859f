"""Names the records that a backup has, and that `restore --all-records` does not keep.

A partition that is copied anew after a compaction has fewer records than its older copy. The two
are never merged, because a tombstone between them may be in neither.
"""

from __future__ import annotations

from functools import partial
from typing import NamedTuple

from metadata.input.dates import iso
from partitions.copy.backup import history, layout
from partitions.copy.backup.layout import RecoveryPoint
from partitions.copy.backup.packed import PackedList
from partitions.copy.backup.plan import RestorePlan
from partitions.copy.backup.repository import Repository
from partitions.copy.backup.stored_copies import StoredCopy
from partitions.copy.findings import FindingKind, difference, notice
from partitions.copy.model import OffsetSpan, SourcePartition, SourceTopic
from partitions.copy.retention import KEEP_OPTIONS


class _OlderCopy(NamedTuple):
    generation: int
    time_ms: int
    """The time of the last recovery point that uses the copy."""
    end: int
    was_uncompacted: bool


async def report_older_copies(
    repository: Repository, keys: PackedList[str], plan: RestorePlan
) -> None:
    """Add a finding to the plan for each topic of which an older copy has more records."""
    topics = [
        topic
        for topic in plan.description.topics
        if topic.name != plan.description.registry and _has_other_copies(plan, topic)
    ]
    older = await _older_copies(repository, keys, plan, {topic.id for topic in topics})
    for topic in topics:
        found = await repository.each(
            partial(_with_more, repository, plan, at, span, older[at])
            for at, span in topic.spans()
            if span and at in older
        )
        name = plan.origins[topic.id].topic.name
        for time_ms, was_uncompacted in sorted({each for own in found for each in own}):
            cure = plan.options_for(topic.id, "--time", iso(time_ms), "--all-records")
            if was_uncompacted:
                copy = "its copy from before it was compacted"
                plan.findings.append(difference(FindingKind.OLDER_COPY, name, cure, copy=copy))
            else:
                # `--all-records` only turns compaction off if a point has the topic without it.
                cure += KEEP_OPTIONS
                plan.findings.append(
                    notice(FindingKind.OLDER_COPY, name, cure, copy="an older copy")
                )


def _has_other_copies(plan: RestorePlan, topic: SourceTopic) -> bool:
    used = {f"{at.partition}_{plan.used_generations.get(at)}" for at, _ in topic.spans()}
    return not used.issuperset(plan.generations[topic.id])


async def _older_copies(
    repository: Repository, keys: PackedList[str], plan: RestorePlan, ids: set[str]
) -> dict[SourcePartition, dict[int, _OlderCopy]]:
    """Find the copies that earlier recovery points use and the plan does not, by generation."""
    found: dict[SourcePartition, dict[int, _OlderCopy]] = {}

    def visit(index: int, point: RecoveryPoint) -> int:
        state = []
        for topic, at, copy, span in point.partitions():
            if topic.id not in ids or index > plan.origins[topic.id].position:
                continue
            is_uncompacted = not topic.is_compacted
            state.append((at, copy.generation, is_uncompacted))
            if copy.generation != plan.used_generations.get(at):
                seen = _OlderCopy(
                    copy.generation, point.description.taken_ms, span.end, is_uncompacted
                )
                known = found.setdefault(at, {}).get(copy.generation, seen)
                found[at][copy.generation] = max(known, seen)._replace(
                    was_uncompacted=is_uncompacted or known.was_uncompacted
                )
        return hash(tuple(state))

    positions = {plan.origins[topic_id].position for topic_id in ids} - {-1}
    await history.sample(repository, keys, positions, visit)
    return found


async def _with_more(
    repository: Repository,
    plan: RestorePlan,
    partition: SourcePartition,
    restored: OffsetSpan,
    copies: dict[int, _OlderCopy],
) -> list[tuple[int, bool]]:
    """Return the times of older copies with more records, and whether they precede compaction.

    The newest copy of each kind is enough, because its restore names the next one.
    """
    planned = StoredCopy(repository, plan.segments[partition])
    topic = plan.origins[partition.topic_id].topic
    newest: dict[bool, int] = {}
    for copy in sorted(copies.values(), reverse=True):
        if newest and not copy.was_uncompacted:
            continue
        folder = layout.folder_of(partition, copy.generation)
        was_compacted = topic.is_compacted or not copy.was_uncompacted
        segments = await repository.segments(folder)
        stored = StoredCopy(repository, segments, was_compacted=was_compacted)
        span = OffsetSpan(0, copy.end)
        is_contradicted = await stored.contradicts(planned, span)
        if is_contradicted or await stored.has_more_than(planned, span):
            # In one log, only compaction removes records, even if no point shows that setting.
            is_same_log = not is_contradicted and copy.end <= restored.end
            is_compacted = is_same_log or partition.topic_id in plan.uncompacted_ms
            precedes_compaction = copy.was_uncompacted and is_compacted
            newest.setdefault(precedes_compaction, copy.time_ms)
            if precedes_compaction:
                break
    return [(time_ms, precedes_compaction) for precedes_compaction, time_ms in newest.items()]
