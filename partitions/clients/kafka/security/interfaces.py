"""The interfaces between a connection and the SASL mechanisms."""

from collections.abc import Awaitable, Callable, Generator
from typing import Protocol

Exchange = Generator[bytes, bytes]
"""An Exchange yields the client's SASL messages of one authentication, and is sent the broker's."""


class BlockingCaller(Protocol):
    """Runs a function that may block, either directly or in a thread."""

    def __call__[T](self, call: Callable[[], T], /) -> Awaitable[T]:
        """Run `call`, and return its result."""


class Authenticator(Protocol):
    """Holds a client's credentials, and presents them with one SASL mechanism."""

    @property
    def mechanism(self) -> str:
        """Return the name of the SASL mechanism, such as PLAIN."""

    @property
    def refusal(self) -> str:
        """Return the error message for when the broker rejects the credentials."""

    def exchange(self, host: str) -> Exchange:
        """Start a SASL exchange with this host. It may block for a token or a ticket, or raise
        ClientError."""
