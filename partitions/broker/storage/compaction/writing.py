"""Writes the new files of a compaction."""

from bisect import bisect_left
from collections.abc import Sequence

from partitions.broker.storage.compaction.index import IndexBuilder, index_name
from partitions.broker.storage.compaction.job import CompactedSegment
from partitions.broker.storage.compaction.names import compacted_name
from partitions.broker.storage.compaction.pace import CompactionPace
from partitions.protocol.log_config import SPAN_MAX
from partitions.protocol.records import BatchHeader, parse_header
from raftlog.seams import File, FileSystem
from raftlog.thresholds import threshold
from raftlog.types import Buffer

BUFFER_BYTES = threshold(256 * 1024, tiny=(300,))
"""A compaction syncs its new file after every this many bytes. Larger syncs would delay those of
the write-ahead log."""
GAP_MAX = SPAN_MAX // 8
"""Where a compaction removes about this many offsets in a row, it writes an empty batch. A file's
range of offsets includes the gap before the next file, and could otherwise exceed SPAN_MAX."""


class CompactionWriter:
    """Appends batches to files of limited size, which are durable after `finish`."""

    def __init__(
        self,
        fs: FileSystem,
        pace: CompactionPace,
        directory: str,
        generation: str,
        segment_bytes: int,
        boundaries: Sequence[int],
    ) -> None:
        self._fs = fs
        self._pace = pace
        self._directory = directory
        self._generation = generation
        self._segment_bytes = segment_bytes
        self._boundaries = boundaries
        self._segments: list[CompactedSegment] = []
        self._paths: list[str] = []
        """All files created so far."""
        self._file: File | None = None
        self._buffer = bytearray()

    def start(self, base: int) -> None:
        """Start a file with the offsets from `base` on."""
        self._base = self._batches_end = base
        self._index = IndexBuilder(base)
        self._written = 0
        self._name = compacted_name(base, self._generation)
        self._file = self._create(self._name)

    def _create(self, name: str) -> File:
        """Create a file with a new inode, because an earlier process may still write to one of this
        name."""
        path = f"{self._directory}/{name}"
        if self._fs.exists(path):
            self._fs.unlink(path)
        self._paths.append(path)
        return self._fs.open(path, create=True)

    def add(self, batch: Buffer) -> None:
        """Append a batch, in a new file if it does not fit or lies beyond a boundary."""
        header = parse_header(batch)
        if self._index.size and self._boundaries:
            self._end_at_boundary(header.base_offset)
        size, span = self._index.size + len(batch), header.next_offset - self._base
        if self._index.size and (size > self._segment_bytes or span > SPAN_MAX // 2):
            self.end(header.base_offset)
            self.start(header.base_offset)
        self._index.add(header)
        self._batches_end = header.next_offset
        self._buffer += batch
        if len(self._buffer) >= BUFFER_BYTES:
            self._flush()

    def _end_at_boundary(self, offset: int) -> None:
        # The file ends at the first boundary, and not at `offset`. Otherwise it would get the
        # arrival of the later sources in between, although none of their records is left.
        number = bisect_left(self._boundaries, self._batches_end)
        if number < len(self._boundaries) and self._boundaries[number] <= offset:
            self.end(self._boundaries[number])
            self.start(self._boundaries[number])

    def gap(self, header: BatchHeader) -> int:
        """Return how many offsets in a row would have no batch if this batch were left out."""
        return header.next_offset - self._batches_end

    def _flush(self) -> None:
        assert self._file is not None
        self._pace.write(len(self._buffer))
        self._file.pwrite([self._buffer], self._written)
        self._written += len(self._buffer)
        self._buffer.clear()
        self._file.sync()

    def end(self, end: int) -> None:
        """Complete the file; the next one starts at offset `end`."""
        assert self._file is not None
        self._flush()
        self._file.close()
        self._file = self._create(index_name(self._name))
        self._file.pwrite([self._index.encode()], 0)
        self._file.sync()
        self._file.close()
        self._file = None
        self._segments.append(
            CompactedSegment(
                self._name, self._base, end, self._index.size, self._index.max_timestamp
            )
        )

    def finish(self, end: int) -> tuple[CompactedSegment, ...]:
        """Complete the last file, whose offsets end at `end`, and sync the directory. Return the
        descriptions of all new files."""
        self.end(end)
        self._fs.sync_directory(self._directory)
        return tuple(self._segments)

    def discard(self) -> None:
        """Delete all files that this writer has created."""
        if self._file is not None:
            self._file.close()
        for path in self._paths:
            if self._fs.exists(path):
                self._fs.unlink(path)
