"""Wraps Linux's timerfd, a descriptor that becomes readable after a delay."""

import os
import select
import time


class Alarm:
    """A one-shot timer whose descriptor becomes readable when it expires. `open_alarm` makes
    one."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor

    def set(self, after_us: int | None) -> None:
        """Reset the timer to expire after `after_us` microseconds, or disarm it with None."""
        after_ns = 0 if after_us is None else max(1, 1000 * after_us)
        os.timerfd_settime_ns(self.descriptor, initial=after_ns)

    def close(self) -> None:
        os.close(self.descriptor)


def open_alarm() -> Alarm | None:
    """Open a timer descriptor, or return None if the system lacks timerfd, or epoll to watch it."""
    if not hasattr(os, "timerfd_create") or not hasattr(select, "epoll"):
        return None
    try:
        return Alarm(os.timerfd_create(time.CLOCK_MONOTONIC, flags=os.TFD_NONBLOCK))
    except OSError:
        return None
