"""Finds the records that retention may have deleted between two recovery points.

The copier takes a deletion for harmless if all groups had read the records, because Kafka Streams
and replays of dead letters delete such records routinely. But groups that keep up have also read
what retention deletes. The two differ in that retention keeps records for its whole time or size.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import cache
from math import inf

from partitions.clients.copy.backup.layout import RecoveryPoint
from partitions.clients.copy.backup.points import first_ends_of, positions_of
from partitions.clients.copy.model import (
    ClusterDescription,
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
MeasureBytes = Callable[[Collection[SourcePartition]], Awaitable[dict[SourcePartition, float]]]
"""Asks the source how many bytes it has of these partitions."""


class GapFinder:
    """Follows the cycles of one backup process, to find the gaps before each recovery point."""

    def __init__(self) -> None:
        self.unreported: list[CopyFault] = []
        """The gaps before this process's points. The caller removes those that it has reported."""
        self.measure_bytes: MeasureBytes | None = None
        self._spans: Mapping[SourcePartition, OffsetSpan | None] = {}
        self._bytes = Counter[SourcePartition]()
        """What was stored of each partition since the last recovery point."""

    def begin(self, description: ClusterDescription) -> None:
        """Remember which offsets the source has at the start of a cycle."""
        self._spans = {at: span for topic in description.topics for at, span in topic.spans()}

    def count_stored(self, partition: SourcePartition, size: int) -> None:
        """Count the bytes of a segment that was stored."""
        self._bytes[partition] += size

    async def between(
        self, before: RecoveryPoint | None, after: RecoveryPoint, now_ms: int
    ) -> list[CopyFault]:
        """Return the gaps between the last point, if there is one, and the cycle's."""
        return await retention_gaps(before, after, now_ms, self._sizes_of) if before else []

    def published(self, gaps: list[CopyFault]) -> None:
        """End a cycle whose point was stored with these gaps."""
        self.unreported += gaps
        self._bytes.clear()

    async def _sizes_of(
        self, copies: Mapping[SourcePartition, OffsetSpan]
    ) -> dict[SourcePartition, float]:
        """Return the bytes that the source has of partitions whose copies have just skipped ahead.
        The source is asked about a copy that is unfinished, or was overtaken entirely."""
        sizes: dict[SourcePartition, float] = {}
        for partition, copied in copies.items():
            span = self._spans.get(partition)
            if span is None or span.start == span.end or copied.start < span.end <= copied.end:
                sizes[partition] = self._bytes[partition]
        if self.measure_bytes and (unknown := [each for each in copies if each not in sizes]):
            sizes |= await self.measure_bytes(unknown)
        return sizes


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
