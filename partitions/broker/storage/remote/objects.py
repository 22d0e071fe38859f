"""Produces the two objects of a remote segment, its batches and its index, from local files. This
runs on a thread of the object store's client.

The index is made from the bytes that are sent, and every batch is checked on its way. So damage on
the leader's disk never becomes the only copy.
"""

from contextlib import closing
from typing import NamedTuple

from crc32c import crc32c

from partitions.broker.storage.errors import ADVICE
from partitions.broker.storage.offset_index import SparseIndex
from partitions.broker.storage.reading import epoch_at
from partitions.broker.storage.remote.index import CHUNK_BYTES, encode_index
from partitions.broker.storage.remote.segments import ObjectName, RemoteSegment
from partitions.broker.storage.states.transactions import AbortedTransaction
from partitions.protocol.records import BatchHeader, crc_matches, parse_header
from partitions.protocol.records.header import HEADER_BYTES, plausible
from partitions.protocol.records.scan import hides_time, latest_timestamp
from raftlog.errors import CorruptLog
from raftlog.seams import FileSystem
from raftlog.thresholds import threshold
from raftlog.types import Buffer

POINT_INTERVAL_BYTES = threshold(64 * 1024, tiny=(200,))


class SegmentUpload(NamedTuple):
    """An upload's plan: offsets `base` to `end` - 1, in `size` bytes at `position` of `path`."""

    path: str
    position: int
    size: int
    base: int
    end: int
    has_gaps: bool
    """Whether offsets may be missing, because the topic was once compacted."""
    epochs: tuple[tuple[int, int], ...]
    aborted: tuple[AbortedTransaction, ...]
    further: tuple[tuple[int, str], ...] = ()
    """The upload continues in these files, each given with the number of bytes before it. Replicas
    roll their segments independently, so one remote segment may span several local files."""
    arrived_ms: int = -1
    """See `FileTimes.arrival_ms`."""

    def locate(self, position: int) -> tuple[str, int, int]:
        """Return the file that has this byte of the upload, the byte's position there, and how many
        bytes of the upload that file has from there on."""
        path, shift, end = self.path, self.position, self.size
        for start, following in self.further:
            if start > position:
                end = start
                break
            path, shift = following, -start
        return path, position + shift, end - position


