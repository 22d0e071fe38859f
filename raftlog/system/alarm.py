"""Wraps Linux's timerfd, a descriptor that becomes readable after a delay. Python 3.11 lacks it."""

from __future__ import annotations

import os
import select
from struct import Struct
from typing import Any, Final

_MONOTONIC: Final = 1
_ONCE: Final = Struct("16xqq")
"""A `struct itimerspec` that fires once: no interval, then seconds and nanoseconds."""


class Alarm:
    """A one-shot timer whose descriptor becomes readable when it expires. `open_alarm` makes
    one."""

    def __init__(self, descriptor: int, set_time: Any) -> None:
        self.descriptor = descriptor
        self._set_time = set_time

    def set(self, after_us: int | None) -> None:
        """Reset the timer to expire after `after_us` microseconds, or disarm it with None."""
        time = (0, 0) if after_us is None else divmod(max(1, 1000 * after_us), 10**9)
        if self._set_time(self.descriptor, 0, _ONCE.pack(*time), None):
            raise OSError(f"the timer cannot be set to {after_us} us")

    def close(self) -> None:
        os.close(self.descriptor)


def open_alarm() -> Alarm | None:
    """Open a timer descriptor, or return None if the system lacks timerfd, or epoll to watch it."""
    try:
        import ctypes  # few processes need it

        libc = ctypes.PyDLL(None)  # these calls are too short to release the GIL
        create, set_time = libc.timerfd_create, libc.timerfd_settime
    except (ImportError, OSError, AttributeError):
        return None
    if not hasattr(select, "epoll") or ctypes.sizeof(ctypes.c_long) != 8:
        return None
    descriptor = create(_MONOTONIC, os.O_NONBLOCK | os.O_CLOEXEC)
    return None if descriptor < 0 else Alarm(descriptor, set_time)
