"""Serves consumers' reads of segments in the object store. Each is presented as a `BatchFile`, so
that the code for local files can read it."""

from collections.abc import Iterator
from itertools import takewhile

from partitions.broker.storage import reading
from partitions.broker.storage.files import FileCache
from partitions.broker.storage.offset_index import SparseIndex
from partitions.broker.storage.remote.cache import CachedPiece
from partitions.broker.storage.remote.index import RemoteIndex
from partitions.broker.storage.remote.reader import RemoteRead, RemoteReader, RemoteWouldBlock
from partitions.broker.storage.remote.segments import RemoteSegment
from partitions.broker.storage.remote.tier import Tier
from partitions.broker.storage.segment import BatchFile, FilePosition
from partitions.broker.storage.states.transactions import AbortedTransaction
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import end_of, split_batches, stamp
from raftlog.types import Buffer

RESTORED_EPOCH = 0
"""Consumers get batches that were restored from tiered storage with this leader epoch, which no
Raft term has. The batches' original epochs may be above the current term, and consumers ignore
metadata with a lower epoch than they have seen."""


class RemoteFile(BatchFile):
    """Presents a remote segment like a local segment file. A new instance is made for each attempt
    to serve a read. Its methods raise WouldBlock if the data is not downloaded yet."""

    __slots__ = ("read_to", "segment", "used", "_reader")

    has_gaps = True
    """Offsets may be missing between a remote segment's batches, because it may have been uploaded
    from a compacted file. The offsets are verified by the checksums in its index instead."""

    def __init__(self, files: FileCache, reader: RemoteReader, segment: RemoteSegment) -> None:
        super().__init__(files, segment.data_key, segment.base)
        self.segment = segment
        self.end_offset = segment.end
        self.size = segment.size
        self.max_timestamp = segment.max_timestamp
        self.used: list[CachedPiece] = []
        self.read_to = 0
        """The last read has ended at this byte position."""
        self._reader = reader

    @property
    def index(self) -> RemoteIndex:
        """The segment's decoded index. Raises WouldBlock if it is not cached."""
        return self._reader.index(self.segment, self.used)

    @property
    def points(self) -> SparseIndex:
        return self.index.points

    def position_before(self, offset: int) -> FilePosition:
        point = self.points.floor_offset(max(0, offset - self.base))
        return FilePosition(point.position, self.base + point.offset)

    def read(self, length: int, position: int) -> bytes:
        data = self._reader.read(self.segment, length, position, self.used)
        self.read_to = position + len(data)
        return data

    def corrupt(self, position: int, text: str) -> Exception:
        """Return the error to raise for damage at byte `position` of a remote segment. It is
        retriable, unlike CorruptLog: all replicas share the damaged object, so taking this replica
        offline would not help."""
        return self._reader.refusal(f"the object {self.log_path} at byte {position}: {text}")


class RemotePart:
    """Reads the offsets `low` to `high` - 1 of a log, which are only in the object store."""

    __slots__ = ("_files", "_high", "_low", "_reader", "_tier")

    def __init__(self, files: FileCache, tier: Tier, low: int, high: int) -> None:
        if files.remote is None:
            text = f"the records below offset {high} are in object storage"
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, text)
        self._files = files
        self._reader = files.remote
        self._tier = tier
        self._low = low
        self._high = high

    def _segments(self, offset: int, timestamp_ms: int | None = None) -> Iterator[RemoteSegment]:
        found = self._tier.segments.since(offset, timestamp_ms)
        return takewhile(lambda segment: segment.base < self._high, found)

    def _file(self, segment: RemoteSegment) -> RemoteFile:
        return RemoteFile(self._files, self._reader, segment)

    def _check_named(self, offset: int) -> RemoteSegment:
        segment = self._tier.segments.at(offset)
        if segment is None:
            raise self._reader.refusal(f"offset {offset} is not restored yet")
        return segment

    def read_batches(
        self,
        offset: int,
        max_bytes: int,
        end_offset: int,
        at_least_one: bool,
        condenses: bool = False,
    ) -> tuple[Buffer | None, int]:
        """Return batches from the remote segment that has `offset`, and that segment's end offset.
        The batches are None if the segment has none from `offset` on."""
        file = self._file(self._check_named(offset))
        try:
            epochs = file.index.epochs
            found = reading.read_file(
                file, epochs, offset, max_bytes, end_offset, at_least_one, condenses
            )
        except RemoteWouldBlock as blocked:
            self._reader.take_turns(file.segment, blocked)
            raise
        if found:
            end = end_of(found)
            rest = file.size if end >= file.end_offset else file.position_before(end).position
            read = RemoteRead(len(found), file.read_to, rest, end >= self._high, file.used)
            self._reader.reads_on(self._segments(offset), read)
            if offset < self._tier.restored_end:
                found = _restamped(found)
        return found, file.end_offset

    def aborted_transactions(self, offset: int, batches: Buffer) -> list[AbortedTransaction]:
        """Return the aborted transactions with records in `batches`, which were just read from one
        remote segment at `offset`. That segment's index lists all of them."""
        end = end_of(batches)
        return list(self._file(self._check_named(end - 1)).index.aborted(offset, end))

    def files_since(self, offset: int, timestamp_ms: int) -> Iterator[BatchFile]:
        """Return the remote segments that may have a record from `offset` on, at or after
        `timestamp_ms`."""
        self._check_named(self._high - 1)
        return map(self._file, self._segments(max(offset, self._low), timestamp_ms))

    def latest_files(self) -> list[BatchFile]:
        """Return the one or two remote segments that may have the first record with the largest
        timestamp. The oldest segment's timestamp may be that of a deleted record, so it alone
        cannot decide."""
        self._check_named(self._high - 1)
        first = self._check_named(self._low)
        latest = self._tier.segments.latest(first.end, self._high)
        if latest is None:
            return [self._file(first)]
        if latest.max_timestamp > first.max_timestamp:
            return [self._file(latest)]
        return [self._file(first), self._file(latest)]


def _restamped(batches: Buffer) -> bytes:
    copy, at = bytearray(batches), 0
    for header, _ in split_batches(batches):
        stamp(memoryview(copy)[at:], header.base_offset, RESTORED_EPOCH)
        at += header.size
    return bytes(copy)
