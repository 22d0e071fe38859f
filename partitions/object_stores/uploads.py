"""Waits for an upload for as long as it makes progress.

The library does not tell how much of a request it has sent, and its time limits also run while it
sends. So this asks the kernel. Which connection has which request is not known: an upload goes on
while any connection to the store's port is in the middle of sending a request.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable
from functools import lru_cache
from typing import Final

from raftlog.system.tcp_counts import TcpCounts, has_tcp_counts, tcp_counts

LOOKS: Final = 5
"""An upload has stalled after this many looks in a row without progress."""
BLIND_BYTES_PER_SECOND: Final = 8 * 1024
"""Where the kernel does not tell, an upload gets the time that it needs at this rate."""

Send = Callable[[AsyncIterator[bytes]], Awaitable[object]]


def send_watched(
    send: Send,
    parts: Iterable[bytes],
    *,
    ports: Collection[int],
    silence_s: float,
    goes_on: Callable[[], None],
) -> bool:
    """Send the parts, and call `goes_on` at each progress. Returns False, and ends the request,
    after `silence_s` without any. This blocks."""
    quiet_looks, blind_until_s = 0, 0.0

    async def handed_over() -> AsyncIterator[bytes]:
        nonlocal quiet_looks, blind_until_s
        for part in parts:
            quiet_looks = 0
            if not has_tcp_counts():
                blind_until_s = time.monotonic() + len(part) / BLIND_BYTES_PER_SECOND
            yield part

    async def watch() -> bool:
        nonlocal quiet_looks
        sending = asyncio.ensure_future(send(handed_over()))
        look_s, before = silence_s / LOOKS, dict[str, TcpCounts]()
        try:
            while quiet_looks < LOOKS:
                await asyncio.wait([sending], timeout=look_s)
                if sending.done():
                    sending.result()
                    return True
                now = _connections(time.monotonic() // look_s)
                quiet_looks += 1
                if _is_sending(before, now, ports) or time.monotonic() < blind_until_s:
                    quiet_looks = 0
                    goes_on()
                before = now
            return False
        finally:
            sending.cancel()

    return asyncio.run(watch())


def _is_sending(
    before: dict[str, TcpCounts], now: dict[str, TcpCounts], ports: Collection[int]
) -> bool:
    """A connection that got a response meanwhile serves other requests, and does not count."""
    return any(
        counts.sent > before[name].sent and counts.received == before[name].received
        for name, counts in now.items()
        if counts.port in ports and name in before
    )


@lru_cache(maxsize=1)
def _connections(period: float) -> dict[str, TcpCounts]:
    """Count the bytes of this process's connections, once for all uploads in a period."""
    return tcp_counts()