class Packer:
    """Reads and verifies a segment's batches for one attempt to upload them, and builds their index
    meanwhile. `ObjectStore.put` reads the bytes to upload from it."""

    def __init__(
        self, fs: FileSystem, upload: SegmentUpload, prefix: str, term: int, serial: int
    ) -> None:
        self.size = upload.size
        self._name = ObjectName(prefix, upload.base, upload.end, term, serial, "log")
        self.data_key = self._name.key
        self._fs = fs
        self._upload = upload
        self._points = SparseIndex()
        self._checksums: list[int] = []
        self._read_bytes = 0
        self._begun = bytearray()
        """The beginning of a batch that the last read has cut off."""
        self._position = 0
        """The next batch to check starts at this byte of the upload."""
        self._next_point = POINT_INTERVAL_BYTES
        self._due = upload.base
        self._epoch, self._epoch_end = epoch_at(upload.epochs, upload.base)
        self._max_timestamp = self._modified_ms = -1

    def read(self, position: int, length: int) -> bytes:
        """Read and check the next part of the upload; parts must be read in order. Raises
        CorruptLog, and OSError, also if the file was removed."""
        if position != self._read_bytes:
            raise ValueError(f"byte {position} was requested, but byte {self._read_bytes} is next")
        upload, pieces, end = self._upload, [], position + length
        while position < end:
            pieces.append(self._read_file(position, end - position))
            position += len(pieces[-1])
        data = b"".join(pieces)
        self._sum_up(memoryview(data))
        self._scan(memoryview(data))
        if self._read_bytes == self.size:
            if self._begun or not (self._due == upload.end or upload.has_gaps):
                raise self._corrupt(f"the batches do not end at offset {upload.end}")
            if max(self._max_timestamp, upload.arrived_ms) < 0:
                self._modified_ms = self._fs.modified_ms(upload.path)
        return data

    def _read_file(self, position: int, length: int) -> bytes:
        path, at, left = self._upload.locate(position)
        length = min(length, left)
        with closing(self._fs.try_open(path)) as file:
            data = file.pread_nowait(length, at)  # what was not cached does not become so
            data = file.pread_once(length, at) if data is None else data
        if len(data) != length or not data:
            raise self._corrupt("the file is cut short")
        return data

    def finish(self) -> tuple[RemoteSegment, bytes]:
        """Return the remote segment's description and its encoded index. All parts must have been
        read."""
        upload, name = self._upload, self._name
        if self._position != self.size:
            raise ValueError(f"{self.data_key} was not read to its end")
        extent = upload.base, upload.end, self.size
        index = encode_index(extent, self._checksums, self._points, upload.epochs, upload.aborted)
        segment = RemoteSegment(
            prefix=name.prefix,
            base=name.base,
            end=name.end,
            term=name.term,
            serial=name.serial,
            size=self.size,
            max_timestamp=self._max_timestamp,
            latest_ms=max(self._max_timestamp, self._modified_ms, upload.arrived_ms),
            index_size=len(index),
            index_crc=crc32c(index),
        )
        return segment, index

    def _sum_up(self, data: memoryview) -> None:
        while data:
            used = self._read_bytes % CHUNK_BYTES
            piece, data = data[: CHUNK_BYTES - used], data[CHUNK_BYTES - used :]
            self._checksums.append(crc32c(piece, self._checksums.pop() if used else 0))
            self._read_bytes += len(piece)

    def _scan(self, data: memoryview) -> None:
        at, begun = 0, self._begun
        while at < len(data):
            if not begun and at + HEADER_BYTES <= len(data):
                header = self._header(data, at)
                if at + header.size <= len(data):
                    self._take(header, data[at : at + header.size])
                    at += header.size
                    continue
            size = self._header(begun, 0).size if len(begun) >= HEADER_BYTES else HEADER_BYTES
            more = data[at : at + size - len(begun)]
            begun += more
            at += len(more)
            if len(begun) >= HEADER_BYTES and len(begun) == (header := self._header(begun, 0)).size:
                self._take(header, bytes(begun))
                begun.clear()

    def _header(self, data: Buffer, at: int) -> BatchHeader:
        header, upload = parse_header(data, at), self._upload
        is_due = header.base_offset == self._due or (
            upload.has_gaps and header.base_offset > self._due
        )
        fits = self._position + header.size <= self.size and header.next_offset <= upload.end
        if not (is_due and fits and plausible(header)):
            raise self._corrupt(f"this is not the batch of offset {self._due}")
        return header

    def _take(self, header: BatchHeader, batch: Buffer) -> None:
        if header.base_offset >= self._epoch_end:
            self._epoch, self._epoch_end = epoch_at(self._upload.epochs, header.base_offset)
        if header.leader_epoch != self._epoch:
            raise self._corrupt(
                f"the batch has leader epoch {header.leader_epoch} instead of {self._epoch}"
            )
        if not crc_matches(batch, header):
            raise self._corrupt("the batch's CRC does not match its content")
        if self._position >= self._next_point:
            offset = header.base_offset - self._upload.base
            self._points.add(len(self._points) + 1, offset, self._position, self._max_timestamp)
            self._next_point = self._position + POINT_INTERVAL_BYTES
        latest = latest_timestamp(batch, header) if hides_time(header) else header.max_timestamp
        self._max_timestamp = max(self._max_timestamp, latest)
        self._position += header.size
        self._due = header.next_offset

    def _corrupt(self, text: str) -> CorruptLog:
        path, position, _ = self._upload.locate(self._position)
        return CorruptLog(f"{path} at byte {position}: {text}. {ADVICE}")
