"""Finds the first record from an offset on, and works out when it arrived.

No single source tells that for every record, so each gives the limits that it can:

| Source | Earliest | Latest | Missing |
|---|---|---|---|
| the timestamp | yes | unless an `Arrival` entry is later | for a backfill, or a wrong clock |
| the last `Arrival` entry | yes | unless the timestamp is later | in compacted and remote files |
| `offset_ages` | if the replica led | yes | before the process began |

If the limits are too far apart, the arrival is unknown.
"""

from typing import Final, NamedTuple

from partitions.broker.storage import reading
from partitions.broker.storage.arrivals import AHEAD_MS_MAX, ahead_ms
from partitions.broker.storage.file_times import NO_TIME
from partitions.broker.storage.log.partition_log import PartitionLog
from partitions.broker.storage.remote.reading import RemoteFile
from partitions.broker.storage.segment import BatchFile, Segment
from partitions.protocol.records import BatchHeader
from raftlog.errors import ReadFailed

TOLERANCE_MS: Final = 60_000
"""An age may be off by this much, or by a tenth."""
SKEW_MS: Final = 10_000
"""A producer's clock may be this far ahead."""
PASSED_MAX: Final = 32
"""One search passes at most this many batches that have nothing for consumers."""


class StoredTimes(NamedTuple):
    """What a log says about the arrival of a batch. Each time may be `NO_TIME`."""

    timestamp_ms: int
    earliest_ms: int
    latest_ms: int
    trusts_timestamp: bool = False
    """Whether the timestamp stands for the arrival if the limits are too far apart."""


class FirstRecord(NamedTuple):
    """The result of a search. Without `times`, it has found no record below `offset`."""

    offset: int
    times: StoredTimes | None = None


def age_ms(stored: StoredTimes, seen: tuple[int | None, int], now_ms: int) -> int | None:
    """Return how long ago a batch arrived, or None if that is unknown. `seen` has the most and the
    least age by `offset_ages`."""
    most_ms, least_ms = seen
    if stored.latest_ms != NO_TIME:
        least_ms = max(least_ms, now_ms - stored.latest_ms)
    ages = [now_ms - each for each in (stored.timestamp_ms, stored.earliest_ms) if each >= 0]
    # An age below the least comes from a wrong clock, or from a leader that had been deposed.
    possible = [x for x in (*ages, most_ms) if x is not None and x >= least_ms - SKEW_MS]
    if not possible:
        return None
    found = max(least_ms, min(possible))
    is_close = found - least_ms <= max(TOLERANCE_MS, least_ms // 10)
    is_trusted = stored.trusts_timestamp and found == now_ms - stored.timestamp_ms
    return found if is_close or is_trusted else None


def first_record(log: PartitionLog, offset: int, end: int) -> FirstRecord:
    """Search from `offset` towards `end` for a record that is neither a marker nor aborted.

    Only the headers of batches are read. Raises WouldBlock, CorruptLog and ReadFailed.
    """
    file = _file_at(log, offset)
    start, passed = file.position_before(offset), 0
    expected = -1 if file.has_gaps else start.offset
    for _, header in file.headers(start.position, file.size, expected):
        if header.next_offset <= offset:
            continue
        if header.base_offset >= end or passed == PASSED_MAX:
            return FirstRecord(min(end, header.base_offset))
        if header.records_count and not header.control and not _is_aborted(log, file, header):
            return FirstRecord(max(offset, header.base_offset), _times(log, file, header))
        passed += 1
    if file.end_offset <= offset:
        raise ReadFailed(f"no file of {log.path} has offset {offset}")
    return FirstRecord(min(end, file.end_offset))


def _file_at(log: PartitionLog, offset: int) -> BatchFile:
    if offset >= log.local_start_offset:
        return log.file_at(offset)
    segment, reader = log.tier.segments.at(offset), log.files.remote
    if segment is None or reader is None:
        raise ReadFailed(f"offset {offset} of {log.path} is in an object store, and out of reach")
    return RemoteFile(log.files, reader, segment)


def _is_aborted(log: PartitionLog, file: BatchFile, header: BatchHeader) -> bool:
    if not header.transactional:
        return False
    low, high = header.base_offset, header.next_offset
    if isinstance(file, RemoteFile):
        return any(each.producer_id == header.producer_id for each in file.index.aborted(low, high))
    found = reading.aborted_transactions(log.segments, low, high)
    return any(each.producer_id == header.producer_id for each in found)


def _times(log: PartitionLog, file: BatchFile, header: BatchHeader) -> StoredTimes:
    timestamp_ms = max(header.max_timestamp, NO_TIME)
    if not log.config.by_arrival:
        return StoredTimes(timestamp_ms, NO_TIME, NO_TIME)
    if isinstance(file, RemoteFile):
        return _remote_times(log, file, timestamp_ms)
    entry_ms = file.arrival_before(file.end_offset)
    if not isinstance(file, Segment):
        return StoredTimes(timestamp_ms, NO_TIME, max(timestamp_ms, entry_ms))
    if entry_ms > timestamp_ms:
        entry_ms = max(file.arrival_at_base, file.tables.arrival_at(header.base_offset, file.base))
    earliest_ms = max(NO_TIME, entry_ms - ahead_ms(log.config.retention_ms))
    return StoredTimes(timestamp_ms, earliest_ms, max(timestamp_ms, entry_ms))


def _remote_times(log: PartitionLog, file: RemoteFile, timestamp_ms: int) -> StoredTimes:
    """A remote segment has only its latest time. It shows a backfill if that is after all its
    timestamps, or if the previous segment's is after this batch's."""
    segment, previous = file.segment, log.tier.segments.at(file.base - 1)
    is_late = segment.latest_ms > segment.max_timestamp + AHEAD_MS_MAX or (
        previous is not None and previous.latest_ms > timestamp_ms + AHEAD_MS_MAX
    )
    return StoredTimes(timestamp_ms, NO_TIME, segment.latest_ms, trusts_timestamp=not is_late)
