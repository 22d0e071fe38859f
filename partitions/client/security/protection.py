"""Defines the security settings of a client's connections: TLS, authentication, or both."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Generator
from typing import TYPE_CHECKING, NamedTuple, Protocol, TypeVar

if TYPE_CHECKING:
    import ssl

T = TypeVar("T")
Exchange = Generator[bytes, bytes, None]
"""An Exchange yields the client's SASL messages of one authentication, and is sent the broker's."""


class BlockingCaller(Protocol):
    """Runs a function that may block, either directly or in a thread."""

    def __call__(self, call: Callable[[], T], /) -> Awaitable[T]:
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


class Security(NamedTuple):
    """Holds the TLS context and the SASL credentials of a client. None turns either off."""

    tls: ssl.SSLContext | None = None
    authenticator: Authenticator | None = None
    option: str = "--client-config"
    """Error messages name this command-line option as the way to supply security settings."""

    def why_closed(self) -> str:
        """Return a hint about the TLS or SASL settings that the client may lack. It is appended to
        the error when a broker closes the connection at the first request."""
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
