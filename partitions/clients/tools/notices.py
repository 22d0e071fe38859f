"""Passes notices (lines of text with warnings, progress or reports of long waits) from library code
to the program that shows them to the user.

The program chooses one callback with `send_to`, as it would configure logging. The commands print
each notice on stderr. Without a callback, notices are dropped.
"""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

SILENT_S = 2.0
"""A wait that takes longer than this many seconds is reported to the user."""
PROGRESS_S = 5.0

_callback: Callable[[str], object] | None = None
_reports_waits = False
_muted: list[object] = []
"""An item for each `muted_waits` that has not ended."""


def send_to(callback: Callable[[str], object] | None, *, waits: bool = True) -> None:
    """Give all further notices of this process to `callback`, which any thread may call.

    A server turns `waits` off, because nobody at its terminal waits for a response.
    """
    global _callback, _reports_waits
    _callback, _reports_waits = callback, waits and callback is not None


def note(text: str) -> None:
    """Show the user one line of text, such as a warning or progress, through the callback that the
    program has registered with `send_to`. Without a callback, the line is dropped."""
    if _callback is not None:
        _callback(text)


@contextmanager
def waiting(text: str, after_s: float = SILENT_S) -> Iterator[threading.Timer]:
    """Show `text` to the user if the body of the `with` statement is still running after `after_s`
    seconds."""
    timer = threading.Timer(after_s, note, (f"quorate: {text}",))
    timer.daemon = True
    if _reports_waits and not _muted:
        with suppress(RuntimeError):  # Without a thread, the wait is not reported.
            timer.start()
    try:
        yield timer
    finally:
        timer.cancel()


@contextmanager
def muted_waits() -> Iterator[None]:
    """Report no wait that begins, in any thread, during the body of the `with` statement."""
    _muted.append(None)
    try:
        yield
    finally:
        _muted.pop()


class ProgressReporter:
    """Reports the progress of long operations, every few seconds."""

    def __init__(self, noun: str, every_s: float = PROGRESS_S) -> None:
        self._noun = noun
        self._every_s = every_s
        self._began = self._said = time.monotonic()
        self._last = 0

    def look(self, count: int, more: str = "") -> None:
        """Show the user how many items are done (`count`) and at what rate, followed by `more`.

        Nothing is shown until the reporting interval has passed and the count has changed, so this
        may be called as often as you like.
        """
        now = time.monotonic()
        if now - self._said < self._every_s or count == self._last:
            return
        self._said, self._last = now, count
        rate = count / max(now - self._began, 1e-9)
        note(f"quorate: {count} {self._noun} so far, {rate:,.0f}/s{more}")
