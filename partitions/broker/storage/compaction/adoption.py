"""Selects the files that a compaction of a log would read, and checks afterwards that the log still
has those files, so that the new ones can replace them."""

from collections.abc import Sequence
from typing import NamedTuple

from partitions.broker.storage.compaction.job import (
    CompactedSegment,
    CompactionJob,
    CompactionSource,
)
from partitions.broker.storage.compaction.part import CompactedPart
from partitions.broker.storage.segment import Segment
from raftlog.only_reads import only_reads


class Compactable(NamedTuple):
    """The files that a compaction would read."""

    sources: tuple[CompactionSource, ...]
    dirty_from: int
    """The dirty part, which was never compacted, begins at this offset."""
    clean_bytes: int
    dirty_bytes: int
    oldest_ms: int
    """The earliest first timestamp of a dirty segment; -1 if there is none."""
    is_blocked: bool = False
    """Whether the oldest segment that is left out is committed, but has records that are too young
    to compact or not below the last stable offset."""


class _Selected(NamedTuple):
    """The totals over some of a log's oldest segments."""

    sources: tuple[CompactionSource, ...] = ()
    size: int = 0
    oldest_ms: int = -1
    latest_ms: int = -1


class DirtySegments:
    """Selects the segments that a compaction would read. It remembers the last selection, so that a
    periodic check only looks at the segments after it. The log needs a new one whenever it loses
    segments."""

    __slots__ = ("_selected",)

    def __init__(self) -> None:
        self._selected = _Selected()

    @only_reads
    def compactable(
        self,
        part: CompactedPart,
        segments: Sequence[Segment],
        index: int,
        end_offset: int,
        newest_ms: int,
    ) -> Compactable:
        """Select the files that a compaction would read now; see `PartitionLog.compactable`."""
        known = self._selected
        if known.sources:
            last = segments[len(known.sources) - 1]
            if last.last_index > index or last.end_offset > end_offset:
                known = _Selected()
        if known.latest_ms > newest_ms:
            known = _Selected()
        more: list[Segment] = []
        is_blocked, latest_ms = False, known.latest_ms
        for segment in segments[len(known.sources) : -1]:
            if segment.last_index > index:
                break
            segment_ms = segment.times().latest_ms
            is_blocked = segment.end_offset > end_offset or segment_ms > newest_ms
            if is_blocked:
                break
            more.append(segment)
            latest_ms = max(latest_ms, segment_ms)
        firsts = [known.oldest_ms, *[each.first_timestamp for each in more]]
        dirty = self._selected = _Selected(
            known.sources + tuple(map(_source, more)),
            known.size + sum([each.size for each in more]),
            min([each for each in firsts if each >= 0], default=-1),
            latest_ms,
        )
        sources, base = part.sources + dirty.sources, segments[0].base
        return Compactable(sources, base, part.size_bytes, dirty.size, dirty.oldest_ms, is_blocked)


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
