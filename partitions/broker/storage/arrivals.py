"""Tracks when batches arrived, so that retention need not rely on the clients' timestamps.

A batch is *late* if its timestamp is older than its arrival, as in a backfill or a restore. Before
a late batch, the leader appends an `Arrival` entry with a time that is a little ahead of its clock.
That entry also covers the late batches until then. So every replica that has a batch knows when it
arrived, and records with current timestamps need no entries. Neither do those of earlier releases,
which therefore expire by their timestamps.

A segment has the time of the last entry before its end. `log.snapshot` has the times of the
compacted files, and the one with which the first segment begins.

Later segments inherit that time. So a leader that finds it far in the future appends an entry with
the present time, which begins a new segment.
"""

from collections.abc import Iterable, Sequence
from itertools import pairwise

from partitions.broker.storage.file_times import NO_TIME
from partitions.broker.storage.segment import BatchFile, Segment

AHEAD_MS_MIN = 100
AHEAD_MS_MAX = 60_000
AHEAD_PER_RETENTION = 100
CURRENT_MS_MAX = 1_000
"""A timestamp that is at most this old stands for the arrival. Brokers' clocks differ as much."""

Arrivals = tuple[tuple[int, int], ...]
"""Pairs of a file's base offset and its `arrival_at_base`."""


def ahead_ms(retention_ms: int) -> int:
    """Return how far an `Arrival` entry is ahead of the clock. Late batches stay up to that much
    longer, and a stream of them needs one entry in that time."""
    if retention_ms < 0:
        return AHEAD_MS_MAX
    return max(AHEAD_MS_MIN, min(retention_ms // AHEAD_PER_RETENTION, AHEAD_MS_MAX))


def is_late(timestamp_ms: int, now_ms: int, retention_ms: int) -> bool:
    """Return whether a batch with this largest timestamp needs an `Arrival` entry before it."""
    return timestamp_ms < max(0, now_ms - min(ahead_ms(retention_ms), CURRENT_MS_MAX))


def is_ahead(arrived_ms: int, now_ms: int) -> bool:
    """Return whether an arrival comes from a clock that was clearly ahead of the present one."""
    return arrived_ms > now_ms + 2 * AHEAD_MS_MAX


def latest_arrival(files: Iterable[BatchFile]) -> int:
    """Return the arrival for a file that gets the records of these."""
    return max([each.arrival_before(each.end_offset) for each in files], default=NO_TIME)


def saved_arrivals(files: Sequence[BatchFile]) -> Arrivals:
    """Return what `log.snapshot` must have of the compacted files and the first segment."""
    return tuple([(each.base, each.arrival_at_base) for each in files if each.arrival_at_base >= 0])


def restore_arrivals(
    saved: Arrivals, compacted: Sequence[BatchFile], segments: Sequence[Segment]
) -> None:
    """Give the files of a log that was opened or installed their `arrival_at_base`."""
    by_base = dict(saved)
    for file in [*compacted, segments[0]]:
        file.arrival_at_base = by_base.get(file.base, NO_TIME)
    for previous, segment in pairwise(segments):
        segment.follow(previous)
