"""The last position of every key in a part of the log, in bounded memory.

A record's position is its batch's base offset plus its number in the batch. That is not its offset
if the batch was compacted before, but has the same order, and needs no decoding.
"""

from array import array
from bisect import bisect_left
from collections.abc import Iterable
from itertools import count
from sys import getsizeof

from partitions.protocol.errors import KafkaError
from partitions.protocol.records import BatchHeader, read_columns
from raftlog.types import Buffer

_ENTRY_BYTES = getsizeof(b"") + 15 + getsizeof(1 << 40) + 16
"""Each key takes this much memory besides its own bytes and the dictionary. The allocator rounds up
by at most 15 bytes, and the sorted positions take 16."""
_NEVER = 1 << 62


class LatestPositions:
    """Maps each key to the position of its latest record, among the records from the start of the
    log's dirty part to offset `end`. A position is a batch's base offset plus the record's number
    in the batch."""

    def __init__(self, start: int) -> None:
        self.end = start
        self._start = start
        self._positions: dict[bytes | None, int] = {}
        self._kept: list[int] = []
        """Base offsets of the batches that no later ones can supersede: they have a record without
        a key, or could not be decoded."""
        self._key_bytes = 0
        self._sorted = array("q")
        self.get = self._positions.get
        """Looks up a key's last position. Records without a key have none, and so stay."""

    def read(self, batches: Iterable[tuple[BatchHeader, Buffer]], bytes_max: int) -> bool:
        """Add the keys of these batches. Return False if they need more than `bytes_max` of memory;
        `end` is then the offset up to which they were added."""
        fits = True
        for header, batch in batches:
            # The dictionary's table doubles when it grows.
            fits = (
                self._key_bytes + 2 * getsizeof(self._positions) <= bytes_max or not self._key_bytes
            )
            if not fits:
                break
            self._add(header, batch)
            self.end = header.next_offset
        self._sorted.extend(sorted([*self._positions.values(), *self._kept, _NEVER]))
        return fits

    def _add(self, header: BatchHeader, batch: Buffer) -> None:
        positions = self._positions
        try:
            keys = read_columns(batch, header).keys
        except KafkaError:
            self._keep(header)
            return
        before = len(positions)
        positions.update(zip(keys, count(header.base_offset), strict=False))
        if positions.pop(None, None) is not None:
            self._keep(header)
        if new := len(positions) - before:
            sizes = [len(key) for key in keys if key]
            # Which ones are new is not known: their size is an upper bound.
            self._key_bytes += new * _ENTRY_BYTES + min(sum(sizes), new * max(sizes, default=0))

    def _keep(self, header: BatchHeader) -> None:
        self._kept.append(header.base_offset)
        self._key_bytes += _ENTRY_BYTES

    def outdate(self, header: BatchHeader) -> bool:
        """Return True if the header alone shows that later records supersede all records of its
        batch."""
        if not self._start <= header.base_offset < self.end:
            return False
        at = bisect_left(self._sorted, header.base_offset)
        return self._sorted[at] >= header.base_offset + max(1, header.records_count)
