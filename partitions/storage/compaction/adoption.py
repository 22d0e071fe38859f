"""Selects the files that a compaction of a log would read, and checks afterwards that the log still
has those files, so that the new ones can replace them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from partitions.storage.compaction.job import CompactedSegment, CompactionJob, CompactionSource
from partitions.storage.compaction.part import CompactedPart
from partitions.storage.segment import Segment
from raftlog.only_reads import only_reads


class Compactable(NamedTuple):
    """The files that a compaction would read."""

    sources: tuple[CompactionSource, ...]
    dirty_from: int
    """The dirty part, which was never compacted, begins at this offset."""
    clean_bytes: int
    dirty_bytes: int
    oldest_ms: int
    """This is the earliest first timestamp of a dirty segment; -1 if there is none."""
    is_blocked: bool = False
    """This is true if the oldest segment that the compaction leaves out is committed, but has
    records that are too young to compact or that are not below the last stable offset."""


@only_reads
def find_compactable(
    part: CompactedPart,
    segments: Sequence[Segment],
    index: int,
    end_offset: int,
    newest_ms: int,
) -> Compactable:
    """Select the files that a compaction would read now; see `PartitionLog.compactable`."""
    dirty: list[Segment] = []
    is_blocked = False
    for segment in segments[:-1]:
        if segment.last_index > index:
            break
        is_blocked = segment.end_offset > end_offset or segment.latest_ms() > newest_ms
        if is_blocked:
            break
        dirty.append(segment)
    return Compactable(
        (*part.sources, *map(_source, dirty)),
        segments[0].base,
        part.size_bytes,
        sum(segment.size for segment in dirty),
        min([each.first_timestamp for each in dirty if each.first_timestamp >= 0], default=-1),
        is_blocked,
    )


@only_reads
def _source(segment: Segment) -> CompactionSource:
    return CompactionSource(segment.log_path, segment.base, segment.end_offset, segment.size)


def matches(
    part: CompactedPart,
    segments: Sequence[Segment],
    job: CompactionJob,
    files: Sequence[CompactedSegment],
) -> int | None:
    """Return how many segments the new `files` of a compaction replace, or None if they cannot be
    used because the log no longer has exactly the job's sources.

    While followers receive the snapshot, its files may only be replaced by a compaction that also
    moves the snapshot's position: the bytes of one snapshot must not change.
    """
    count = len(job.sources) - len(part.files)
    if not part.awaits(job) or not files or not 0 <= count < len(segments):
        return None
    if not count and part.stream is not None:
        return None
    same = (*part.sources, *map(_source, segments[:count])) == job.sources
    return count if same and files[-1].end == segments[count].base else None
