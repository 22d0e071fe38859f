"""Serves consumers' reads from batch files: batches by offset, and offsets by timestamp."""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from operator import itemgetter
from struct import Struct

from crc32c import crc32c

from partitions.broker.storage.empty_batches import condensed
from partitions.broker.storage.segment import CHUNK_BYTES, BatchFile, FilePosition, Segment
from partitions.broker.storage.states.transactions import AbortedTransaction
from partitions.protocol.records import BatchHeader, find_record, iter_records
from partitions.protocol.records.header import (
    ATTRIBUTES_AT,
    HEADER_BYTES,
    LENGTH_PREFIX_BYTES,
    MAGIC,
)
from raftlog.thresholds import threshold
from raftlog.types import Buffer

_SKIP_BYTES = 8192
"""A consumer's read from a segment takes this many extra bytes, because the sparse index only gives
a position shortly before the first wanted batch."""
_EXACT_BYTES = threshold(512 * 1024, tiny=(500,))
"""A read of more than this many bytes is shortened, with the help of the index, to end soon after
the last whole batch that fits. That avoids copying a partial batch, which the next read would copy
again."""
_BATCHES_MAX = threshold(2048, tiny=(3,))
"""A read returns at most this many batches: each takes the event loop half a microsecond to
check."""
MISLEADING_MAX = 2
"""A batch's header may claim a later timestamp than any of its records has. A search by time
decodes at most this many such batches in vain. After that it trusts the next header, and returns
the start of that batch."""
RECORDS_MAX = 100_000
"""A search by time does not decode a batch with more records than this, and returns its start."""
_SEARCH_BYTES = threshold(256 * 1024, tiny=(500,))
"""A search by time yields the event loop after about this many bytes."""
_FOREVER = 1 << 63
_FIELDS = Struct(">qiibIxxi30xi").unpack_from
"""Unpacks a batch's base offset, length, leader epoch, magic, CRC, last offset delta and number of
records."""
_LENGTH_MIN = HEADER_BYTES - LENGTH_PREFIX_BYTES
_start_of = itemgetter(1)


def read_batches(
    segments: Sequence[BatchFile],
    epochs: Sequence[tuple[int, int]],
    offset: int,
    max_bytes: int,
    end_offset: int,
    at_least_one: bool,
    condenses: bool = False,
) -> Buffer:
    """Return whole batches of one file, from the one that has `offset`, below `end_offset`.

    Every batch is checked, because a consumer must not get corrupt data. The result has at most
    _BATCHES_MAX batches, even if they are small. With `condenses`, it is `condensed`.
    """
    for at in range(_segment_index(segments, offset), len(segments)):
        segment = segments[at]
        found = read_file(segment, epochs, offset, max_bytes, end_offset, at_least_one, condenses)
        if found is not None:
            return found
    return b""


def _segment_index(segments: Sequence[BatchFile], offset: int) -> int:
    """Return the position in `segments` of the one that holds `offset`, or of the last one."""
    if offset >= segments[-1].base:
        return len(segments) - 1
    return max(0, bisect_right(segments, offset, key=lambda s: s.base) - 1)


def read_file(
    segment: BatchFile,
    epochs: Sequence[tuple[int, int]],
    offset: int,
    max_bytes: int,
    end_offset: int,
    at_least_one: bool,
    condenses: bool = False,
) -> Buffer | None:
    """Like `read_batches` for one file; None if it has no batch from `offset` on."""
    if offset >= segment.end_offset or not segment.size:
        return None
    stop = segment.position_of(end_offset)
    file_position = segment.position_before(offset)
    wanted = _first_read(segment, file_position.position, stop, max_bytes)
    while file_position.position < stop:
        wanted = min(stop - file_position.position, wanted)
        data = segment.read(wanted, file_position.position)
        if segment.has_gaps:
            wanted = len(data)
        start, end, missing, due, has_empty = _extent(
            segment, data, file_position, offset, max_bytes, epochs
        )
        if 0 <= start < end:
            if has_empty and condenses:
                return condensed(memoryview(data)[start:end])
            return data if end - start == len(data) else memoryview(data)[start:end]
        if start == end and missing > max_bytes and not at_least_one:
            return b""
        file_position = FilePosition(file_position.position + end, due)
        if file_position.position == stop and segment.has_gaps:
            return None
        if len(data) < wanted or file_position.position + max(missing, HEADER_BYTES) > stop:
            raise segment.corrupt(file_position.position, "the file ends inside a batch")
        if start == end:
            max_bytes = max(max_bytes, missing)
        wanted = max(wanted, max_bytes, missing)
    raise segment.corrupt(stop, f"the batches before this byte lack offset {offset}")


