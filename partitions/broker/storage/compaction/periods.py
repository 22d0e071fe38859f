"""Keeps a compaction from merging files that retention would delete at different times.

Retention deletes whole files. If old records were merged with the latest value of a busy key, their
file would never get old. So time is divided into fixed periods, and only files of the same period
are merged. A limit on the distance between two files would not do: each compaction could add that
distance again.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from partitions.broker.storage.compaction.messages import FILES_MAX
from partitions.broker.storage.file_times import NO_TIME
from partitions.broker.storage.segment import BatchFile
from partitions.protocol.log_config import LogConfig

PERIODS_PER_RETENTION: Final = 16
"""A compaction delays a record's expiry by at most `retention.ms` divided by this."""
BOUNDARIES_MAX: Final = FILES_MAX // 100
"""Clients choose the timestamps, so they could put each segment in another period."""


def boundaries(sources: Sequence[BatchFile], config: LogConfig) -> tuple[int, ...]:
    """Return the offsets at which the files that replace `sources` must be divided."""
    if config.retention_ms < 0:
        return ()
    periods = [(file.base, _period(file, config)) for file in sources if file.size]
    found = [base for (_, last), (base, own) in pairwise(periods) if own is None or own != last]
    return tuple(found[:BOUNDARIES_MAX])


def _period(file: BatchFile, config: LogConfig) -> int | None:
    """Return the period from which the file's age counts; None if only its last write tells."""
    times = file.times()
    time_ms = times.timestamp_ms
    if config.by_arrival or time_ms == NO_TIME:
        time_ms = max(time_ms, times.arrival_ms)
    if time_ms == NO_TIME:
        return None
    return time_ms // max(1, config.retention_ms // PERIODS_PER_RETENTION)
