"""Measures the pauses of trio's event loop: the times between two of its looks for input."""

from __future__ import annotations

from time import monotonic_ns, thread_time_ns
from typing import Final

import trio

from raftlog.metrics.pauses import Pauses, PauseStatistics

COUNTED_FROM_NS: Final = 1_000_000


class LoopWatch(trio.abc.Instrument):
    """Costs three readings of clocks in each iteration of the loop."""

    def __init__(self) -> None:
        self._pauses = Pauses()
        self._begin_ns = self._used_ns = 0

    def start(self) -> None:
        """Watch the running loop from now on."""
        self._begin_ns, self._used_ns = monotonic_ns(), thread_time_ns()
        trio.lowlevel.add_instrument(self)

    def after_io_wait(self, timeout: float) -> None:
        self._begin_ns, self._used_ns = monotonic_ns(), thread_time_ns()

    def before_io_wait(self, timeout: float) -> None:
        now_ns = monotonic_ns()
        if now_ns - self._begin_ns >= COUNTED_FROM_NS:
            length_ns, used_ns = now_ns - self._begin_ns, thread_time_ns() - self._used_ns
            self._pauses.add(now_ns // 1000, length_ns // 1000, used_ns // 1000)

    def statistics(self) -> PauseStatistics:
        """The pauses that have ended."""
        return self._pauses.statistics(monotonic_ns() // 1000)
