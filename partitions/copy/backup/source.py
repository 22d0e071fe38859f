"""A backup as the source of a copy. It only reads."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Collection, Mapping
from functools import partial

from partitions.copy.backup.layout import Segment
from partitions.copy.backup.packed import Packed
from partitions.copy.backup.repository import Repository
from partitions.copy.batches import chunk_of
from partitions.copy.model import (
    Cause,
    Chunk,
    ClusterDescription,
    Damaged,
    Kind,
    Position,
    ReadBack,
    SourcePartition,
    Wanted,
    offsets_text,
)
from partitions.errors import KafkaError
from raftlog.thresholds import threshold

CHUNK_BYTES = threshold(4 * 1024 * 1024, tiny=(2000,))
SEGMENTS_MAX = threshold(256, tiny=(1,))
"""Of one read."""


class BackupSource:
    """Implements `Source`, for what a `Plan` has chosen."""

    def __init__(
        self,
        repository: Repository,
        description: ClusterDescription,
        segments: Mapping[SourcePartition, Packed[Segment]],
        *,
        on_damage: Callable[[str], None] | None = None,
    ) -> None:
        """`segments` cover the offsets of each partition in `description`; one without a key is
        missing. With `on_damage`, what is lost becomes a gap, and that gets a sentence about it."""
        self._on_damage = on_damage
        self._repository = repository
        self._description = description
        self._segments = segments

    async def describe(self) -> ClusterDescription:
        """See `Source`."""
        return self._description

    async def hidden(self, names: Collection[str]) -> list[str]:
        """See `Source`."""
        return []

    async def check(
        self, positions: Mapping[SourcePartition, Position], read_back: ReadBack
    ) -> dict[SourcePartition, Position | Cause]:
        """See `Source`. A recovery point never changes."""
        return {}

    async def read(
        self, wanted: Mapping[SourcePartition, Wanted], bytes_max: int
    ) -> dict[SourcePartition, Chunk | Cause]:
        """See `Source`. Small segments are joined."""
        found: dict[SourcePartition, Chunk | Cause] = {}
        chosen: list[tuple[SourcePartition, Segment, int]] = []
        for partition, (position, end) in wanted.items():
            segments, at, size = self._segments[partition], position.offset, 0
            if at > end:
                text = f"the target has {offsets_text(end, at)}, which this restore has not"
                found[partition] = Cause(Kind.EXISTS, end, at, text)
            if bytes_max <= 0 or len(chosen) >= SEGMENTS_MAX:
                break
            number = bisect_right(segments, at, key=lambda each: each.end)
            while at < end and bytes_max > 0 and len(chosen) < SEGMENTS_MAX:
                segment = segments[number]
                if size and size + segment.size > CHUNK_BYTES:
                    break
                chosen.append((partition, segment, at))
                at, number = segment.end, number + 1
                size, bytes_max = size + segment.size, bytes_max - segment.size
        read = await self._repository.each(
            partial(read_segment, self._repository, segment, at, wanted[partition].end)
            for partition, segment, at in chosen
        )
        parts: dict[SourcePartition, list[Chunk]] = {}
        for (partition, _, _), result in zip(chosen, read, strict=True):
            result = self._skipped(partition, result)
            if isinstance(result, Cause):
                found.setdefault(partition, result)
            elif partition not in found:
                parts.setdefault(partition, []).append(result)
        return found | {
            partition: Chunk(own[0].start, own[-1].end, b"".join([each.batches for each in own]))
            for partition, own in parts.items()
        }

    def _skipped(self, topic_partition: SourcePartition, read: Chunk | Cause) -> Chunk | Cause:
        if isinstance(read, Chunk) or self._on_damage is None:
            return read
        name = next(
            topic.name for topic in self._description.topics if topic.id == topic_partition.topic_id
        )
        self._on_damage(f"{name}-{topic_partition.partition}: {read.text}")
        return Chunk(read.start, read.end, b"")


async def read_segment(
    repository: Repository, segment: Segment, start: int, end: int
) -> Chunk | Cause:
    """What a segment has of a range of offsets."""
    start, end = max(start, segment.start), min(end, segment.end)
    if not segment.key:
        return Chunk(start, end, b"") if segment.is_extra else absent(start, end)
    try:
        data = await repository.get(segment.key, segment.size)
        if segment.is_extra or (start, end) != (segment.start, segment.end):
            data = chunk_of(data, start, end).batches
    except (Damaged, KafkaError) as error:
        return Cause(Kind.DAMAGED, start, end, f"{offsets_text(start, end)} are lost: {error}")
    return Chunk(start, end, data)


def absent(start: int, end: int) -> Cause:
    """For offsets that no segment has."""
    text = f"{offsets_text(start, end)} are lost: the backup has no object with them"
    return Cause(Kind.DAMAGED, start, end, text)
