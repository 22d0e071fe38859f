"""Defines the security settings of a client's connections: TLS, authentication, or both."""

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    import ssl

    from partitions.clients.kafka.security.interfaces import Authenticator
    from partitions.clients.kafka.security.refusals import LoginRefusals


class Security(NamedTuple):
    """Holds the TLS context and the SASL credentials of a client. None turns either off."""

    tls: ssl.SSLContext | None = None
    authenticator: Authenticator | None = None
    option: str = "--client-config"
    """Error messages name this command-line option as the way to supply security settings."""
    renew: Callable[[], Security] | None = None
    """Returns the context and the credentials that are on disk now, for a long-running program."""
    refusals: LoginRefusals | None = None
    """If this is set, a refused login is retried once the client has worked."""

    def current(self) -> Security:
        """Return the TLS context and the credentials for a new login. This may read files."""
        return self if self.renew is None else self.renew()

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
