"""The interfaces through which the client gets connections, time and concurrency."""

from collections.abc import Awaitable, Coroutine, Sequence
from typing import Any, Protocol

from partitions.protocol import wire
from raftlog.addresses import Address


class ClientConnection(Protocol):
    """Connects to one broker. The coroutines of a `Network.gather` may share the connection.

    Its methods raise OSError and MalformedFrame, or ClientError if the TLS or authentication
    settings are wrong. After any of these, the connection has to be closed.
    """

    @property
    def is_closed(self) -> bool:
        """Return whether the connection can no longer be used."""

    @property
    def is_receiving_records(self) -> bool:
        """Return whether a part of a Fetch response has arrived, and the rest has not."""

    async def open(self, timeout_s: float) -> None:
        """Connect, set up TLS and authenticate, unless the connection is open already."""

    def request[R: wire.Response](
        self, request: wire.Request[R], version: int, timeout_s: float, alone: bool = False
    ) -> Awaitable[R]:
        """Send a request in this API version, and return the response, with its error codes.

        With `alone`, no other request is in flight at the same time. `timeout_s` begins when the
        earlier requests are answered. `partitions.clients.kafka.pipeline` has all rules.
        """

    def close(self) -> None:
        """Close the connection at once. The broker may still execute requests that were sent."""


class Network(Protocol):
    """Gives a client its connections and clocks, either real or simulated.

    An implementation also holds the client id, and the settings of TLS and authentication.
    """

    def connection(self, address: Address) -> ClientConnection:
        """Return a new connection to this address, which is not open yet."""

    def now_s(self) -> float:
        """Return the time in seconds on a monotonic clock."""

    def wall_ms(self) -> int:
        """Return the time in milliseconds since 1970, for the timestamps of records."""

    async def sleep(self, seconds: float) -> None:
        """Wait for this many seconds of the network's clock."""

    async def gather[T](self, works: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
        """Run coroutines concurrently, and return their results in order, or raise one's
        exception."""
