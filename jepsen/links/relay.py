"""The interface through which a proxy lets a relay inspect and modify a connection's data.

A relay does no I/O: the proxy has the sockets and the clock.
"""

from collections.abc import Awaitable, Callable, Iterable
from typing import Final, NamedTuple, Protocol


class RelayedChunk(NamedTuple):
    """A piece of data for a proxy to forward, after all earlier data in the same direction of the
    connection."""

    data: bytes
    """The bytes to forward. Empty data closes the connection."""
    to_client: bool
    after_s: float = 0.0
    until: Callable[[], Awaitable[object]] | None = None
    """The proxy awaits this first, and reads nothing more from the chunk's source meanwhile."""
    drops_client: bool = False
    """If True, only the client's side is closed. The relay's next chunks still reach the server."""


CLOSED: Final = RelayedChunk(b"", to_client=True)
CLIENT_DROPPED: Final = RelayedChunk(b"", to_client=True, drops_client=True)


class Relay(Protocol):
    """Decides what a proxy forwards, to which side and when, for the data of one connection."""

    def from_client(self, data: bytes) -> Iterable[RelayedChunk]:
        """Given `data` that a proxy has read from the client, return the chunks that it should
        send. They usually go to the server, but may also answer the client directly."""

    def from_server(self, data: bytes) -> Iterable[RelayedChunk]:
        """Return the chunks to send for data from the server."""


class PassThrough:
    """Forwards all data unchanged."""

    def from_client(self, data: bytes) -> Iterable[RelayedChunk]:
        return (RelayedChunk(data, to_client=False),)

    def from_server(self, data: bytes) -> Iterable[RelayedChunk]:
        return (RelayedChunk(data, to_client=True),)
