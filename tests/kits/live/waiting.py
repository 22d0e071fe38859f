"""Waiting for conditions in other processes, with a time-out that says what was waited for."""

import time
from collections.abc import Callable

POLL_S = 0.02


def wait_for[Value](
    look: Callable[[], Value | None], timeout_s: float, what: str, poll_s: float = POLL_S
) -> Value:
    """The first true value of `look`; AssertionError after `timeout_s`."""
    deadline = time.monotonic() + timeout_s
    while not (value := look()):
        assert time.monotonic() < deadline, f"waited {timeout_s:g} s in vain for {what}"
        # Another process gives no event to wait on.
        time.sleep(poll_s)
    return value
