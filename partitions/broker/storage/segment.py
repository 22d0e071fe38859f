"""One segment: a `.log` file of batches, its `.raft` sidecar, and their state in memory.

A Segment only tracks and reads these files; the log decides when it grows, is truncated or sealed.
Entries are found by walking batch headers from the nearest point of the sparse index; the positions
of the newest entries are kept in memory (the tail), for followers that are up to date and for the
commit index.
"""

from abc import ABC, abstractmethod
from array import array
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import ClassVar, NamedTuple

from partitions.broker.storage.errors import ADVICE
from partitions.broker.storage.file_times import NO_TIME, FileTimes
from partitions.broker.storage.files import FileCache
from partitions.broker.storage.offset_index import IndexPoint, ReadableIndex
from partitions.broker.storage.sidecar import MAGIC as MAGIC_BYTES
from partitions.broker.storage.sidecar import Record, Seal, Start, ZeroEntry, encode, salt_of
from partitions.broker.storage.states.controls import arrival_in
from partitions.broker.storage.tables.segment_tables import SegmentTables
from partitions.protocol.log_config import segment_name
from partitions.protocol.records import crc_matches
from partitions.protocol.records.header import (
    HEADER_BYTES,
    LENGTH_PREFIX_BYTES,
    BatchHeader,
    parse_header,
    plausible,
)
from partitions.protocol.records.scan import TIMESTAMP_MAX, hides_time, latest_timestamp
from raftlog.errors import CorruptLog
from raftlog.seams import File
from raftlog.thresholds import threshold
from raftlog.types import Entry, EntryKind

TAIL_ENTRIES = threshold(1024, tiny=(2, 8))
CHUNK_BYTES = threshold(32 * 1024, tiny=(512,))


class FilePosition(NamedTuple):
    """Where an entry starts: its byte position in the segment file, and its base offset."""

    position: int
    offset: int


class Cut(NamedTuple):
    """The state that a segment will have once its entries from index `first` on are truncated."""

    first: int
    end: FilePosition
    last_point: IndexPoint
    max_timestamp: int


class BatchFile(ABC):
    """A file of record batches in the order of their offsets, with a sparse index."""

    __slots__ = (
        "arrival_at_base",
        "base",
        "end_offset",
        "files",
        "log_path",
        "max_timestamp",
        "size",
        "unchecked_bytes",
    )

    has_gaps: ClassVar[bool]
    """Whether offsets may be missing between batches, as after a compaction."""

    def __init__(self, files: FileCache, log_path: str, base: int) -> None:
        self.files = files
        self.log_path = log_path
        self.base = base
        self.end_offset = base
        self.size = 0
        self.max_timestamp = -1
        self.arrival_at_base = NO_TIME
        """The time of the last `Arrival` entry before the file, or -1. A compacted file has no
        entries, so this covers all its batches."""
        self.unchecked_bytes = 0
        """The file's first this many bytes have yet to be checked for records whose timestamps are
        later than their batch headers and the index say; see `time_check`."""

    @property
    @abstractmethod
    def points(self) -> ReadableIndex:
        """The file's sparse index, for look-ups by offset and by time."""

    @abstractmethod
    def position_before(self, offset: int) -> FilePosition:
        """Return a batch boundary at or shortly before the batch that holds `offset`."""

    def start_before(self, position: int) -> int:
        """Return the last indexed start of a batch at or before byte `position`; 0 if unknown."""
        return 0

    @property
    def file(self) -> File:
        """The open file of batches, which is created if it does not exist yet."""
        return self.files.get(self.log_path, create=True)

    def read(self, length: int, position: int) -> bytes:
        """Read bytes of the file. Raises CorruptLog if it is unreadable. Inside a
        `FileCache.nowait` context, raises WouldBlock instead of waiting for the disk."""
        return self.files.read(self.log_path, length, position)

    def corrupt(self, position: int, text: str) -> Exception:
        """Return the error to raise for damage at byte `position`: CorruptLog, for a local file."""
        return CorruptLog(f"{self.log_path} at byte {position}: {text}. {ADVICE}")

    def check_batch(self, position: int, header: BatchHeader) -> bytes:
        """Read and return the batch at `position`. Raises CorruptLog if its CRC does not match."""
        batch = self.read(header.size, position)
        if not crc_matches(batch, header):
            raise self.corrupt(position, "the batch's CRC does not match its content")
        return batch

    def latest_of(self, position: int, header: BatchHeader) -> int:
        """Return a batch's largest timestamp, and decode its records if the header lacks that."""
        if hides_time(header):
            return latest_timestamp(self.check_batch(position, header), header)
        return header.max_timestamp

    def times(self) -> FileTimes:
        """Return the times from which the file's age counts."""
        has_no_timestamps = self.max_timestamp < 0 < self.size
        return FileTimes(
            timestamp_ms=max(self.max_timestamp, NO_TIME),
            arrival_ms=self.arrival_before(self.end_offset),
            written_ms=self.written_ms() if has_no_timestamps else NO_TIME,
            is_checked=not self.unchecked_bytes,
        )

    def arrival_before(self, offset: int) -> int:
        """Return the time of the last `Arrival` entry below `offset`, or -1. That is exact after
        the file's first batch, and from its end on; see `partitions.broker.storage.arrivals`."""
        return self.arrival_at_base

    def written_ms(self) -> int:
        """Return the time of the last write to the file, or TIMESTAMP_MAX if it is unknown."""
        try:
            return self.files.fs.modified_ms(self.log_path)
        except CorruptLog:
            return TIMESTAMP_MAX

    def first_write_ms(self, now_ms: int) -> int:
        """Estimate when the file got its first batch, by this broker's clock. After a restart, only
        the time of its last write is known."""
        return min(now_ms, self.written_ms())

    def headers(
        self, position: int, end: int, offset: int = -1
    ) -> Iterator[tuple[int, BatchHeader]]:
        """Yield the position and header of each batch from byte `position` to `end`, a batch
        boundary.

        Raises CorruptLog at bytes that are not the next batch; the first must begin at `offset`, if
        that is given. No CRC is checked, so nothing confirms the length of the last batch.
        """
        expected = offset
        while position < end:
            chunk = self.read(min(CHUNK_BYTES, end - position), position)
            at = 0
            while at + HEADER_BYTES <= len(chunk):
                header = parse_header(chunk, at)
                if not plausible(header) or position + at + header.size > end:
                    raise self.corrupt(position + at, "this is not a batch")
                base = header.base_offset
                if base != expected >= 0 and not (self.has_gaps and base > expected):
                    text = f"the batch has offset {base} instead of {expected}"
                    raise self.corrupt(position + at, text)
                expected = header.next_offset
                yield position + at, header
                at += header.size
            if not at:
                raise self.corrupt(position, "the file ends inside a batch")
            position += at

    def position_of(self, offset: int) -> int:
        """Return the byte position of the batch that contains `offset`, or the file's size if
        `offset` is at or beyond the segment's end."""
        if offset >= self.end_offset:
            return self.size
        file_position = self.position_before(offset)
        if file_position.offset == offset:
            return file_position.position
        for position, header in self.headers(
            file_position.position, self.size, file_position.offset
        ):
            if header.next_offset > offset:
                return position
        return self.size


