"""Removes files and directories of partitions in the background.

Freeing a file of a gigabyte takes the kernel tenths of a second, in the `unlink` or in the last
`close`, whichever comes later. So the loop closes a file while it still has its name, and the
background thread unlinks it. Each job is short, so that syncs on that thread get their turn. A
removal begins after all jobs that were made before it, and their files are closed by then.

Nothing of this is durable. What a crash leaves is no part of a log, and the next start removes it.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import islice

import structlog

from raftlog.errors import CorruptLog
from raftlog.seams import FileSystem, Reactor
from raftlog.thresholds import threshold

log = structlog.get_logger()

STEP_US = 20_000
STEP_FILES = threshold(64, tiny=(1,))
"""The background thread deletes files in steps, so that other jobs can run in between. A step ends
after STEP_US, or after this many files."""
STEPS_MAX = 100
"""If deleting files had to wait behind other jobs of the background thread, it may then run as long
as it has waited, up to this many times STEP_US. Each advance of a log's start queues a sync job, so
deletions would otherwise fall behind."""


class UnusedFiles:
    """Files that a log no longer uses. Their names are never used again."""

    __slots__ = ("may_go", "paths")

    def __init__(self, paths: Sequence[str]) -> None:
        self.paths = paths
        self.may_go = False
        """Set once a `log.snapshot` without these files is durable. Until then a restart needs
        them."""

    def remove(self, fs: FileSystem) -> Iterator[None]:
        """Delete one file in each iteration, or none unless `may_go` is set. This blocks."""
        if self.may_go:
            for path in self.paths:
                if fs.exists(path):
                    fs.unlink(path)
                yield


def _remove_directory(fs: FileSystem, path: str) -> Iterator[None]:
    if not fs.exists(path):
        return
    for name in fs.listdir(path):
        try:
            fs.unlink(f"{path}/{name}")
        except OSError, CorruptLog:
            continue  # a directory, or an error that `rmtree` reports
        yield
    fs.rmtree(path)
    yield


class Remover:
    """Deletes a broker's unused files in order, on the background thread. An error is logged, and
    leaves the files behind."""

    def __init__(
        self, fs: FileSystem, reactor: Reactor, close_released: Callable[[], None]
    ) -> None:
        """Prepare to delete files on the reactor's background thread. `close_released` is called
        before deletions, to close the files that were only kept open for sync jobs that have
        ended."""
        self._fs = fs
        self._reactor = reactor
        self._close_released = close_released
        self._waiting: list[tuple[str, Iterator[None], Callable[[], None] | None]] = []
        self._ended: deque[Callable[[], None]] = deque()
        self._steps: Iterator[None] | None = None
        self.is_busy = False

    def add(self, garbage: UnusedFiles) -> None:
        """Queue the deletion of closed files. They are only deleted if a sync job has first made
        durable a `log.snapshot` without them, and set `garbage.may_go`. So the caller must submit
        that job before it returns to the event loop."""
        if garbage.paths:
            self._add(garbage.paths[0], garbage.remove(self._fs), None)

    def add_directory(self, path: str, done: Callable[[], None]) -> None:
        """Remove the directory of a closed log. Its name must not be used before `done`."""
        self._add(path, _remove_directory(self._fs, path), done)

    def _add(self, path: str, steps: Iterator[None], done: Callable[[], None] | None) -> None:
        self._waiting.append((path, steps, done))
        if not self.is_busy:
            self.is_busy = True
            self._reactor.call_soon(self._begin)

    def _begin(self) -> None:
        """Begin the queued deletions. An empty job goes to the background thread first, so that
        they start only after all earlier sync jobs have ended."""
        waiting, self._waiting = self._waiting, []
        self._steps = self._all(waiting)
        self._reactor.offload(_nothing, self._stepped, background=True)

    def _all(
        self, removals: Sequence[tuple[str, Iterator[None], Callable[[], None] | None]]
    ) -> Iterator[None]:
        for path, steps, done in removals:
            try:
                yield from steps
            except (OSError, CorruptLog) as error:
                text = "cannot remove a partition's files"
                self._ended.append(partial(log.warning, text, path=path, reason=str(error)))
            if done is not None:
                self._ended.append(done)
        self._steps = None

    def _step(self, steps: Iterator[None], queued_us: int) -> None:
        """Delete files for a limited time. This runs on the background thread."""
        now_us = self._reactor.now_us()
        count = min(max(1, (now_us - queued_us) // STEP_US), STEPS_MAX)
        until_us = now_us + count * STEP_US
        for _ in islice(steps, count * STEP_FILES):
            if self._reactor.now_us() >= until_us:
                return

    def _stepped(self, error: BaseException | None) -> None:
        if error is not None:
            raise error
        self._close_released()
        while self._ended:
            self._ended.popleft()()
        if self._steps is not None:
            step = partial(self._step, self._steps, self._reactor.now_us())
            self._reactor.offload(step, self._stepped, background=True)
        elif self._waiting:
            self._begin()
        else:
            self.is_busy = False


def _nothing() -> None:
    pass
