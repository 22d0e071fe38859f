"""Reads a backup as the source of a copy, for a restore. It never writes to the backup."""

from bisect import bisect_right
from collections.abc import Callable, Collection, Mapping
from functools import partial

from partitions.clients.copy.backup.layout import BackupSegment
from partitions.clients.copy.backup.packed import PackedList
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.backup.whole_transactions import RestoredEnds
from partitions.clients.copy.batches import chunk_of
from partitions.clients.copy.model import (
    BackupDamaged,
    ClusterDescription,
    CopyChunk,
    CopyFaultCause,
    CopyFaultKind,
    CopyPosition,
    ReadBack,
    SourcePartition,
    WantedRange,
    offsets_text,
)
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import split_batches
from partitions.protocol.records.imported import cut_batch
from raftlog.thresholds import threshold
from raftlog.types import Buffer

CHUNK_BYTES = threshold(4 * 1024 * 1024, tiny=(2000,))
SEGMENTS_MAX = threshold(256, tiny=(1,))
"""One call of `BackupSource.read` fetches at most this many segments."""


class BackupSource:
    """Implements `CopySource` for the topics and segments that a `RestorePlan` has chosen."""

    def __init__(
        self,
        repository: Repository,
        description: ClusterDescription,
        segments: Mapping[SourcePartition, PackedList[BackupSegment]],
        *,
        kept: Mapping[SourcePartition, RestoredEnds] | None = None,
        on_damage: Callable[[str, str], None] | None = None,
    ) -> None:
        """Prepare to read the stored `segments` for a restore. They must cover each partition's
        offsets in `description`, and one without an object key stands for missing offsets.
        `kept` says which records to take near the end, where the others leave gaps.

        Missing or damaged offsets normally fail the restore of their topic. If `on_damage` is
        given, they are skipped instead, and it gets each range's partition and message.
        """
        self._kept = kept or {}
        self._on_damage = on_damage
        self._repository = repository
        self._description = description
        self._segments = segments

    async def describe(self) -> ClusterDescription:
        """Return the planned description of the cluster, which never changes."""
        return self._description

    async def hidden(self, names: Collection[str]) -> list[str]:
        """Return an empty list. A live cluster may hide topics from a user through ACLs, but a
        backup never does."""
        return []

    async def check(
        self, positions: Mapping[SourcePartition, CopyPosition], read_back: ReadBack
    ) -> dict[SourcePartition, CopyPosition | CopyFaultCause]:
        """Return an empty result, without checking anything. A live source must be checked for
        truncation of records that were already copied, but the records in a backup never change."""
        return {}

    async def read(
        self, wanted: Mapping[SourcePartition, WantedRange], bytes_max: int
    ) -> dict[SourcePartition, CopyChunk | CopyFaultCause]:
        """Read the next batches of each wanted partition from the backup, about `bytes_max` in all.
        The batches of several small segments are returned together."""
        found: dict[SourcePartition, CopyChunk | CopyFaultCause] = {}
        chosen: list[tuple[SourcePartition, BackupSegment, int]] = []
        for partition, (position, end) in wanted.items():
            segments, at, size = self._segments[partition], position.offset, 0
            if at > end:
                text = f"the target has {offsets_text(end, at)}, which this restore has not"
                found[partition] = CopyFaultCause(CopyFaultKind.EXISTS, end, at, text)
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
        parts: dict[SourcePartition, list[CopyChunk]] = {}
        for (partition, _, _), result in zip(chosen, read, strict=True):
            result = self._skipped(partition, result)
            if isinstance(result, CopyFaultCause):
                found.setdefault(partition, result)
            elif partition not in found:
                if kept := self._kept.get(partition):
                    result = result._replace(batches=_only_kept(result, kept))
                parts.setdefault(partition, []).append(result)
        return found | {
            partition: CopyChunk(
                own[0].start, own[-1].end, b"".join([each.batches for each in own])
            )
            for partition, own in parts.items()
        }

    def _skipped(
        self, topic_partition: SourcePartition, read: CopyChunk | CopyFaultCause
    ) -> CopyChunk | CopyFaultCause:
        if isinstance(read, CopyChunk) or self._on_damage is None:
            return read
        name = next(
            topic.name for topic in self._description.topics if topic.id == topic_partition.topic_id
        )
        self._on_damage(f"{name}-{topic_partition.partition}", read.text)
        return CopyChunk(read.start, read.end, b"")


def _only_kept(chunk: CopyChunk, kept: RestoredEnds) -> bytes:
    if chunk.end <= min([kept.plain_end, *kept.ends.values()]):
        return chunk.batches
    batches: list[Buffer] = []
    for header, batch in split_batches(chunk.batches):
        end = kept.plain_end
        if header.transactional:
            end = kept.ends.get(header.producer_id, end)
        if header.next_offset <= end:
            batches.append(batch)
        elif header.base_offset < end:
            batches.append(cut_batch(header, batch, header.base_offset, end))
    return b"".join(batches)


async def read_segment(
    repository: Repository, segment: BackupSegment, start: int, end: int
) -> CopyChunk | CopyFaultCause:
    """Return the batches that a segment has between offsets `start` and `end`, or the reason why
    they are lost."""
    start, end = max(start, segment.start), min(end, segment.end)
    if not segment.key:
        return CopyChunk(start, end, b"") if segment.is_extra else absent(start, end)
    try:
        data = await repository.get(segment.key, segment.size)
        if segment.is_extra or (start, end) != (segment.start, segment.end):
            data = chunk_of(data, start, end).batches
    except (BackupDamaged, KafkaError) as error:
        return CopyFaultCause(
            CopyFaultKind.DAMAGED, start, end, f"{offsets_text(start, end)} are lost: {error}"
        )
    return CopyChunk(start, end, data)


def absent(start: int, end: int) -> CopyFaultCause:
    """Return the fault for a range of offsets that no segment of the backup contains."""
    text = f"{offsets_text(start, end)} are lost: the backup has no object with them"
    return CopyFaultCause(CopyFaultKind.DAMAGED, start, end, text)