def _first_read(segment: BatchFile, position: int, stop: int, max_bytes: int) -> int:
    """Return how many bytes to read at `position`, shortly before the first wanted batch."""
    wanted = max(max_bytes, HEADER_BYTES) + _SKIP_BYTES
    if _EXACT_BYTES < wanted < stop - position:
        whole = segment.start_before(position + wanted) - position
        if whole > wanted // 2:  # otherwise the index is coarse, or the next batch is large
            return min(wanted, whole + _SKIP_BYTES)
    return wanted


def check_batches(
    segment: BatchFile,
    epochs: Sequence[tuple[int, int]],
    file_position: FilePosition,
    max_bytes: int,
) -> Buffer:
    """Read and check the whole batches within `max_bytes` of `file_position`, a batch's start.

    The result is empty if the first batch is larger.
    """
    data = segment.read(
        min(max_bytes, segment.size - file_position.position), file_position.position
    )
    end = _extent(segment, data, file_position, file_position.offset, max_bytes, epochs)[1]
    return memoryview(data)[:end]


def _extent(
    segment: BatchFile,
    data: bytes,
    file_position: FilePosition,
    offset: int,
    max_bytes: int,
    epochs: Sequence[tuple[int, int]],
) -> tuple[int, int, int, int, bool]:
    """Check the batches in `data`, which begins with the batch at `file_position`.

    Returns (start, end, size of the next batch or 0, its offset, whether a batch from start to end
    has no records). `start` is the position in `data` of the batch that contains `offset`, or -1 if
    it is not reached. `end` is the end of the last complete batch within `max_bytes` of the start.

    The CRC does not cover the base offset and the leader epoch, so they are compared with the
    expected values. Those of a compacted file are checked by its index.
    """
    at, due, start, limit, size = 0, file_position.offset, -1, _FOREVER, len(data)
    epoch, until = epoch_at(epochs, due)
    view, gaps_end = memoryview(data), segment.end_offset if segment.has_gaps else -1
    has_empty = False
    for _ in range(_BATCHES_MAX):
        if at + HEADER_BYTES > size:
            break
        base, length, term, magic, crc, delta, count = _FIELDS(data, at)
        if base != due and not due < base < gaps_end:
            raise segment.corrupt(
                file_position.position + at, f"this is not the batch of offset {due}"
            )
        if magic != MAGIC or length < _LENGTH_MIN or delta < 0:
            raise segment.corrupt(file_position.position + at, "this is not a batch")
        if base >= until:
            epoch, until = epoch_at(epochs, base)
        if term != epoch:
            raise segment.corrupt(
                file_position.position + at, f"the batch has leader epoch {term} instead of {epoch}"
            )
        after = at + length + LENGTH_PREFIX_BYTES
        if start < 0 and base + delta >= offset:
            start, limit = at, at + max_bytes
        if after > size or after > limit:
            return start, at, after - at, due, has_empty
        if crc32c(view[at + ATTRIBUTES_AT : after]) != crc:
            raise segment.corrupt(
                file_position.position + at, "the batch's CRC does not match its content"
            )
        if not count and start >= 0:
            has_empty = True
        due, at = base + delta + 1, after
    return start, at, 0, due, has_empty


def epoch_at(epochs: Sequence[tuple[int, int]], offset: int) -> tuple[int, int]:
    """Return the leader epoch at `offset`, and the offset where the next epoch starts."""
    at = bisect_right(epochs, offset, key=_start_of)
    return epochs[max(0, at - 1)][0], epochs[at][1] if at < len(epochs) else _FOREVER


def aborted_transactions(
    segments: Sequence[Segment], low: int, high: int
) -> Iterator[AbortedTransaction]:
    """Yield the aborted transactions with records at offsets `low` to `high` - 1.

    Their markers may come long after `high`. The search ends at the first marker after which no
    other transaction can have begun before `high`.
    """
    for at in range(_segment_index(segments, low), len(segments)):
        tables = segments[at].tables
        if tables.has_aborted and (yield from tables.find_aborted(low, high)):
            return


def may_have_aborted(segments: Sequence[Segment], low: int) -> bool:
    """Return False if certainly no aborted transaction has records from offset `low` on.

    Nothing is read. `segments` are the sealed segments with aborted transactions, and the active
    segment.
    """
    if segments[-1].tables.has_aborted:
        return True
    return low < segments[-1].base and segments[0].base < segments[-1].base


