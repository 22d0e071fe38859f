"""Ends a simulation whose virtual time hardly advances, as in an endless loop or a message flood.

Such a run never reaches its limit of virtual time. It is judged by processor time, so a busy
machine does not end a sound run.
"""

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager

from raftlog.testing.reactor import VirtualReactor

PROCESSOR_S = 60.0
PROGRESS_US_MIN = 1_000_000
"""Virtual time has to advance this much in every `PROCESSOR_S`."""


class Livelock(Exception):
    """A simulation keeps working, but its virtual time hardly advances."""


class _Interrupt(BaseException):
    """Passes through the simulated code, which would handle an Exception."""


@contextmanager
def requiring_progress(reactor: VirtualReactor, seed: int) -> Iterator[None]:
    """Raise Livelock if the block stalls. That takes a signal, which only the main thread gets."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    before_us = reactor.now_us()

    def check(number: int, frame: object) -> None:
        nonlocal before_us
        if reactor.now_us() - before_us < PROGRESS_US_MIN:
            raise _Interrupt
        before_us = reactor.now_us()

    handler = signal.signal(signal.SIGVTALRM, check)
    timer = signal.setitimer(signal.ITIMER_VIRTUAL, PROCESSOR_S, PROCESSOR_S)
    try:
        yield
    except _Interrupt as interrupt:
        raise Livelock(
            f"seed {seed} does not end: in {PROCESSOR_S:g} s of processor time, virtual "
            f"time only went from {before_us} to {reactor.now_us()} us"
        ) from interrupt
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, *timer)
        signal.signal(signal.SIGVTALRM, handler or signal.SIG_DFL)
