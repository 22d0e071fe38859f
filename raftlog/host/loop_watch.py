"""Measures the pauses of trio's event loop: the times between two of its looks for input."""

from __future__ import annotations

from time import monotonic_ns, thread_time_ns
from typing import Any, Final, cast

import trio

from raftlog.metrics.pauses import Pauses, PauseStatistics

COUNTED_FROM_NS: Final = 1_000_000


class LoopWatch:
    """An instrument of trio; a compiled class cannot inherit from `trio.abc.Instrument`.

    The thread's clock is a system call, so it is read once in a millisecond of work. A pause's
    processor time may include that much from before it.
    """

    def __init__(self) -> None:
        self._pauses = Pauses()
        self._begin_ns = self._used_ns = self._worked_ns = 0

    def start(self) -> None:
        """Watch the running loop from now on."""
        self._begin_ns, self._used_ns = monotonic_ns(), thread_time_ns()
        trio.lowlevel.add_instrument(cast(Any, self))

    def after_io_wait(self, timeout: float) -> None:
        self._begin_ns = monotonic_ns()

    def before_io_wait(self, timeout: float) -> None:
        now_ns = monotonic_ns()
        length_ns = now_ns - self._begin_ns
        self._worked_ns += length_ns
        if self._worked_ns < COUNTED_FROM_NS:
            return
        before_ns, self._used_ns, self._worked_ns = self._used_ns, thread_time_ns(), 0
        if length_ns >= COUNTED_FROM_NS:
            used_ns = min(length_ns, self._used_ns - before_ns)
            self._pauses.add(now_ns // 1000, length_ns // 1000, used_ns // 1000)

    def statistics(self) -> PauseStatistics:
        """The pauses that have ended."""
        return self._pauses.statistics(monotonic_ns() // 1000)
