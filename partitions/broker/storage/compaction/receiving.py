"""Receives the compacted files of a leader's snapshot.

Bytes are written as they arrive, and synced with the log's own files. Every batch is checked, and
anything else than the batches of the announced files is the peer's fault.
"""

from collections.abc import Callable, Sequence

from crc32c import crc32c

from partitions.broker.storage.compaction.index import IndexBuilder, index_name
from partitions.broker.storage.compaction.job import CompactedSegment
from partitions.broker.storage.compaction.names import compacted_name
from partitions.broker.storage.reading import epoch_at
from partitions.protocol.records import BatchHeader, parse_header
from partitions.protocol.records.header import ATTRIBUTES_AT, HEADER_BYTES, plausible
from raftlog.errors import PeerFault
from raftlog.types import Buffer


class FileReceiver:
    """Checks the compacted files of a leader's snapshot, and writes them under new local names."""

    def __init__(
        self,
        write: Callable[[str, Buffer, int], None],
        generation: int,
        segments: Sequence[CompactedSegment],
        epochs: Sequence[tuple[int, int]],
    ) -> None:
        """Prepare to receive the leader's compacted files, which `segments` describe.

        `write(name, data, position)` writes to a local file, and `generation` makes the local names
        unique. `epochs` are the (leader epoch, start offset) pairs against which the batches are
        checked.
        """
        self._write = write
        self._generation = generation
        self._missing = list(reversed(segments))
        """The files that are not complete yet, in reverse order."""
        self._epochs = epochs
        self._complete: list[CompactedSegment] = []
        self._start()

    def _start(self) -> None:
        """Begin to receive the next file. Empty files get no bytes, so they are completed at
        once."""
        while self._missing:
            segment = self._missing[-1]
            self._batches = _Batches(segment, self._epochs)
            self._name = compacted_name(segment.base, self._generation)
            if segment.size:
                return
            self._write(self._name, b"", 0)
            self._end()

    def write(self, data: memoryview) -> None:
        """Check and write the next bytes of the files. Raises PeerFault if they are not valid
        batches."""
        while data:
            if not self._missing:
                raise PeerFault(f"{len(data)} bytes follow the last file of a partition snapshot")
            size = self._missing[-1].size
            position = self._batches.received
            part = data[: size - position]
            self._batches.add(part)
            self._write(self._name, part, position)
            data = data[len(part) :]
            if self._batches.received == size:
                self._end()
                self._start()

    def _end(self) -> None:
        segment, index = self._missing.pop(), self._batches.index
        if not self._missing and self._batches.end != segment.end:
            raise PeerFault(
                f"the batches of a received partition snapshot end at offset {self._batches.end}, "
                f"but its last compacted file should end at offset {segment.end}"
            )
        self._write(index_name(self._name), index.encode(), 0)
        self._complete.append(segment._replace(name=self._name, max_timestamp=index.max_timestamp))

    def finish(self) -> tuple[CompactedSegment, ...]:
        """Return the descriptions of all received files. Raises PeerFault if some are
        incomplete."""
        if self._missing:
            raise PeerFault(f"{len(self._missing)} files of a partition snapshot are incomplete")
        return tuple(self._complete)


class _Batches:
    """Checks the batches of one received file, which arrives in parts that may end in the middle of
    a batch."""

    def __init__(self, segment: CompactedSegment, epochs: Sequence[tuple[int, int]]) -> None:
        self.received = 0
        """In bytes."""
        self.index = IndexBuilder(segment.base)
        self._segment = segment
        self._epochs = epochs
        self.end = segment.base
        """The offset after the last complete batch."""
        self._head = b""
        self._header: BatchHeader | None = None
        """The header of the batch that has arrived only in part, if any."""
        self._crc = 0

    def add(self, data: memoryview) -> None:
        """Check the file's next bytes. Raises PeerFault if they are not valid batches."""
        self.received += len(data)
        while data:
            if self._header is None:
                missing = HEADER_BYTES - len(self._head)
                self._head += data[:missing]
                data = data[missing:]
                if len(self._head) < HEADER_BYTES:
                    return
                self._header = self._checked(parse_header(self._head))
                self._crc = int(crc32c(self._head[ATTRIBUTES_AT:]))
                self._left = self._header.size - HEADER_BYTES
            part = data[: self._left]
            self._crc = int(crc32c(part, self._crc))
            self._left -= len(part)
            data = data[len(part) :]
            if not self._left:
                self._end_batch(self._header)

    def _checked(self, header: BatchHeader) -> BatchHeader:
        epoch, _ = epoch_at(self._epochs, header.base_offset)
        if (
            not plausible(header)
            or not self.end <= header.base_offset < header.next_offset <= self._segment.end
            or header.leader_epoch != epoch
            or self.index.size + header.size > self._segment.size
        ):
            raise self._fault(f"the batch after offset {self.end - 1} has an invalid header")
        return header

    def _end_batch(self, header: BatchHeader) -> None:
        if header.crc != self._crc:
            raise self._fault(f"the CRC of batch {header.base_offset} does not match")
        self.index.add(header)
        self.end = header.next_offset
        self._header, self._head = None, b""

    def _fault(self, text: str) -> PeerFault:
        return PeerFault(f"file {self._segment.name} of a partition snapshot: {text}")
