"""Writes a process's log to a pipe, a socket or a terminal, without ever waiting for its reader.

A thread does the writing. While the reader stalls, lines wait up to `WAITING_BYTES_MAX`; further
ones are dropped and counted. Whoever ends the process without Python's clean-up calls `flush`.
"""

import atexit
import os
import select
import stat
import threading
import time
from collections import deque
from collections.abc import Callable

from raftlog.whole_writes import write_all

WAITING_BYTES_MAX = 1024 * 1024
STALLED_S = 1.0
"""`flush` gives up when the log's reader has accepted nothing for this long."""
FLUSH_S = 5.0
"""`flush` waits at most about this long in total, even if the log's reader is still making
progress."""

_writers: list[LogWriter] = []


def has_reader(descriptor: int) -> bool:
    """Return whether `descriptor` is a pipe, socket or terminal, where a write may block until
    another process reads."""
    mode = os.fstat(descriptor).st_mode
    return stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode) or os.isatty(descriptor)


def dropped() -> int:
    """Return how many log lines this process has dropped because their reader stalled or a write
    failed."""
    return sum(writer.dropped for writer in _writers)


@atexit.register
def flush() -> None:
    """Wait until all queued log lines of this process are written, unless their reader stalls."""
    for writer in _writers:
        writer.flush()


class LogWriter:
    """Queues log lines from any thread, and writes them to one descriptor on a thread of its
    own."""

    def __init__(self, descriptor: int, tell_dropped: Callable[[int], object]) -> None:
        """`tell_dropped(lines)` is called when the reader has caught up after lines were dropped.
        Raises RuntimeError if the system allows no thread."""
        self.dropped = 0
        self._descriptor = descriptor
        self._tell_dropped = tell_dropped
        self._untold = 0
        self._waiting: deque[bytes] = deque()
        """Lines stay in this queue until they are written, so the first ones may be in progress."""
        self._waiting_bytes = 0
        self._changed = threading.Condition()
        threading.Thread(target=self._run, name="log", daemon=True).start()
        _writers.append(self)

    def write(self, line: bytes) -> None:
        """Queue a whole line for writing, or drop and count it if the queue is full. The call never
        waits for the reader."""
        with self._changed:
            if self._waiting_bytes >= WAITING_BYTES_MAX:
                self.dropped += 1
                self._untold += 1
                return
            self._waiting.append(line)
            self._waiting_bytes += len(line)
            self._changed.notify_all()

    def flush(self) -> None:
        """Wait until the queued lines are written. Give up after `STALLED_S` without progress, or
        after `FLUSH_S` in total."""
        until_s = time.monotonic() + FLUSH_S
        with self._changed:
            while self._waiting and time.monotonic() < until_s and self._changed.wait(STALLED_S):
                pass

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._waiting)
                lines = self._next_lines()
            is_written = self._write_all(b"".join(lines))
            with self._changed:
                for _ in lines:
                    self._waiting_bytes -= len(self._waiting.popleft())
                self.dropped += 0 if is_written else len(lines)
                untold = 0
                if not self._waiting:
                    untold, self._untold = self._untold, 0
                self._changed.notify_all()
            if untold:
                self._tell_dropped(untold)

    def _next_lines(self) -> list[bytes]:
        """Return as many queued lines as a pipe accepts in one atomic write, and at least one.
        Several processes may share the pipe, and their lines must not interleave."""
        lines: list[bytes] = []
        bytes_left = select.PIPE_BUF
        for line in self._waiting:
            bytes_left -= len(line)
            if lines and bytes_left < 0:
                break
            lines.append(line)
        return lines

    def _write_all(self, data: bytes) -> bool:
        try:
            write_all(self._descriptor, data)
        except OSError:
            return False
        return True
