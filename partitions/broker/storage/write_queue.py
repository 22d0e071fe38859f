"""Queues appends to a segment, which a storage thread then writes with direct I/O, bypassing the
page cache.

A large append is queued if a sync of its file follows anyway, and that sync writes it first. A
direct write locks the file while the device works, so all later appends queue behind it, until the
queue is empty. In a crash, queued bytes are lost like any others that were not synced.
"""

from collections.abc import Sequence
from threading import Lock

from raftlog.seams import DirectFile
from raftlog.types import Buffer


class WriteQueue:
    """Queues appends to one file. The event loop adds them, and any thread may write them to the
    file by calling `finish`."""

    __slots__ = (
        "_buffers",
        "_changing",
        "_direct",
        "_failure",
        "_file",
        "_writing",
        "end",
        "start",
    )

    def __init__(self, file: DirectFile) -> None:
        self._file = file
        self._buffers: list[Buffer] = []
        self._direct = 0
        """The first this many queued buffers will be written by a sync that is already requested.
        No sync is due yet for those after them."""
        self.start = self.end = 0
        """The file's bytes from `start` to `end` are still in the queue."""
        self._changing = Lock()
        """Guards the queue. It is never held during a direct write, so the event loop may take
        it."""
        self._writing = Lock()
        self._failure: OSError | None = None

    def add(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Queue an append. The buffers must not change, and a call of `finish` must follow."""
        self._put(buffers, offset, is_direct=True)

    def pwrite(self, buffers: Sequence[Buffer], offset: int) -> None:
        """Write through the page cache, or queue the write if earlier ones are still queued."""
        self._put(buffers, offset, is_direct=False)

    def _put(self, buffers: Sequence[Buffer], offset: int, *, is_direct: bool) -> None:
        if self._buffers and offset != self.end:
            self.finish()
        with self._changing:
            if not self._buffers:
                if not is_direct:
                    self._file.pwrite(buffers, offset)
                    return
                self.start = offset
            self._buffers += buffers
            self.end = offset + sum(map(len, buffers))
            if is_direct:
                self._direct = len(self._buffers)

    def holds(self, end: int) -> bool:
        """Are some of the file's bytes before `end` still in the queue?"""
        return self.start < min(end, self.end)

    def finish(self) -> None:
        """Write all that is queued now. Blocks. After an OSError, every call raises it."""
        with self._writing:
            if self._failure is not None:
                raise self._failure
            try:
                self._write()
            except OSError as error:
                self._failure = error
                raise

    def _write(self) -> None:
        with self._changing:
            taken, start, end = self._buffers[:], self.start, self.end
        if not taken:
            return
        self._file.pwrite_direct(taken, start)
        with self._changing:
            del self._buffers[: len(taken)]
            self._direct = max(0, self._direct - len(taken))
            self.start = end
            if self._buffers and not self._direct:  # no sync is due that would write them
                self._file.pwrite(self._buffers, end)
                self._buffers, self.start = [], self.end
