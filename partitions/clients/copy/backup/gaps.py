"""Finds the records that retention may have deleted between two recovery points.

The copier takes a deletion for harmless if all groups had read the records, because Kafka Streams
and replays of dead letters delete such records routinely. But groups that keep up have also read
what retention deletes. The two differ in that retention keeps records for its whole time or size.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache

from partitions.clients.copy.backup.layout import RecoveryPoint
from partitions.clients.copy.backup.points import first_ends_of, positions_of
from partitions.clients.copy.model import (
    CopyFault,
    CopyFaultKind,
    OffsetSpan,
    SourcePartition,
    SourceTopic,
    offsets_text,
)
from partitions.clients.copy.retention import retention_bytes, retention_ms


def retention_gaps(
    before: RecoveryPoint,
    after: RecoveryPoint,
    now_ms: int,
    size_of: Callable[[SourcePartition, OffsetSpan], float],
) -> Iterator[CopyFault]:
    """Yield a fault for each gap between two points that the topic's retention could have caused,
    unless `after` has one already. `size_of` returns the bytes that `after` has of a partition."""
    saved, first_ends = positions_of(before), first_ends_of(before)
    earlier = {topic.id: topic for topic in before.description.topics}
    named = {(f.topic, f.partition) for f in after.faults if f.kind is CopyFaultKind.OVERTAKEN}
    later = {topic.id: topic for topic in after.description.topics}
    limits_of = cache(lambda topic_id: [_limits(each[topic_id]) for each in (earlier, later)])
    for topic, partition, copy, span in after.partitions():
        old = saved.get(partition)
        if old is None or copy.first <= old.offset or partition in first_ends:
            continue
        if (topic.name, partition.partition) in named:
            continue
        age_ms = now_ms - min(old.since_ms, before.description.taken_ms)
        # The source's log also has markers and aborted records, so it may be larger than the copy.
        size = 2 * size_of(partition, span)
        causes = [
            f"{key}={limit}"
            for limit_ms, limit_bytes in limits_of(topic.id)
            for key, limit, reached in (
                ("retention.ms", limit_ms, age_ms),
                ("retention.bytes", limit_bytes, size),
            )
            if 0 <= limit <= reached
        ]
        if causes:
            yield CopyFault(
                kind=CopyFaultKind.PURGED,
                topic=topic.name,
                partition=partition.partition,
                start=old.offset,
                end=copy.first,
                text=f"no recovery point has {offsets_text(old.offset, copy.first)}, which "
                f"{causes[-1]} may have deleted",
                is_copied_anew=True,
            )


def _limits(topic: SourceTopic) -> tuple[int, int]:
    return retention_ms(topic.effective), retention_bytes(topic.effective)
