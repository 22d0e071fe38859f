"""How a proxy handles the data of a connection. Pure: the proxy has the sockets and the clock."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple, Protocol


class RelayedChunk(NamedTuple):
    """Data to forward, in order with earlier data in the same direction."""

    data: bytes
    """Empty: close the connection."""
    to_client: bool
    after_s: float = 0.0


CLOSED: Final = RelayedChunk(b"", to_client=True)


class Relay(Protocol):
    """Handles the data of one connection."""

    def from_client(self, data: bytes) -> Iterable[RelayedChunk]:
        """Handle data from the client. It may be answered without contacting the server."""

    def from_server(self, data: bytes) -> Iterable[RelayedChunk]:
        """Handle data from the server."""


class PassThrough:
    """Forwards all data unchanged."""

    def from_client(self, data: bytes) -> Iterable[RelayedChunk]:
        return (RelayedChunk(data, to_client=False),)

    def from_server(self, data: bytes) -> Iterable[RelayedChunk]:
        return (RelayedChunk(data, to_client=True),)
