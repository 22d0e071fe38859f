"""Measures the pauses of trio's event loop: how long it works between two polls for input."""

from time import monotonic_ns, thread_time_ns
from typing import Any, Final, cast

import trio

from raftlog.metrics.pauses import LongPauses, Pauses, PauseStatistics

COUNTED_FROM_NS: Final = 1_000_000
LATE_NS: Final = 100_000_000
"""If a wait for input outlasts its timeout by this much, the process was frozen or got no CPU, and
the excess counts as a pause. A broker with little work spends most of its time in that wait."""


class LoopWatch:
    """Records how long the event loop goes without polling for input.

    It is a trio instrument, although a compiled class cannot inherit from `trio.abc.Instrument`.
    Reading the thread's CPU clock is a system call, so that is done only once per millisecond of
    work. A pause's CPU time may therefore include up to a millisecond from before the pause.
    """

    def __init__(self) -> None:
        self._pauses = Pauses()
        self._begin_ns = self._used_ns = self._worked_ns = self._wait_ns = 0

    def start(self) -> None:
        """Begin to measure the pauses of the trio loop that runs in this thread."""
        self._begin_ns, self._used_ns = monotonic_ns(), thread_time_ns()
        trio.lowlevel.add_instrument(cast(Any, self))

    def after_io_wait(self, timeout: float) -> None:
        self._begin_ns = now_ns = monotonic_ns()
        if now_ns - self._wait_ns > LATE_NS and self._wait_ns:
            late_ns = now_ns - self._wait_ns - int(timeout * 1e9)
            if late_ns > LATE_NS:
                self._begin_ns -= late_ns

    def before_io_wait(self, timeout: float) -> None:
        self._wait_ns = now_ns = monotonic_ns()
        length_ns = now_ns - self._begin_ns
        self._worked_ns += length_ns
        if self._worked_ns < COUNTED_FROM_NS:
            return
        before_ns, self._used_ns, self._worked_ns = self._used_ns, thread_time_ns(), 0
        if length_ns >= COUNTED_FROM_NS:
            used_ns = min(length_ns, self._used_ns - before_ns)
            self._pauses.add(now_ns // 1000, length_ns // 1000, used_ns // 1000)

    def long_pauses(self) -> LongPauses:
        """Sum up the long pauses of the last minute, not counting the current one."""
        return self._pauses.long(monotonic_ns() // 1000)

    def statistics(self) -> PauseStatistics:
        """Return the statistics of the event loop's pauses, not counting the current one."""
        return self._pauses.statistics(monotonic_ns() // 1000)
