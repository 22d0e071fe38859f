"""Notices SIGTERM and SIGINT while a program waits for a store to open.

The signal handlers of servers such as uvicorn only set a flag, which they read once their start is
complete. A member that waits for a missing peer would keep that from ever happening.
"""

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


class _SharedHandler:
    """Stands in for the program's own handler of a signal, for all blocks that overlap."""

    def __init__(self, own: Callable[[int, FrameType | None], object]) -> None:
        self.own = own
        self.callbacks: list[Callable[[str], None]] = []

    def __call__(self, number: int, frame: FrameType | None) -> None:
        self.own(number, frame)
        for callback in list(self.callbacks):
            callback(signal.Signals(number).name)


@contextmanager
def _following(number: signal.Signals, callback: Callable[[str], None]) -> Iterator[None]:
    found = signal.getsignal(number)
    if not callable(found) or found is signal.default_int_handler:
        yield
        return
    handler = found if isinstance(found, _SharedHandler) else _SharedHandler(found)
    handler.callbacks.append(callback)
    try:
        signal.signal(number, handler)
        yield
    finally:
        handler.callbacks.remove(callback)
        # If the program has replaced the handler meanwhile, its new one stays.
        is_replaced = signal.getsignal(number) is not handler
        if not (handler.callbacks or is_replaced):
            signal.signal(number, handler.own)