class Segment(BatchFile):
    """One segment of a partition's log. Its Raft indices and offsets are absolute, not relative to
    the segment, and its positions are bytes in its `.log` file."""

    __slots__ = (
        "described",
        "first_index",
        "first_timestamp",
        "last_index",
        "next_point",
        "path",
        "raft_path",
        "salt",
        "side_size",
        "start",
        "tables",
        "times_saved",
        "_first_write_ms",
        "_tail_first",
        "_tail_offset",
        "_tail_position",
    )

    has_gaps: ClassVar[bool] = False

    def __init__(self, files: FileCache, directory: str, start: Start) -> None:
        self.path = f"{directory}/{segment_name(start.base)}"
        super().__init__(files, f"{self.path}.log", start.base)
        self.start = start
        self.first_index = start.previous_index + 1
        self.raft_path = f"{self.path}.raft"
        self.salt = salt_of(start.base)
        self.tables = SegmentTables(files, self.raft_path, self.salt, self.first_index)
        self.last_index = start.previous_index
        self.side_size = 0
        self.described = 0
        """The log's `log.catalog` file summarizes this many bytes of the segment's `.raft` file,
        which a restart then need not read."""
        self.first_timestamp = -1
        """`segment.ms` counts from this timestamp of the first batch; -1 if there is none."""
        self._first_write_ms = NO_TIME
        self.times_saved = False
        """Whether the sidecar has a TIMES record, so that a restart needs no `time_check`."""
        self.next_point = 0
        """The first batch from this byte position on gets the next entry in the sparse index."""
        self.reset_tail(self.first_index, FilePosition(0, self.base))

    def opening(self) -> list[bytes]:
        """Return the first bytes of a new segment's `.raft` file: the magic bytes and the START
        record."""
        return [MAGIC_BYTES, *self.frames([self.start])]

    def frames(self, records: Sequence[Record]) -> list[bytes]:
        """Encode records for the segment's `.raft` file, and add them to the checksum that is kept
        of it. The caller must append them to that file next."""
        frames = [encode(record, self.salt) for record in records]
        for record, frame in zip(records, frames, strict=True):
            self.tables.written(record, frame)
        return frames

    def seal(self) -> Seal:
        """Return the record for the segment's `.raft` file that marks the segment as complete at
        its present end."""
        return Seal(self.last_index, self.end_offset, self.size, self.max_timestamp)

    def all_paths(self) -> tuple[str, str, str]:
        """Return the paths of the segment's `.log`, `.raft` and `.producers` files, existing or
        not."""
        return self.log_path, self.raft_path, f"{self.path}.producers"

    @property
    def points(self) -> ReadableIndex:
        return self.tables

    @property
    def sidecar(self) -> File:
        """The open `.raft` file, which is created if it does not exist yet."""
        return self.files.get(self.raft_path, create=True)

    def first_write_ms(self, now_ms: int) -> int:
        if self._first_write_ms == NO_TIME:
            self._first_write_ms = self.written_ms()
        # A time in the future is that of a clock which was ahead.
        self._first_write_ms = min(self._first_write_ms, now_ms)
        return self._first_write_ms

    def began_ms(self, now_ms: int) -> int:
        """Return the time from which `segment.ms` counts. The segment must have a batch."""
        return self.first_timestamp if self.first_timestamp >= 0 else self.first_write_ms(now_ms)

    def arrival_before(self, offset: int) -> int:
        for zero in reversed(self.tables.kept):
            if zero.base < offset and (arrived_ms := arrival_in(zero.kind, zero.payload)) >= 0:
                return arrived_ms
        return self.arrival_at_base

    def follow(self, previous: Segment) -> None:
        """Take over the last `Arrival` entry up to the end of the previous segment."""
        self.arrival_at_base = previous.arrival_before(previous.end_offset + 1)

    # --- the tail

    def reset_tail(self, index: int, file_position: FilePosition) -> None:
        """Empty the cache of the newest entries' file positions, and restart it at entry `index`,
        which starts (or will start) at `file_position`."""
        self._tail_first = index
        self._tail_position = array("Q", (file_position.position,))
        self._tail_offset = array("Q", (file_position.offset,))

    def forget_tail(self) -> bool:
        """Empty the cache of the newest Raft entries' file positions, except for the segment's end.
        Return whether it had any others."""
        had_any = len(self._tail_offset) > 1
        self.reset_tail(self.last_index + 1, FilePosition(self.size, self.end_offset))
        return had_any

    def note_batch(self, index: int, header: BatchHeader, latest: int, interval: int) -> None:
        """Update the index and the end for the appended batch of entry `index`. `latest` is its
        largest timestamp, and `interval` the number of bytes between index points."""
        position = self.size
        if position >= self.next_point:
            if position:
                self.tables.fresh.points.add(
                    index - self.first_index,
                    header.base_offset - self.base,
                    position,
                    self.max_timestamp,
                )
            self.next_point = position + interval
        if not position:
            self.first_timestamp = latest
        if latest > self.max_timestamp:
            self.max_timestamp = latest
        end_offset = header.base_offset + header.last_offset_delta + 1
        self.extend(position + header.length + LENGTH_PREFIX_BYTES, end_offset)

    def extend(self, position: int, offset: int) -> None:
        """Advance the segment's end by one Raft entry, which ends at byte `position` and at
        `offset`."""
        self.last_index += 1
        self.size = position
        self.end_offset = offset
        self._tail_position.append(position)
        self._tail_offset.append(offset)
        if len(self._tail_offset) > 2 * TAIL_ENTRIES:
            del self._tail_position[:TAIL_ENTRIES], self._tail_offset[:TAIL_ENTRIES]
            self._tail_first += TAIL_ENTRIES

    def plan_cut(self, first: int) -> Cut:
        """Do all reads that a truncation at entry `first` needs, and change nothing. `first` is at
        most `last_index` + 1."""
        end = self.locate(first)
        point = self.tables.floor_index(first - 1 - self.first_index)
        behind = self.headers(point.position, end.position)
        latest = max([point.max_before, *[self.latest_of(*each) for each in behind]])
        return Cut(first, end, point, latest)

    def cut(self, cut: Cut, interval: int) -> None:
        """Apply a planned truncation in memory, without a read. `interval` is the number of bytes
        between index points."""
        keep = cut.first - self._tail_first + 1
        if keep > 0:
            del self._tail_position[keep:], self._tail_offset[keep:]
        else:
            self.reset_tail(cut.first, cut.end)
        self.tables.cut(cut.first)
        self.last_index = cut.first - 1
        self.size, self.end_offset = cut.end
        self.max_timestamp = cut.max_timestamp
        self.next_point = cut.last_point.position + interval
        self.unchecked_bytes = min(self.unchecked_bytes, self.size)

    # --- finding

    def locate(self, index: int) -> FilePosition:
        """Return where entry `index` starts; for `last_index` + 1, the segment's end."""
        at = index - self._tail_first
        if at >= 0:
            return FilePosition(self._tail_position[at], self._tail_offset[at])
        if index == self.first_index:
            return FilePosition(0, self.base)
        point = self.tables.floor_index(index - self.first_index)
        at_index = self.first_index + point.index
        position, offset = point.position, self.base + point.offset
        batches = self.headers(position, self.size, offset)
        last = None
        for zero in islice(self.tables.zeros(at_index), index - at_index):
            if zero is None:
                last = self.next_batch(batches, position)
                position = last[0] + last[1].size
                offset = last[1].next_offset
        if last is not None:
            self.check_batch(*last)
        return FilePosition(position, offset)

    def next_batch(
        self, batches: Iterator[tuple[int, BatchHeader]], position: int
    ) -> tuple[int, BatchHeader]:
        """Return the next (position, header) of `batches`, where the caller knows that a batch must
        follow. Raises CorruptLog if the segment's file has none."""
        found = next(batches, None)
        if found is None:
            raise self.corrupt(position, "a batch is missing")
        return found

    def entry_corrupt(self, index: int, text: str) -> CorruptLog:
        """Return a CorruptLog that names this segment and the damaged entry."""
        return CorruptLog(f"{self.log_path}, entry {index}: {text}. {ADVICE}")

    def position_before(self, offset: int) -> FilePosition:
        """Return a batch boundary at or shortly before the batch that holds `offset`."""
        tail = self._tail_offset
        if tail[0] <= offset:
            at = bisect_right(tail, offset) - 1
            return FilePosition(self._tail_position[at], tail[at])
        point = self.tables.floor_offset(max(0, offset - self.base))
        return FilePosition(point.position, self.base + point.offset)

    def start_before(self, position: int) -> int:
        """Return the last indexed start of a batch at or before byte `position`."""
        return self.tables.floor_position(position).position

    # --- reading entries

    def entry(self, zero: ZeroEntry) -> Entry:
        """Convert an entry without Kafka records, as the segment's `.raft` file stores it, back
        into a Raft entry."""
        return Entry(zero.index, zero.term, zero.kind, zero.base, 0, zero.payload)

    def controls(self) -> list[Entry]:
        """Return the segment's CONTROL entries (commands to the log, such as moving its start) that
        must be applied again after a restart, in order."""
        return [self.entry(zero) for zero in self.tables.kept if zero.kind is EntryKind.CONTROL]

    def read_from(self, low: int, high: int, max_bytes: int) -> list[Entry]:
        """Return the entries `low` to `high` - 1, as many as fit in `max_bytes`, but at least one.

        Each batch's CRC and offset are checked here; the log checks the terms.
        """
        position, offset = self.locate(low)
        chunk = self._chunk(position, high, max_bytes)
        out: list[Entry] = []
        used = at = 0
        for index, zero in zip(range(low, high), self.tables.zeros(low), strict=False):
            if zero is not None:
                entry = self.entry(zero)
            else:
                header = parse_header(chunk, at) if at + HEADER_BYTES <= len(chunk) else None
                if header is None or at + header.size > len(chunk):
                    if out:
                        return out
                    chunk, at = self._whole_batch(position + at), 0
                    header = parse_header(chunk)
                entry = self._data_entry(index, header, chunk[at : at + header.size], offset)
                at += header.size
                offset = header.next_offset
            used += len(entry.payload)
            if used > max_bytes and out:
                return out
            out.append(entry)
        return out

    def _chunk(self, position: int, high: int, max_bytes: int) -> bytes:
        end = self.size
        if high <= self.last_index:
            at = high - self._tail_first
            known = (
                self._tail_position[at]
                if at >= 0
                else self.tables.position_at_or_after_index(high - self.first_index)
            )
            end = end if known is None else known
        length = min(end - position, max(max_bytes, 0))
        return self.read(length, position) if length > 0 else b""

    def _whole_batch(self, position: int) -> bytes:
        head = self.read(HEADER_BYTES, position)
        if len(head) == HEADER_BYTES:
            header = parse_header(head)
            if plausible(header) and position + header.size <= self.size:
                return self.read(header.size, position)
        raise self.corrupt(position, "a batch is missing")

    def _data_entry(self, index: int, header: BatchHeader, payload: bytes, offset: int) -> Entry:
        if header.base_offset != offset or not plausible(header):
            raise self.entry_corrupt(index, f"it is not the batch of offset {offset}")
        if not crc_matches(payload, header):
            raise self.entry_corrupt(index, "the batch's CRC does not match its content")
        return Entry(
            index,
            header.leader_epoch,
            EntryKind.DATA,
            header.base_offset,
            header.last_offset_delta + 1,
            payload,
        )
