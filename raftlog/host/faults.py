"""The boundary of a fault (`raftlog.boundary`) for trio's tasks."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable

import trio

from raftlog.boundary import PAUSE_US, Boundary


def plain_boundary() -> Boundary:
    """For a process without an engine."""
    return Boundary(lambda: time.monotonic_ns() // 1000)


async def keep_running(
    boundary: Boundary, name: str, work: Callable[[], Awaitable[object]]
) -> None:
    """Run a periodic task on trio, and begin it again after an unexpected exception."""
    while True:
        try:
            await work()
            return
        except Exception as error:
            boundary.contain(f"duty {name}", error)
        await trio.sleep(PAUSE_US / 1e6)
