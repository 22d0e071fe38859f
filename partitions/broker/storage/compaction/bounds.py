"""Keeps a compaction within the bounds of its messages, however much a log has to catch up.

A job that would be too large ends at an earlier segment, and further jobs do the rest. Its list of
aborted transactions is never just cut off, because their records would then count as committed.
"""

from bisect import bisect_right
from collections.abc import Sequence
from operator import attrgetter

from partitions.broker.storage.compaction.adoption import Compactable
from partitions.broker.storage.compaction.job import CompactionSource
from partitions.broker.storage.compaction.messages import ABORTED_MAX, FILES_MAX
from partitions.protocol.log_config import SEGMENT_BYTES_MAX
from raftlog.thresholds import threshold

SEGMENTS_PER_JOB = threshold(FILES_MAX // 10, tiny=(3,))
"""A job reads the compacted files, and at most this many dirty segments."""
ABORTED_PER_JOB = threshold(ABORTED_MAX // 4, tiny=(1, 3))
"""A job ends before the segment in which the aborted transactions reach this number. It always has
one dirty segment, though, which may have any number. So such a job reads them from the markers
(`CompactionJob.reads_markers`), and the broker holds no list of them."""

_end = attrgetter("end")


def job_sources(found: Compactable, end: int | None) -> tuple[CompactionSource, ...]:
    """Return the files for the next job. With `end`, no dirty segment but the first passes it."""
    clean = bisect_right(found.sources, found.dirty_from, key=_end)
    count = min(FILES_MAX, clean + SEGMENTS_PER_JOB)
    if end is not None:
        count = min(count, max(clean + 1, bisect_right(found.sources, end, key=_end)))
    return found.sources[:count]


def file_bytes(sources: Sequence[CompactionSource], segment_bytes: int) -> int:
    """Return the size of the new files: `segment_bytes`, unless that would make too many.

    Two files in a row have more than this size. So there are at most about half of FILES_MAX, which
    leaves the other half to the next job's segments.
    """
    size = sum([each.size for each in sources])
    return max(segment_bytes, min(SEGMENT_BYTES_MAX, 4 * size // FILES_MAX))
