"""Notices SIGTERM and SIGINT while a program waits for a store to open.

The signal handlers of servers such as uvicorn only set a flag, which they read once their start is
complete. A member that waits for a missing peer would keep that from ever happening.
"""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from types import FrameType


@contextmanager
def on_termination(callback: Callable[[str], None]) -> Iterator[None]:
    """During the block, call `callback` with the signal's name on SIGTERM or SIGINT, after the
    program's own handler. This does nothing for a signal without such a handler, or outside the
    main thread."""
    with ExitStack() as stack:
        if threading.current_thread() is threading.main_thread():
            for number in (signal.SIGTERM, signal.SIGINT):
                stack.enter_context(_following(number, callback))
        yield


@contextmanager
def _following(number: signal.Signals, callback: Callable[[str], None]) -> Iterator[None]:
    own = signal.getsignal(number)
    if not callable(own) or own is signal.default_int_handler:
        yield
        return
    waiting = True

    def handle(received: int, frame: FrameType | None) -> None:
        own(received, frame)
        if waiting:
            callback(number.name)

    signal.signal(number, handle)
    try:
        yield
    finally:
        waiting = False
        if signal.getsignal(number) is handle:  # else it was replaced, and may be called from there
            signal.signal(number, own)