class TimeSearch:
    """The progress of a look-up by time, so that a retry after WouldBlock continues there.

    A look-up may have to pass a whole segment, if the index only knows a later timestamp of a
    deleted record. Progress is kept as offsets, so it stays valid if the files are replaced.
    """

    __slots__ = ("high", "latest", "low", "misleading", "passed", "scanned", "_bytes")

    def __init__(self) -> None:
        self.begin(-1, -1)

    def begin(self, low: int, high: int) -> None:
        """Begin a search for the largest timestamp at offsets `low` to `high` - 1."""
        self.low, self.high = low, high
        self.scanned, self.latest = low, -1
        """In a search for the largest timestamp, the records below offset `scanned` have been
        examined, and `latest` is the largest timestamp among them, or -1."""
        self.passed = 0
        """A search for the first record at or after a timestamp has ruled out all records below
        this offset."""
        self.misleading = self._bytes = 0

    def count(self, segment: BatchFile, header: BatchHeader) -> None:
        """Count an examined batch; every _SEARCH_BYTES, yield the loop by raising WouldBlock."""
        self._bytes += min(header.size, CHUNK_BYTES)
        if self._bytes >= _SEARCH_BYTES:
            self._bytes = 0
            segment.files.pause()


def find_time(
    segments: Iterable[BatchFile], timestamp_ms: int, low: int, search: TimeSearch
) -> tuple[int, int] | None:
    """Return (timestamp, offset) of the first record from `low` on at or after `timestamp_ms`.

    Only batches whose header has a large enough timestamp are decoded, usually one. If clients have
    written headers with later times than those of the records, the result is the start of a batch.
    """
    low = max(low, search.passed)
    for segment in segments:
        if segment.max_timestamp < timestamp_ms or segment.end_offset <= low:
            continue
        point = segment.points.block_of_time(timestamp_ms)
        file_position = FilePosition(point.position, segment.base + point.offset)
        if low > file_position.offset:
            file_position = max(file_position, segment.position_before(low))
        for position, header in segment.headers(
            file_position.position, segment.size, file_position.offset
        ):
            if header.next_offset <= low:
                continue
            latest = segment.latest_of(position, header)
            if latest >= timestamp_ms:
                batch = segment.check_batch(position, header)
                if search.misleading == MISLEADING_MAX or header.records_count > RECORDS_MAX:
                    return latest, max(low, header.base_offset)
                found = find_record(batch, header, timestamp_ms, low)
                if found is not None:
                    return found
                search.misleading += header.base_offset >= low
            search.passed = header.next_offset
            search.count(segment, header)
    return None


def latest_time(
    segments: Sequence[BatchFile], low: int, high: int, search: TimeSearch
) -> tuple[int, int] | None:
    """Return (timestamp, offset) of the first of the latest records from `low` to `high` - 1.

    `high` is the start of a batch, or the log's end. Headers of at most two segments are scanned.
    """
    is_new = search.low != low
    if is_new:
        search.begin(low, high)
    for segment in segments:
        end = min(segment.end_offset, search.high)
        if max(segment.base, search.scanned) >= end:
            continue
        if segment.base >= search.scanned and end == segment.end_offset:
            search.latest = max(search.latest, segment.max_timestamp)
        else:
            _scan_part(segment, search)
        search.scanned = end
    found = find_time(segments, search.latest, low, search) if search.latest >= 0 else None
    if found is None and not is_new:  # a compaction may have removed the record meanwhile
        search.low = -1
        return latest_time(segments, low, high, search)
    return found


def _scan_part(segment: BatchFile, search: TimeSearch) -> None:
    """Update `search` from a segment that lies only partly in its range of offsets.

    Few batches have to be read, because each point of the sparse index has the largest timestamp
    before it. That belongs to a record in the range, unless a record before the range is as late.
    """
    low, high = search.scanned, search.high
    far, far_latest = segment.size, segment.max_timestamp
    if high < segment.end_offset:
        point = segment.points.floor_offset(high - segment.base)
        far, far_latest = point.position, point.max_before
    point = segment.points.floor_offset(max(0, low - segment.base))
    seen = point.max_before
    for position, header in segment.headers(point.position, far):
        if header.base_offset >= low and not search.latest < far_latest <= seen:
            search.latest = max(search.latest, far_latest)
            break
        seen = max(seen, _scan_batch(segment, position, header, search))
    for position, header in segment.headers(far, segment.size):
        if header.next_offset > high:
            break
        _scan_batch(segment, position, header, search)


def _scan_batch(segment: BatchFile, position: int, header: BatchHeader, search: TimeSearch) -> int:
    """Update `search` from the records in its range; return the whole batch's latest time."""
    low = search.scanned
    latest = wanted = segment.latest_of(position, header)
    if header.next_offset > low:
        if header.base_offset < low and header.records_count <= RECORDS_MAX:
            records = iter_records(segment.check_batch(position, header))
            wanted = max([each.timestamp for each in records if each.offset >= low], default=-1)
        search.scanned, search.latest = header.next_offset, max(search.latest, wanted)
        search.count(segment, header)
    return latest
