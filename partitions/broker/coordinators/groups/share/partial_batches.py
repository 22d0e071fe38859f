"""Cuts a batch down to the records that a member has acquired.

Records that have often failed are delivered one by one, and each would otherwise cost its whole
batch. The result has the shape that compaction gives a batch, which all clients read: the same
offsets and timestamps in its header, and fewer records. It is not compressed.
"""

from array import array
from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Sequence
from typing import Final

from partitions.protocol.errors import KafkaError
from partitions.protocol.records import HEADER_BYTES, BatchHeader, encode_batch, read_columns
from partitions.protocol.records.header import CODEC_MASK
from partitions.protocol.records.record import read_varint
from raftlog.thresholds import threshold
from raftlog.types import Buffer

CUT_BYTES_MIN = threshold(4096, tiny=(1,))
"""A smaller batch is always sent whole."""
DECODED_BYTES_MAX: Final = 8 * 1024 * 1024
"""So is one that decompresses to more than this, because decoding blocks the event loop."""
CACHE_BYTES: Final = 8 * 1024 * 1024


class DecodedBatch:
    """A batch with the positions of its records."""

    def __init__(self, header: BatchHeader, batch: Buffer) -> None:
        self.header = header
        self.batch = bytes(batch)
        self._records: Buffer = memoryview(self.batch)[HEADER_BYTES:]
        self._starts = array("q")
        """The position of each record in `_records`, and their end; empty if unreadable."""
        self.decoded_bytes = DECODED_BYTES_MAX
        try:
            columns = read_columns(self.batch, header, max_bytes=DECODED_BYTES_MAX)
        except KafkaError:
            return
        if header.codec:
            self._records = columns.data
        self._starts = array("q", [0, *columns.ends])
        self.decoded_bytes = len(columns.data)

    @property
    def memory_bytes(self) -> int:
        """About how much memory this object takes."""
        decompressed = len(self._records) if self.header.codec else 0
        return len(self.batch) + decompressed + 8 * len(self._starts) + 1000

    def cut(self, ranges: Sequence[tuple[int, int]]) -> Buffer:
        """Return a batch with only the records in these ascending, inclusive ranges of offsets, or
        the whole batch if that is no larger."""
        if not self._starts:
            return self.batch
        numbers = [(self._number_of(first), self._number_of(last + 1)) for first, last in ranges]
        spans = [(self._starts[low], self._starts[high]) for low, high in numbers]
        if not 0 < sum([end - start for start, end in spans]) < len(self.batch) - HEADER_BYTES:
            return self.batch
        header = self.header._replace(
            attributes=self.header.attributes & ~CODEC_MASK,
            records_count=sum([high - low for low, high in numbers]),
        )
        return encode_batch(header, b"".join([self._records[start:end] for start, end in spans]))

    def _number_of(self, offset: int) -> int:
        """Return how many of the records are below `offset`."""
        return bisect_left(range(self.header.records_count), offset, key=self._offset_of)

    def _offset_of(self, number: int) -> int:
        attributes_at = read_varint(self._records, self._starts[number])[1]
        delta_at = read_varint(self._records, attributes_at + 1)[1]
        return self.header.base_offset + read_varint(self._records, delta_at)[0]


class DecodedBatches:
    """Keeps one decoded batch for each of a broker's recent readers, within `CACHE_BYTES`."""

    def __init__(self) -> None:
        self._batches: OrderedDict[object, DecodedBatch] = OrderedDict()
        self.memory_bytes = 0

    def get(self, key: object) -> DecodedBatch | None:
        """Return the batch that was last put under `key`, unless it has made way for others."""
        if key in self._batches:
            self._batches.move_to_end(key)
        return self._batches.get(key)

    def put(self, key: object, batch: DecodedBatch) -> None:
        """Keep `batch` in place of the former one of `key`."""
        self.drop(key)
        self._batches[key] = batch
        self.memory_bytes += batch.memory_bytes
        while self.memory_bytes > CACHE_BYTES and len(self._batches) > 1:
            self.drop(next(iter(self._batches)))

    def drop(self, key: object) -> None:
        """Forget the batch of `key`, if there is one."""
        if (batch := self._batches.pop(key, None)) is not None:
            self.memory_bytes -= batch.memory_bytes
