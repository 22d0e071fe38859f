"""Caches the data that threads have read from partition files, within a limit of bytes.

Files are divided into *chunks* of equal size, and a *block* is the result of one read of
consecutive chunks. Each chunk belongs to at most one block, the newest. A file either grows or has
all its blocks dropped, so a block that was cut short by the end of its file stays valid for the
bytes that it has.
"""

from collections import OrderedDict
from collections.abc import Iterator

from partitions.broker.storage.readers.waits import AwaitedRange, Eviction
from raftlog.errors import CorruptLog
from raftlog.thresholds import threshold

STREAMS_MAX = threshold(8192, tiny=(2,))
"""The end positions of this many recent disk reads are remembered. A read that begins at one of
them counts as sequential."""
SAMPLE_CHUNKS = threshold(16, tiny=(1,))
SAMPLES_MAX = threshold(1024, tiny=(2,))
"""To detect file data that is read from the disk twice, the buffer remembers every SAMPLE_CHUNKS-th
chunk (a fixed-size part of a file) that was read, up to this many."""


class ReadBlock(AwaitedRange):
    """One disk read, of chunks `first` to `stop` - 1 of a file. It is queued, then read by a
    thread, and then holds its data or its error."""

    __slots__ = (
        "data",
        "error",
        "first",
        "is_dropped",
        "path",
        "position",
        "run",
        "size",
        "stop",
    )

    def __init__(self, path: str, first: int, stop: int, chunk_bytes: int, run: int) -> None:
        super().__init__()
        self.path = path
        self.first = first
        self.stop = stop
        self.position = first * chunk_bytes
        self.size = (stop - first) * chunk_bytes
        """The bytes to read; after the read, those that were read."""
        self.run = run
        """How many chunks right before this block were read in sequence. Many trigger
        read-ahead."""
        self.data: bytes | None = None
        self.error: CorruptLog | None = None
        self.is_dropped = False

    @property
    def name(self) -> str:
        return self.path

    @property
    def memory_bytes(self) -> int:
        return self.size


class ReadBuffer(Eviction[ReadBlock]):
    """Holds the disk reads that are pending or have finished recently (`ReadBlock`), by file path
    and chunk number."""

    def __init__(self) -> None:
        super().__init__()
        self.files: dict[str, dict[int, ReadBlock]] = {}
        self._ends: OrderedDict[tuple[str, int], int] = OrderedDict()
        self._samples: OrderedDict[tuple[str, int], None] = OrderedDict()

    def add(self, path: str, first: int, stop: int, chunk_bytes: int) -> ReadBlock:
        """Register and return a pending disk read of a file's chunks `first` to `stop` - 1. It is
        shortened so that it ends where another registered read begins."""
        chunks = self.files.setdefault(path, {})
        stop = next((number for number in range(first + 1, stop) if number in chunks), stop)
        before = chunks.get(first - 1)
        run = self._ends.get((path, first), 0)
        if not run and before is not None and before.data is None:
            run = before.run + first - before.first
        block = ReadBlock(path, first, stop, chunk_bytes, run)
        chunks.update(dict.fromkeys(range(first, stop), block))
        return block

    def finish(self, block: ReadBlock, size: int, *, was_cold: bool) -> None:
        """Account for a disk read (`block`) that has ended with `size` bytes, or with an error.
        `was_cold` means that the bytes were not in the page cache."""
        self.size += size - block.size
        block.size = size
        self._unread[block] = None
        if was_cold:
            self._ends[block.path, block.stop] = block.run + block.stop - block.first
            if len(self._ends) > STREAMS_MAX:
                self._ends.popitem(last=False)
        else:
            block.run = 0

    def use(self, block: ReadBlock, now_us: int, *, to_end: bool) -> None:
        """Mark a block as recently used. Once it was read `to_end`, it is among the first to be
        evicted."""
        self._use(block, now_us, is_spent=to_end or block in self._spent)

    def was_read_before(self, block: ReadBlock) -> bool:
        """Return whether the block's bytes were read from the disk recently, and remember this
        read."""
        first = -(-block.first // SAMPLE_CHUNKS) * SAMPLE_CHUNKS
        samples = [(block.path, number) for number in range(first, block.stop, SAMPLE_CHUNKS)]
        found = any(sample in self._samples for sample in samples)
        self._samples.update(dict.fromkeys(samples))
        while len(self._samples) > SAMPLES_MAX:
            self._samples.popitem(last=False)
        return found

    def finished(self) -> Iterator[ReadBlock]:
        """Iterate over the buffered disk reads that have finished. The caller may remove some
        meanwhile."""
        return iter([*self._spent, *self._unread])

    def remove(self, block: ReadBlock) -> None:
        """Drop a disk read and its data from the buffer. If a thread is still reading it, its bytes
        count against the memory limit until that thread is done."""
        block.is_dropped = True
        if block in self._spent or block in self._unread:
            self._unlist(block)
            self.size -= block.size
            block.data = None
        chunks = self.files.get(block.path, {})
        for number in range(block.first, block.stop):
            if chunks.get(number) is block:
                del chunks[number]
        if not chunks:
            self.files.pop(block.path, None)
