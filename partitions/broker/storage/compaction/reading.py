"""Reads the batches of a compaction's sources, and checks them."""

from collections.abc import Iterator

from partitions.broker.storage.compaction.index import IndexBuilder, index_name
from partitions.broker.storage.compaction.job import CompactionSource
from partitions.broker.storage.compaction.names import generation_of
from partitions.broker.storage.compaction.pace import CompactionPace
from partitions.broker.storage.errors import ADVICE
from partitions.protocol.records import HEADER_BYTES, BatchHeader, crc_matches, parse_header
from partitions.protocol.records.header import plausible
from raftlog.errors import CorruptLog
from raftlog.seams import File, FileSystem
from raftlog.thresholds import threshold

CHUNK_BYTES = threshold(1024 * 1024, tiny=(512,))


class CompactionReader:
    """Reads whole files, a chunk at a time."""

    def __init__(self, fs: FileSystem, pace: CompactionPace) -> None:
        self._fs = fs
        self._pace = pace

    def batches(self, source: CompactionSource) -> Iterator[tuple[BatchHeader, memoryview]]:
        """Yield the header and bytes of each batch of a file. Raises CorruptLog for one that has
        changed since it was written. The leader epochs, which no CRC covers, are checked when the
        new file is read."""
        file = self._fs.open(source.path)
        is_compacted = generation_of(source.path.rpartition("/")[2]) is not None
        index = IndexBuilder(source.base) if is_compacted else None
        try:
            position, offset = 0, source.base
            while position < source.size:
                chunk = self._chunk(file, source, position)
                at = 0
                while (header := _header(chunk, at)) is not None:
                    batch = chunk[at : at + header.size]
                    _check(source, position + at, header, batch, offset)
                    if index is not None:
                        index.add(header)
                    yield header, batch
                    at += header.size
                    offset = header.next_offset
                position += at
        finally:
            file.close()
        if index is not None:
            self._compare(source, index)

    def _compare(self, source: CompactionSource, index: IndexBuilder) -> None:
        """Raise CorruptLog unless `index`, which was built from the batches just read, equals the
        compacted file's stored index. That verifies the batches' offsets, which their CRCs do not
        cover."""
        file = self._fs.open(index_name(source.path))
        try:
            if file.pread(file.size(), 0) != index.encode():
                raise _corrupt(source, source.size, "the batches do not match their index")
        finally:
            file.close()

    def _chunk(self, file: File, source: CompactionSource, position: int) -> memoryview:
        """Read a chunk of the file that has at least the whole batch at `position`."""
        left = source.size - position
        chunk = file.pread(min(CHUNK_BYTES, left), position)
        if len(chunk) >= HEADER_BYTES:
            header = parse_header(chunk)
            if plausible(header) and len(chunk) < header.size <= left:
                chunk = file.pread(header.size, position)
            if plausible(header) and header.size <= len(chunk):
                self._pace.read(len(chunk))
                return memoryview(chunk)
        raise _corrupt(source, position, "this is not a whole batch")


def _header(chunk: memoryview, at: int) -> BatchHeader | None:
    """Return the header of the batch at byte `at`, or None unless the chunk has the whole batch."""
    if at + HEADER_BYTES > len(chunk):
        return None
    header = parse_header(chunk, at)
    is_cut = plausible(header) and at + header.size > len(chunk)
    return None if is_cut else header


def _check(
    source: CompactionSource, position: int, header: BatchHeader, batch: memoryview, offset: int
) -> None:
    """Raise CorruptLog unless the batch is intact and in order. The previous one ends at
    `offset`."""
    if not plausible(header):
        raise _corrupt(source, position, "this is not a batch")
    if header.base_offset < offset or header.next_offset > source.end:
        text = (
            f"the batch has offsets {header.base_offset} to {header.last_offset}, "
            f"outside of the expected {offset} to {source.end - 1}"
        )
        raise _corrupt(source, position, text)
    if not crc_matches(batch, header):
        raise _corrupt(source, position, "the batch's CRC does not match its content")


def _corrupt(source: CompactionSource, position: int, text: str) -> CorruptLog:
    return CorruptLog(f"{source.path} at byte {position}: {text}. {ADVICE}")
