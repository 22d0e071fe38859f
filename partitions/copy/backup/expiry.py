"""Predicts whether `retention.ms` would delete restored records as soon as their topic opens."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial

from partitions.copy.backup.history import CLOCK_ERROR_MS
from partitions.copy.backup.layout import BackupSegment
from partitions.copy.backup.plan import RestorePlan, RestoreSelection
from partitions.copy.backup.repository import Repository
from partitions.copy.backup.source import read_segment
from partitions.copy.model import CopyChunk, OffsetSpan, SourceTopic
from partitions.records import split_batches


async def expires_at_once(
    repository: Repository,
    plan: RestorePlan,
    choice: RestoreSelection,
    topic: SourceTopic,
    effective: Mapping[str, str],
) -> bool:
    """Return whether a topic that is restored with the settings `effective` would lose a whole log
    segment that had not expired at the recovery point.

    Brokers delete whole segments, so most topics have records that are older than their retention.
    Any such record counts only with `--all-records`, or if the point's time is of no use.
    """
    now_ms, age_ms = repository.network.wall_ms(), int(effective.get("retention.ms", -1))
    since_ms, point = now_ms - age_ms, plan.origins[topic.id].before
    if age_ms < 0 or not any(0 <= each.oldest_ms < since_ms for each in plan.of_topic(topic)):
        return False
    if choice.all_records or not point or point.description.taken_ms > now_ms + CLOCK_ERROR_MS:
        return True
    own_ms = int(topic.effective.get("retention.ms", -1))
    expires = own_ms >= 0 and "delete" in topic.effective.get("cleanup.policy", "delete")
    kept_ms = max(0, point.description.taken_ms - own_ms) if expires else 0
    loses = partial(_loses_a_segment, repository, effective, range(kept_ms, since_ms))
    works = [partial(loses, plan.segments[at], span) for at, span in topic.spans() if span]
    return any(await repository.each(works))


async def _loses_a_segment(
    repository: Repository,
    settings: Mapping[str, str],
    lost_ms: range,
    objects: Iterable[BackupSegment],
    span: OffsetSpan,
) -> bool:
    """Return whether retention reaches a log segment whose latest timestamp is in `lost_ms`.

    The batches are divided into log segments as a broker does it. An object is only read if a log
    segment begins or ends in it.
    """
    bytes_max, ms_max = (float(settings.get(key, "inf")) for key in ("segment.bytes", "segment.ms"))
    size, first_ms, latest_ms = 0, -1, -1

    def rolls(added: int, time_ms: int) -> bool:
        return not size or size + added > bytes_max or time_ms - first_ms > ms_max

    for stored in objects:
        parts = [(stored.size, stored.latest_ms)]
        if stored.size and (rolls(*parts[0]) or stored.end > span.end):
            read = await read_segment(repository, stored, span.start, span.end)
            if isinstance(read, CopyChunk):  # The copier reports damage.
                parts = [(each.size, each.max_timestamp) for each, _ in split_batches(read.batches)]
        for added, time_ms in parts:
            if rolls(added, time_ms):
                if latest_ms in lost_ms:
                    return True
                size, first_ms, latest_ms = 0, time_ms, -1
            size, latest_ms = size + added, max(latest_ms, time_ms)
            if latest_ms >= lost_ms.stop:
                return False
    return latest_ms in lost_ms
