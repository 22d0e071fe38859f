"""The index of a compacted file: `<base offset>.<generation>.index`, beside it.

It has a point every 64 KiB, so that 1 GiB of batches needs 330 kB, and is loaded when the file is
read. A batch's CRC does not cover its offset and leader epoch. In a segment they follow from the
batch before, but not where there are gaps. So the index has a checksum of the headers up to each
point.

Layout: 8 bytes of magic and version, CRC32C of the rest, checksum of the headers after the last
point, and the columns of a `SparseIndex`, with the checksums instead of Raft's indices.
"""

from struct import Struct
from typing import NamedTuple

from crc32c import crc32c

from partitions.broker.storage.offset_index import POINT_BYTES, SparseIndex
from partitions.protocol.records.header import BatchHeader
from raftlog.errors import CorruptLog

INTERVAL_BYTES = 64 * 1024
_MAGIC = b"QIndx\x00\x00\x01"
_CRC = Struct("<I")
_HEAD_BYTES = len(_MAGIC) + _CRC.size
_CHECKED = Struct(">qiibI")
CHECKED_BYTES = _CHECKED.size
"""The index's checksums cover this many bytes of each batch header, up to and including its CRC."""


class FileIndex(NamedTuple):
    """The decoded index of a compacted file: a sparse index of its batches, and checksums of their
    headers."""

    points: SparseIndex
    last_checksum: int

    @property
    def memory_bytes(self) -> int:
        """An estimate of the memory that the decoded index takes in the cache."""
        return len(self.points) * POINT_BYTES + 1000

    def checksum(self, number: int) -> int:
        """Return the checksum of the compacted file's batch headers between the index entries
        `number` - 1 and `number`."""
        points = self.points
        return points.point(number).index if number < len(points) else self.last_checksum


def index_name(name: str) -> str:
    """Return the name of the index that belongs to the compacted file `name`."""
    return f"{name.removesuffix('.log')}.index"


class IndexBuilder:
    """Builds the index while batches are appended to a compacted file."""

    def __init__(self, base: int) -> None:
        """`base` is the base offset of the compacted file."""
        self.size = 0
        """The bytes of the batches added so far."""
        self.max_timestamp = -1
        """-1 while there is no batch."""
        self._base = base
        self._points = SparseIndex()
        self._next = INTERVAL_BYTES
        self._checksum = 0

    def add(self, header: BatchHeader) -> None:
        """Add the header of the file's next batch."""
        if self.size >= self._next:
            offset = header.base_offset - self._base
            self._points.add(self._checksum, offset, self.size, self.max_timestamp)
            self._next = self.size + INTERVAL_BYTES
            self._checksum = 0
        self._checksum = int(crc32c(_CHECKED.pack(*header[:5]), self._checksum))
        self.size += header.size
        self.max_timestamp = max(self.max_timestamp, header.max_timestamp)

    def encode(self) -> bytes:
        """Return the content of the index file."""
        body = _CRC.pack(self._checksum) + self._points.encode(0)
        return _MAGIC + _CRC.pack(crc32c(body)) + body


def is_same_index(rebuilt: bytes, damaged: bytes) -> bool:
    """Return whether a rebuilt index is the one that was damaged: either the checksum or the body
    of the damaged file must still match."""
    crc = slice(len(_MAGIC), _HEAD_BYTES)
    return rebuilt[crc] == damaged[crc] or rebuilt[_HEAD_BYTES:] == damaged[_HEAD_BYTES:]


def decode_index(data: bytes, name: str) -> FileIndex:
    """Decode an index file. Raises CorruptLog, with a text that begins with `name`."""
    body = data[_HEAD_BYTES:]
    if len(body) < _CRC.size or data[:_HEAD_BYTES] != _MAGIC + _CRC.pack(crc32c(body)):
        raise CorruptLog(f"{name}: the magic bytes or the checksum are wrong")
    points = SparseIndex()
    try:
        points.extend(body[_CRC.size :])
    except ValueError as error:
        raise CorruptLog(f"{name}: {error}") from None
    return FileIndex(points, _CRC.unpack_from(body)[0])
