"""Reads of a SegmentLog for which the loop does not wait.

Inside `nowait`, a read that misses the page cache raises WouldBlock. Its `wait` does the same read
on the background thread, and the next attempt takes that result.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Hashable
from functools import partial
from typing import Any, Final, TypeVar

from raftlog.errors import CorruptLog, ReadDone, ReadFailed, WouldBlock
from raftlog.seams import File, Reactor

T = TypeVar("T")

TRANSIENT = frozenset(
    {errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS, errno.EAGAIN, errno.ETIMEDOUT}
)
"""Errors that say nothing about the file."""
RESULTS_MAX: Final = 8
"""Results that nobody has taken yet."""


def pread_nowait(file: File, length: int, offset: int) -> bytes | None:
    """`File.pread_nowait`; a program's own kind of file may lack it."""
    data: bytes | None = getattr(file, "pread_nowait", file.pread)(length, offset)
    return data


class ColdReads:
    """The context of `SegmentLog.nowait`."""

    def __init__(self) -> None:
        self.reactor: Reactor | None = None
        """Without one, all reads wait."""
        self._depth = 0
        self._results: dict[Hashable, Any] = {}

    def __enter__(self) -> None:
        self._depth += 1

    def __exit__(self, *_: object) -> None:
        self._depth -= 1

    @property
    def may_wait(self) -> bool:
        """False inside the context."""
        return not self._depth or self.reactor is None

    def forget(self) -> None:
        """Files were cut or replaced: drop the results, also those of running reads."""
        self._results = {}

    def read(self, key: Hashable, at_once: Callable[[], T | None], job: Callable[[], T]) -> T:
        """What `job` has returned for this key, or else `at_once`, or else WouldBlock."""
        result: T | Exception | None = self._results.pop(key, None)
        if result is None:
            result = at_once()
        if result is None:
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
