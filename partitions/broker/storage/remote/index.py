"""Encodes and decodes the index object of a remote segment, which has all that is needed to read
and verify its batches.

Layout, little-endian: `_HEAD`; the CRC32C of each CHUNK_BYTES of the batches; the columns of a
`SparseIndex`; (leader epoch, start offset) pairs; the fields of the aborted transactions that have
records in the segment, wherever their markers are. The log entry that adds the segment
(`RemoteSegment`) has the size and the CRC32C of all this. So the log vouches for the index, and the
index for every byte of the batches.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from struct import Struct

from crc32c import crc32c

from partitions.broker.storage.offset_index import POINT_BYTES, SparseIndex
from partitions.broker.storage.remote.segments import RemoteSegment
from partitions.broker.storage.states.transactions import AbortedTransaction

CHUNK_BYTES = 1024 * 1024
"""A remote segment's batches are requested, checked and cached in chunks of this size."""
_MAGIC = b"QRemx\x00\x00\x01"
_HEAD = Struct("<8sQQIIII")
"""Magic and version; the segment's base offset, end offset and size; and the numbers of index
points, leader epochs and aborted transactions."""
_CRC = Struct("<I")
_EPOCH = Struct("<iQ")
_ABORTED = Struct("<qQQQ")


def encode_index(
    extent: tuple[int, int, int],
    checksums: Sequence[int],
    points: SparseIndex,
    epochs: Sequence[tuple[int, int]],
    aborted: Sequence[AbortedTransaction],
) -> bytes:
    """Encode a remote segment's index. `extent` is the segment's base offset, end offset and
    size."""
    return b"".join(
        [
            _HEAD.pack(_MAGIC, *extent, len(points), len(epochs), len(aborted)),
            *[_CRC.pack(each) for each in checksums],
            points.encode(0),
            *[_EPOCH.pack(*each) for each in epochs],
            *[_ABORTED.pack(*each) for each in aborted],
        ]
    )


def chunks_of(size: int) -> int:
    """Return how many chunks (the 1 MiB units in which remote segments are downloaded) `size` bytes
    take, rounded up."""
    return -(-size // CHUNK_BYTES)


class RemoteIndex:
    """The decoded index of a remote segment. The constructor raises ValueError unless `data` is the
    intact index of `segment`."""

    __slots__ = ("epochs", "points", "_aborted", "_checksums")

    def __init__(self, segment: RemoteSegment, data: bytes) -> None:
        if len(data) < _HEAD.size or not data.startswith(_MAGIC):
            raise ValueError("the object is not an index of a segment, or a later release wrote it")
        _, base, end, size, points, epochs, aborted = _HEAD.unpack_from(data)
        if (base, end, size) != (segment.base, segment.end, segment.size):
            raise ValueError(
                f"the object is the index of another segment, of offsets {base} to {end - 1}"
            )
        points_at = _HEAD.size + chunks_of(size) * _CRC.size
        epochs_at = points_at + points * POINT_BYTES
        aborted_at = epochs_at + epochs * _EPOCH.size
        is_whole = len(data) == aborted_at + aborted * _ABORTED.size == segment.index_size
        if not is_whole or not epochs or crc32c(data) != segment.index_crc:
            raise ValueError(
                "the index's length or checksum differs from what the partition's log recorded"
            )
        self._checksums = data[_HEAD.size : points_at]
        self.points = SparseIndex()
        self.points.extend(data[points_at:epochs_at])
        self.epochs: list[tuple[int, int]] = list(_EPOCH.iter_unpack(data[epochs_at:aborted_at]))
        self._aborted = data[aborted_at:]

    def has_chunk(self, number: int, data: bytes) -> bool:
        """Return whether `data` has the checksum of the segment's chunk `number`."""
        return bool(_CRC.unpack_from(self._checksums, number * _CRC.size)[0] == crc32c(data))

    def aborted(self, low: int, high: int) -> Iterator[AbortedTransaction]:
        """Yield the aborted transactions with records at offsets `low` to `high` - 1."""
        numbers = range(len(self._aborted) // _ABORTED.size)
        first = bisect_left(numbers, low, key=lambda at: self._transaction(at).last_offset)
        for transaction in map(self._transaction, numbers[first:]):
            if transaction.first_offset < high:
                yield transaction
            if transaction.oldest_offset >= high:
                return

    def _transaction(self, number: int) -> AbortedTransaction:
        return AbortedTransaction(*_ABORTED.unpack_from(self._aborted, number * _ABORTED.size))
