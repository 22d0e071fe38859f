"""Restarts trio tasks after unexpected exceptions, which it reports to `raftlog.boundary`."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable

import trio

from raftlog.boundary import PAUSE_US, Boundary


def plain_boundary() -> Boundary:
    """Create a `Boundary`, which decides whether an unexpected exception is fatal, for a process
    that has no Raft engine to supply one."""
    return Boundary(lambda: time.monotonic_ns() // 1000)


async def keep_running(
    boundary: Boundary, name: str, work: Callable[[], Awaitable[object]]
) -> None:
    """Run `work` until it returns, and restart it after a pause if it raises an exception.

    Each exception goes to `boundary`, which decides whether it is fatal.
    """
    while True:
        try:
            await work()
            return
        except Exception as error:
            boundary.contain(f"duty {name}", error)
        await trio.sleep(PAUSE_US / 1e6)
