"""Moves the reads of a SegmentLog that miss the page cache off the event loop.

Inside `SegmentLog.nowait`, such a read raises WouldBlock. The exception's `wait` does the same read
on the background thread, and the caller's next attempt takes that result.
"""

import errno
from collections.abc import Callable, Hashable
from functools import partial
from typing import Any, Final

from raftlog.errors import CorruptLog, ReadDone, ReadFailed, WouldBlock
from raftlog.seams import File, Reactor

TRANSIENT = frozenset(
    {errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS, errno.EAGAIN, errno.ETIMEDOUT}
)
"""Read errors that do not mean that the file is damaged."""
RESULTS_MAX: Final = 8
"""At most this many results of background reads wait to be taken. The oldest is dropped first."""


def pread_nowait(file: File, length: int, offset: int) -> bytes | None:
    """Read without waiting for the disk, and return None if the bytes are not in the page cache.

    An application's own File class may lack `pread_nowait`, and is then read with `pread`.
    """
    data: bytes | None = getattr(file, "pread_nowait", file.pread)(length, offset)
    return data


class ColdReads:
    """A context in which a log read that misses the page cache raises WouldBlock, and is then done
    in the background. This object keeps the result for the caller's next attempt."""

    def __init__(self) -> None:
        self.reactor: Reactor | None = None
        """Runs the reads that miss the page cache in a background thread. While it is None, every
        read blocks its caller."""
        self._depth = 0
        self._results: dict[Hashable, Any] = {}

    def __enter__(self) -> None:
        self._depth += 1

    def __exit__(self, *_: object) -> None:
        self._depth -= 1

    @property
    def may_wait(self) -> bool:
        """Whether a log read may block on the disk now. It may unless the caller has asked for
        non-blocking reads (`SegmentLog.nowait`), and there is an event loop to run them in the
        background."""
        return not self._depth or self.reactor is None

    def forget(self) -> None:
        """Discard the results of all background reads, even of those still running. Call this when
        the log's files were truncated or replaced."""
        self._results = {}

    def read[T](self, key: Hashable, at_once: Callable[[], T | None], job: Callable[[], T]) -> T:
        """Read without blocking: return what a background read has stored under `key`, or else what
        `at_once` finds in the page cache.

        If there is neither, raise WouldBlock, whose `wait` runs the blocking read `job` on the
        background thread.
        """
        result: T | Exception | None = self._results.pop(key, None)
        if result is None:
            result = at_once()
        if result is None:
            # The read is bound to the present dict. If `forget` replaces that meanwhile, the
            # outdated result lands where nobody looks.
            raise WouldBlock(partial(self._start, self._results, key, job))
        if isinstance(result, Exception):
            raise result
        return result

    def _start(
        self,
        results: dict[Hashable, Any],
        key: Hashable,
        job: Callable[[], object],
        done: ReadDone,
        urgent: bool,
    ) -> None:
        found: list[object] = []

        def ended(error: BaseException | None) -> None:
            if isinstance(error, OSError) and error.errno in TRANSIENT:
                done(ReadFailed(str(error)))
                return
            if error is not None and not isinstance(error, OSError | CorruptLog):
                raise error
            results[key] = error or found[0]
            if len(results) > RESULTS_MAX:
                del results[next(iter(results))]
            done(None)

        assert self.reactor is not None
        self.reactor.offload(lambda: found.append(job()), ended, background=True)
