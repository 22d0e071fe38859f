"""Lets look-ups by time skip the older segments of a log, by a binary search.

Clients choose timestamps, so the segments' largest ones need not rise. Their running maximum does:
for segments whose largest timestamps are 5, 9, 7 and 12, it is 5, 9, 9 and 12.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence

from partitions.broker.storage.segment import Segment
from raftlog.only_reads import only_reads


class SegmentTimes:
    """Keeps the running maximum of the timestamps in a log's oldest segments.

    It covers segments only while their largest timestamp is final: they are sealed, and have saved
    that their timestamps are verified (`time_check`). After a truncation, the log needs a new one.
    """

    __slots__ = ("_latest", "_segments")

    def __init__(self, segments: Sequence[Segment]) -> None:
        """`segments` is the log's own list, which goes on changing."""
        self._segments = segments
        self._latest: list[int] = []
        self.extend()

    def __len__(self) -> int:
        return len(self._latest)

    def extend(self) -> None:
        """Cover the segments that have been sealed or verified since the last call."""
        for at in range(len(self._latest), len(self._segments) - 1):
            segment = self._segments[at]
            if not segment.times_saved:
                break
            self._latest.append(max(self._latest[-1] if at else -1, segment.max_timestamp))

    def dropped(self, count: int) -> None:
        """Forget the `count` oldest segments, which the log has removed from its list."""
        del self._latest[:count]
        latest = -1
        for at, former in enumerate(self._latest):
            latest = max(latest, self._segments[at].max_timestamp)
            if latest == former:
                break  # No removed segment has raised this maximum, or any later one.
            self._latest[at] = latest
        self.extend()

    @only_reads
    def since(self, timestamp_ms: int) -> Sequence[Segment]:
        """Return the segments from the first that may have a record at or after `timestamp_ms`."""
        return self._segments[bisect_left(self._latest, timestamp_ms) :]

    @only_reads
    def for_latest(self, low: int, high: int) -> Sequence[Segment]:
        """Return the segments from the first that may have the largest timestamp among the records
        at offsets `low` to `high` - 1."""
        below = bisect_right(self._segments, high, hi=len(self), key=lambda each: each.end_offset)
        rest = self.since(self._latest[below - 1]) if below else self._segments
        # If that maximum may belong to a deleted record, it tells nothing about the others.
        return rest if rest[0].base >= low else self._segments
