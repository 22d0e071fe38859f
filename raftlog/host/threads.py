"""Blocking calls in threads, also on a machine that allows no further thread."""

from __future__ import annotations

import errno
from collections.abc import Callable
from typing import TypeVar

import trio

T = TypeVar("T")


async def in_thread(call: Callable[[], T], limiter: trio.CapacityLimiter | None = None) -> T:
    """The result of `call`, which is abandoned if the task is cancelled. Raises OSError if there is
    no thread for it."""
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
