"""Waits for an upload for as long as it makes progress.

The library does not tell how much of a request it has sent, and its time limits also run while it
sends. So this asks the kernel. Which connection has which request is not known: an upload goes on
while any connection to the store's port is in the middle of sending a request.
"""

from __future__ import annotations

import asyncio
import os
import socket
import struct
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable
from contextlib import suppress
from functools import lru_cache
from typing import Final, NamedTuple

LOOKS: Final = 5
"""An upload has stalled after this many looks in a row without progress."""
BLIND_BYTES_PER_SECOND: Final = 8 * 1024
"""Where the kernel does not tell, an upload gets the time that it needs at this rate."""
_DESCRIPTORS: Final = "/proc/self/fd"
_TCP_INFO: Final = struct.Struct("=120xQQ")
"""Picks `tcpi_bytes_acked` and `tcpi_bytes_received` out of Linux's `tcp_info`."""

Send = Callable[[AsyncIterator[bytes]], Awaitable[object]]


class _Counts(NamedTuple):
    port: int
    sent: int
    received: int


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
            if not hasattr(socket, "TCP_INFO") or not os.access(_DESCRIPTORS, os.R_OK):
                blind_until_s = time.monotonic() + len(part) / BLIND_BYTES_PER_SECOND
            yield part

    async def watch() -> bool:
        nonlocal quiet_looks
        sending = asyncio.ensure_future(send(handed_over()))
        look_s, before = silence_s / LOOKS, dict[str, _Counts]()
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
    before: dict[str, _Counts], now: dict[str, _Counts], ports: Collection[int]
) -> bool:
    """A connection that got a response meanwhile serves other requests, and does not count."""
    return any(
        counts.sent > before[name].sent and counts.received == before[name].received
        for name, counts in now.items()
        if counts.port in ports and name in before
    )


@lru_cache(maxsize=1)
def _connections(period: float) -> dict[str, _Counts]:
    """Count the bytes of this process's connections, once for all uploads in a period."""
    found = {}
    for number in os.listdir(_DESCRIPTORS) if os.access(_DESCRIPTORS, os.R_OK) else ():
        with suppress(OSError, AttributeError, struct.error):  # It is closed, or is not TCP.
            if (name := os.readlink(f"{_DESCRIPTORS}/{number}")).startswith("socket:"):
                found[name] = _counts_of(int(number))
    return found


def _counts_of(descriptor: int) -> _Counts:
    borrowed = socket.socket(fileno=descriptor)
    try:
        info = borrowed.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
        return _Counts(borrowed.getpeername()[1], *_TCP_INFO.unpack(info))
    finally:
        borrowed.detach()
