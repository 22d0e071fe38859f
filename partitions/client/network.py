"""What a client needs from the outside: connections, time, and several things at once."""

from __future__ import annotations

from collections.abc import Awaitable, Coroutine, Sequence
from typing import Any, Protocol, TypeVar

from partitions import wire
from raftlog.addresses import Address

T = TypeVar("T")
R = TypeVar("R", bound=wire.Response)


class ClientConnection(Protocol):
    """A connection to one broker, which the coroutines of a `Network.gather` may share.

    Its methods raise OSError and MalformedFrame, and ClientError where other settings of TLS or of
    the authentication are needed. After that, it has to be closed.
    """

    @property
    def is_closed(self) -> bool:
        """Is it of no further use?"""

    async def open(self, timeout_s: float) -> None:
        """Connect, encrypt and authenticate, unless that is done."""

    def request(self, request: wire.Request[R], version: int, timeout_s: float) -> Awaitable[R]:
        """Send a request. The response may contain error codes."""

    def close(self) -> None:
        """Close it at once. The broker may still execute what was sent."""


class Network(Protocol):
    """Sockets, or a simulation. It also has the client id, and the settings of TLS and
    authentication."""

    def connection(self, address: Address) -> ClientConnection:
        """A new connection, which is not open yet."""

    def now_s(self) -> float:
        """Seconds on a clock that never goes back."""

    def wall_ms(self) -> int:
        """Milliseconds since 1970, for the timestamps of records."""

    async def sleep(self, seconds: float) -> None:
        """Let time pass."""

    async def gather(self, works: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
        """Run coroutines at once. Returns their results in order, or raises an exception of one."""
