"""The names of compacted files."""

import re
from collections.abc import Sequence

from partitions.broker.storage.compaction.job import CompactedSegment
from partitions.protocol.log_config import SEGMENT_BYTES_MAX, SPAN_MAX, segment_name

_NAME = re.compile(r"(\d{20})\.(\d+)\.log")
_ANY_NAME = re.compile(r"\d{20}\.(\d+)(\.\d+)?\.(log|index)")
"""Compacted files and their indexes, also those of an unfinished compaction."""


def compacted_name(base: int, generation: int | str) -> str:
    """Return the name of a compacted file, `<base offset>.<generation>.log`. The generation is a
    unique number of the compaction that writes it. If that takes several rounds, the earlier
    rounds' files have `<number>.<round>` there."""
    return f"{segment_name(base)}.{generation}.log"


def generation_of(name: str) -> int | None:
    """Return the number of the compaction that made the file `name`; None for other files."""
    found = _ANY_NAME.fullmatch(name)
    return int(found[1]) if found else None


def check_segments(segments: Sequence[CompactedSegment], end: int) -> None:
    """Raise ValueError unless the compacted files have valid names and sizes, and follow each other
    without a gap up to offset `end`."""
    ends = [*[each.base for each in segments[1:]], end]
    for segment, after in zip(segments, ends, strict=False):
        found = _NAME.fullmatch(segment.name)
        if (
            found is None
            or int(found[1]) != segment.base
            or segment.end != after
            or not 0 < segment.end - segment.base <= SPAN_MAX
            or not 0 <= segment.size <= 2 * SEGMENT_BYTES_MAX
        ):
            raise ValueError(f"{segment.name!r} is not a compacted file up to offset {after}")
