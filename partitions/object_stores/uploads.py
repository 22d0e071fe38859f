"""Detects stalled uploads to a cloud's object store, without timing out those that are merely slow.

The library obstore does not report how much of a request it has sent, and its timeouts also run
while it sends. So this module reads the kernel's TCP counters. It cannot tell which connection
carries which request, so an upload counts as progressing while any connection to the store's port
is sending a request.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable
from functools import lru_cache
from typing import Final

from raftlog.system.tcp_counts import TcpCounts, has_tcp_counts, tcp_counts

LOOKS: Final = 5
"""An upload counts as stalled after this many consecutive checks without progress."""
BLIND_BYTES_PER_SECOND: Final = 8 * 1024
"""An upload's progress is normally observed in the kernel's TCP counters. Where there are none, the
upload is given the time that it would need at this rate before it counts as stalled."""

Send = Callable[[AsyncIterator[bytes]], Awaitable[object]]


def send_watched(
    send: Send,
    parts: Iterable[bytes],
    *,
    ports: Collection[int],
    silence_s: float,
    goes_on: Callable[[], None],
) -> bool:
    """Upload the parts with `send`, and block until that has finished. `goes_on` is called on each
    progress.

    After `silence_s` without progress, the request is cancelled, and the result is False.
    """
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
    """Return whether an upload seems to make progress: between two readings of the TCP counters, a
    connection to one of `ports` has sent bytes and received none. A connection that has received a
    response is taken to serve other requests."""
    return any(
        counts.sent > before[name].sent and counts.received == before[name].received
        for name, counts in now.items()
        if counts.port in ports and name in before
    )


@lru_cache(maxsize=1)
def _connections(period: float) -> dict[str, TcpCounts]:
    """Return the byte counters of this process's TCP connections, cached so that all uploads share
    one reading per `period`."""
    return tcp_counts()
