"""Asks the kernel to write the segments' new pages long before a checkpoint syncs them.

Otherwise a checkpoint sends all of them to the disk at once, and the write-ahead log's syncs wait
behind them. This is only a hint: it makes nothing durable, and the sync reports its failures.
"""

from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Final

from partitions.broker.storage.file_system import PartitionFile
from raftlog.seams import File, Reactor

PIECE_BYTES: Final = 256 * 1024
"""The kernel is asked to write a segment's dirty pages back only in complete pieces of this size,
so that no append waits for a page that is being written."""
INTERVAL_US = 20_000
FILES_PER_JOB = 32


class EarlyWrites:
    """Gives the kernel write-back hints for all logs of a broker. A hint may block, so the
    background thread gives it."""

    def __init__(
        self, reactor: Reactor, pin: Callable[[str], File], release: Callable[[File], None]
    ) -> None:
        """Prepare to ask the kernel for early write-back of segment files. `pin(path)` must return
        the file and keep it open until `release(file)`, so that the background thread can use it
        meanwhile."""
        self._reactor = reactor
        self._pin = pin
        self._release = release
        self._due: dict[str, int] = {}
        self._is_busy = False

    def add(self, path: str, size: int) -> None:
        """Schedule a hint that makes the kernel write a file's dirty pages to the disk. The file
        has `size` bytes, and the hint covers them up to the last multiple of PIECE_BYTES."""
        self._due[path] = size - size % PIECE_BYTES
        if not self._is_busy:
            self._wait()

    def cancel(self, path: str) -> None:
        """Drop the pending request that the kernel write a file's dirty pages back, because the
        file is about to be synced or closed."""
        self._due.pop(path, None)

    def _wait(self) -> None:
        self._is_busy = bool(self._due)
        if self._is_busy:
            self._reactor.call_at(self._reactor.now_us() + INTERVAL_US, self._begin)

    def _begin(self) -> None:
        paths = list(islice(self._due, FILES_PER_JOB))
        files = [(self._pin(path), self._due.pop(path)) for path in paths]
        self._is_busy = bool(files)
        if files:
            self._reactor.offload(partial(self._hint, files), self._done, background=True)

    def _hint(self, files: list[tuple[File, int]]) -> None:
        for file, end in files:
            if isinstance(file, PartitionFile):
                file.start_write_back(end)
            self._release(file)

    def _done(self, error: BaseException | None) -> None:
        if error is not None:
            raise error
        self._wait()
