"""The rule for a port on a network whose only protection is TLS.

TLS alone identifies the member, but no client. So while the store's authentication is off, such a
port serves only clients that have a certificate. It refuses the others' requests, not their
handshakes: that way they learn the reason, probes need no certificate, and the rule follows when
authentication is enabled or disabled.
"""

import socket
import ssl
from typing import Final

from metadata.store.auth.table import Auth
from raftlog.host.tls_context import TlsContext
from raftlog.host.tls_socket import TlsSocket
from raftlog.logs import get_logger

log = get_logger()

MEMBER_ADVICE: Final = (
    "Give clients certificates that the member's trusted_ca_file (--trusted-ca-file) verifies, or "
    "enable authentication. unsafe_open=True (--unsafe-open) on the member serves everybody"
)
BROKER_ADVICE: Final = (
    "Give clients certificates that the port's ssl.truststore.location verifies, or enable the "
    "store's authentication. unsafe.open.store=true on the broker serves everybody"
)


class CertificateRule:
    """Applies the rule to the connections of one port."""

    def __init__(self, tls: TlsContext, auth: Auth, port: str, advice: str) -> None:
        """Warn if the rule refuses somebody now. `port` is the port's address, for the log."""
        self._tls = tls
        self._auth = auth
        self._refusal = (
            "this client has presented no certificate, and the store has neither a secret nor "
            f"enabled users. {advice}"
        )
        if not (auth.enabled or tls.requires_certificate):
            log.warning(
                "clients without a certificate are refused until authentication is enabled",
                port=port,
                advice=advice,
            )

    def context(self) -> ssl.SSLContext:
        """Return the context for a new connection. It requests a certificate only where one counts,
        because a client that logs in may have one that the port's CAs would reject."""
        return self._tls.current if self._auth.enabled else self._tls.requesting()

    def refusal(self, sock: socket.socket) -> str:
        """Return why a connection's requests are refused while authentication is off, or ""."""
        has_certificate = isinstance(sock, TlsSocket) and sock.session.certificate() is not None
        return "" if has_certificate else self._refusal
