"""Handles Ctrl-C and SIGTERM safely in commands that use librdkafka.

An exception that a signal handler raises inside one of librdkafka's callbacks is lost on its way
out of the C code, and what comes out instead is a SystemError. So the first signal only sets a
flag, which is checked between calls to librdkafka. A second signal has its default effect.

SIGTERM is handled because `timeout`, containers and systemd send it. A consumer that died of it
without leaving its group would keep its partitions until its session times out.
"""

import signal
import threading
from types import FrameType
from typing import Any

from partitions.clients.tools.errors import Terminated

_SECOND: dict[int, Any] = {
    signal.SIGINT: signal.default_int_handler,
    signal.SIGTERM: signal.SIG_DFL,
}
"""After the first signal, these default handlers are restored, so that a second one acts at
once."""


class Interrupts:
    """A context manager that turns the first SIGINT or SIGTERM into a flag, which `check` raises.
    Outside the main thread it does nothing."""

    def __init__(self) -> None:
        self._seen: int | None = None
        self._before: dict[int, Any] = {}

    def __enter__(self) -> Interrupts:
        if threading.current_thread() is threading.main_thread():
            self._before = {number: signal.signal(number, self._note) for number in _SECOND}
        return self

    def __exit__(self, *_: object) -> None:
        for number, handler in self._before.items():
            signal.signal(number, handler)

    @property
    def seen(self) -> bool:
        """Return whether SIGINT or SIGTERM has arrived."""
        return self._seen is not None

    def check(self) -> None:
        """Raise KeyboardInterrupt if SIGINT has arrived, or Terminated if SIGTERM has."""
        if self._seen == signal.SIGINT:
            raise KeyboardInterrupt
        if self._seen is not None:
            raise Terminated

    def _note(self, number: int, frame: FrameType | None) -> None:
        self._seen = number
        signal.signal(number, _SECOND[number])
