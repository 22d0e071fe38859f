"""Runs blocking calls in threads, and raises OSError if the machine allows no further thread."""

import errno
from collections.abc import Callable

import trio


async def in_thread[T](call: Callable[[], T], limiter: trio.CapacityLimiter | None = None) -> T:
    """Run `call` in a thread and return its result. Raises OSError if no thread can be started.

    If the task is cancelled, the thread is abandoned and keeps running.
    """
    has_begun = False

    def run() -> T:
        nonlocal has_begun
        has_begun = True
        return call()

    try:
        return await trio.to_thread.run_sync(run, abandon_on_cancel=True, limiter=limiter)
    except RuntimeError as error:
        if has_begun:
            raise
        text = "no thread can be started (ulimit -u, or the cgroup's pids.max)"
        raise OSError(errno.EAGAIN, text) from error
