"""Gives simulated clients a bandwidth and socket buffers.

The virtual stream delivers what a client's application writes. A `Pipe` at the broker's end then
decides when those bytes can be read, as the link and TCP's flow control would.
"""

from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from raftlog.testing.reactor import VirtualProcess

BURST_BYTES: Final = 12_500
"""Bytes arrive this many at a time, which is about TCP's initial window."""
FAST_BYTES_PER_S: Final = 125_000_000


class ClientLink(NamedTuple):
    """The link of each connection of one client, in both directions."""

    bytes_per_s: int = FAST_BYTES_PER_S
    """The speed after the first `fast_bytes`. With 0, the client stalls there."""
    fast_bytes: int = 0
    buffer_bytes: int = 128 * 1024
    """What the broker's socket, and a proxy before it, hold in each direction."""
    host: str = ""
    """The address that the broker sees, if the client is behind a proxy."""
    read_delay_us: int = 0
    """How long a busy broker lets the readable socket wait before each read."""


class Pipe:
    """One direction of a connection. It calls `on_arrival` whenever more can be read."""

    def __init__(
        self, process: VirtualProcess, link: ClientLink, on_arrival: Callable[[], None]
    ) -> None:
        self._process, self._link, self._on_arrival = process, link, on_arrival
        self._unread: deque[memoryview] = deque()
        self.written = self.arrived = self._read = self._in_flight = 0
        self._arrived_at_us = 0

    @property
    def is_readable(self) -> bool:
        return self.arrived > self._read

    def silence_us(self) -> int:
        """Return the time since the last bytes arrived."""
        return self._process.now_us() - self._arrived_at_us

    def write(self, data: bytes) -> None:
        self._unread.append(memoryview(data))
        self.written += len(data)
        self._transmit()

    def read(self, most: int) -> bytes:
        """Take up to `most` of the bytes that have arrived."""
        data, size = b"", min(most, self.arrived - self._read)
        while (missing := size - len(data)) > 0:
            first = self._unread.popleft()
            data += first[:missing]
            if len(first) > missing:
                self._unread.appendleft(first[missing:])
        self._read += len(data)
        self._transmit()
        return data

    def _transmit(self) -> None:
        link = self._link
        size = min(BURST_BYTES, min(self.written, self._read + link.buffer_bytes) - self.arrived)
        rate = FAST_BYTES_PER_S if self.arrived < link.fast_bytes else link.bytes_per_s
        if size and rate and not self._in_flight:
            self._in_flight = size
            self._process.call_at(self._process.now_us() + size * 1_000_000 // rate, self._arrive)

    def _arrive(self) -> None:
        self.arrived, self._in_flight = self.arrived + self._in_flight, 0
        self._arrived_at_us = self._process.now_us()
        self._transmit()
        self._on_arrival()
