"""What protects a client's connection: TLS, authentication, or both."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Generator
from typing import TYPE_CHECKING, NamedTuple, Protocol, TypeVar

if TYPE_CHECKING:
    import ssl

T = TypeVar("T")
Exchange = Generator[bytes, bytes, None]
"""Yields the client's messages of one authentication, and is sent the broker's."""


class BlockingCaller(Protocol):
    """Makes calls that may block: at once, or in a thread."""

    def __call__(self, call: Callable[[], T], /) -> Awaitable[T]:
        """The result of the call."""


class Authenticator(Protocol):
    """Who a client is, and how it proves that."""

    @property
    def mechanism(self) -> str:
        """The name in SASL."""

    @property
    def refusal(self) -> str:
        """What to say if the broker does not accept it."""

    def exchange(self, host: str) -> Exchange:
        """Authenticate at this host. It may block for a token or a ticket, and raise
        ClientError."""


class Security(NamedTuple):
    """What protects a connection."""

    tls: ssl.SSLContext | None = None
    authenticator: Authenticator | None = None
    option: str = "--client-config"
    """Advice names this option, with which the user gives the settings."""

    def why_closed(self) -> str:
        """Advice when a broker closes the connection at the first request."""
        if self.authenticator is not None:
            return "" if self.tls else "; if this port has TLS, set security.protocol to SASL_SSL"
        if self.tls is not None:
            return (
                "; if its clients authenticate, set security.protocol to SASL_SSL, and if they "
                "need a certificate, ssl.certificate.location"
            )
        return (
            f"; if this port has TLS or authentication, set security.protocol (see {self.option})"
        )
