"""Finds the records that retention may have deleted between two recovery points.

The copier takes a deletion for harmless if all groups had read the records, because Kafka Streams
and replays of dead letters delete such records routinely. But groups that keep up have also read
what retention deletes. The two differ in that retention keeps records for its whole time or size.
"""

from collections.abc import Awaitable, Callable, Mapping
from functools import cache
from math import inf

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

SizesOf = Callable[
    [Mapping[SourcePartition, OffsetSpan]], Awaitable[Mapping[SourcePartition, float]]
]
"""Returns the bytes that the source has of partitions, given the offsets that are copied. One that
is absent from the result may have any size."""


async def retention_gaps(
    before: RecoveryPoint, after: RecoveryPoint, now_ms: int, sizes_of: SizesOf
) -> list[CopyFault]:
    """Return a fault for each gap between two points that the topic's retention could have caused,
    unless `after` has one already."""
    saved, first_ends = positions_of(before), first_ends_of(before)
    earlier = {topic.id: topic for topic in before.description.topics}
    named = {(f.topic, f.partition) for f in after.faults if f.kind is CopyFaultKind.OVERTAKEN}
    later = {topic.id: topic for topic in after.description.topics}
    limits_of = cache(lambda topic_id: [_limits(each[topic_id]) for each in (earlier, later)])
    skipped = [
        (topic, partition, copy, span)
        for topic, partition, copy, span in after.partitions()
        if partition in saved and copy.first > saved[partition].offset
        if partition not in first_ends and (topic.name, partition.partition) not in named
    ]
    sizes = await sizes_of(
        {
            partition: span
            for topic, partition, _, span in skipped
            if any(limit_bytes >= 0 for _, limit_bytes in limits_of(topic.id))
        }
    )
    gaps = []
    for topic, partition, copy, _ in skipped:
        old = saved[partition]
        age_ms = now_ms - min(old.since_ms, before.description.taken_ms)
        # The source's log also has markers and aborted records, so it may be larger than the copy.
        size = 2 * sizes.get(partition, inf)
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
            gaps.append(
                CopyFault(
                    kind=CopyFaultKind.PURGED,
                    topic=topic.name,
                    partition=partition.partition,
                    start=old.offset,
                    end=copy.first,
                    text=f"no recovery point has {offsets_text(old.offset, copy.first)}, which "
                    f"{causes[-1]} may have deleted",
                    is_copied_anew=True,
                )
            )
    return gaps


def _limits(topic: SourceTopic) -> tuple[int, int]:
    return retention_ms(topic.effective), retention_bytes(topic.effective)
