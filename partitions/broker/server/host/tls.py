"""Builds the TLS contexts of all of a broker's ports from its settings.

Certificates, keys and trusted certificates are reloaded every few seconds, in a thread.
"""

import socket
import ssl
from collections.abc import Sequence
from datetime import datetime
from functools import partial
from typing import Any, Final, NamedTuple, NoReturn

from metadata.cluster.settings import BrokerSettings
from metadata.cluster.settings.consistency import ADMIN, ETCD, STORE, TLS_PROTOCOLS
from metadata.cluster.settings.security import cipher_suites, client_auth
from metadata.input.certificates import read_pem
from partitions.broker.ops.health import CertificateExpiry
from partitions.broker.security.authorizer import ANONYMOUS, Principal
from partitions.broker.security.certificates import PrincipalRules
from partitions.broker.server.limits import PROXY_ADVICE, PROXY_STARTS
from raftlog.errors import PeerFault
from raftlog.host.certificate_expiry import seconds_valid
from raftlog.host.mesh import check_node
from raftlog.host.tls_context import HTTP_VERSIONS, Pem, TlsContext, TlsOptions, follow_files
from raftlog.host.tls_session import NotTls, TlsSession
from raftlog.host.tls_socket import TlsSocket

_VERIFICATION: Final = {
    "none": ssl.CERT_NONE,
    "requested": ssl.CERT_OPTIONAL,
    "required": ssl.CERT_REQUIRED,
}


class BrokerTls:
    """Holds the TLS contexts of all of a broker's ports. A port without TLS has none."""

    def __init__(self, settings: BrokerSettings) -> None:
        """Load the certificates, or raise Misconfigured with the name of the faulty setting."""
        protocols = settings.security_protocols
        names = [listener.name for listener in settings.listeners]
        self.clients = {
            name: ClientTls(settings, name) for name in names if protocols[name] in TLS_PROTOCOLS
        }
        """The Kafka listeners that use TLS, by name."""
        self.peers = _peers_tls(settings)
        self.admin = _port_tls(settings, ADMIN, settings.admin_listener)
        self.etcd = _port_tls(settings, ETCD, settings.store_etcd_listener, HTTP_VERSIONS)
        self.store = _port_tls(settings, STORE, settings.store_listener)
        self.allow_san_changes(settings.values["ssl.allow.san.changes"] is True)

    def allow_san_changes(self, is_allowed: bool) -> None:
        """Apply the current value of ssl.allow.san.changes to all ports."""
        for context in self._contexts():
            context.allows_san_changes = is_allowed

    async def follow_files(self) -> NoReturn:
        """Reload the certificate and key files periodically, until cancelled."""
        await follow_files(self._contexts())

    def expiries(self) -> list[CertificateExpiry]:
        """Return when the certificates in use expire, with one entry for each port that has TLS."""
        by_port = {each.expiry.listener: (each.expiry, each.problem) for each in self._contexts()}
        return [
            CertificateExpiry(name, _seconds(own), _seconds(trusted), problem)
            for (name, own, trusted), problem in by_port.values()
        ]

    def warnings(self) -> list[str]:
        """Return why clients or other brokers would probably refuse the certificates.

        Peers count only if they require TLS. Otherwise the certificate may be meant for clients.
        """
        contexts = [each.context for each in self.clients.values()]
        if self.peers is not None and self.peers.required:
            contexts.append(self.peers.accepting)
        contexts += filter(None, (self.admin, self.etcd, self.store))
        return [warning for each in contexts for warning in each.warnings()]

    def _contexts(self) -> list[TlsContext]:
        contexts = [each.context for each in self.clients.values()]
        if self.peers is not None:
            contexts += [self.peers.dialling, self.peers.accepting]
        return [*contexts, *filter(None, (self.admin, self.etcd, self.store))]


class SecuredClient(NamedTuple):
    """A client's connection after its TLS handshake."""

    sock: TlsSocket
    principal: Principal
    valid_s: float
    """The time until the client's certificate expires; infinite if it has none."""


class ClientTls:
    """Encrypts the connections of one listener, and derives principals from client certificates."""

    def __init__(self, settings: BrokerSettings, listener: str) -> None:
        """Load the listener's certificates, or raise Misconfigured."""
        self.context = TlsContext(_options(settings, listener), _client_auth(settings, listener))
        self.context.advertised_hosts = [
            each.host for each in settings.advertised_listeners if each.name == listener
        ]
        self._protocol = settings.security_protocols[listener]
        self._rules: PrincipalRules | None = None
        """How certificates map to principals; None where clients authenticate with SASL."""
        if self._protocol == "SSL":
            rules = settings.of_listener(listener, "ssl.principal.mapping.rules")
            self._rules = PrincipalRules(str(rules))

    async def secure(self, sock: socket.socket) -> SecuredClient:
        """Do the TLS handshake with a client.

        A failure closes the connection, and raises PeerFault or OSError.
        """
        secured = TlsSocket(sock, self.context.current, server=True)
        try:
            await secured.shake_hands()
            certificate = secured.session.certificate()
            principal = ANONYMOUS if self._rules is None else self._rules.principal(certificate)
            return SecuredClient(secured, principal, seconds_valid(secured))
        except BaseException as error:
            secured.close()
            if isinstance(error, NotTls):
                problem = f"this port needs TLS: set security.protocol={self._protocol}"
                raise PeerFault(PROXY_ADVICE if error.start in PROXY_STARTS else problem) from None
            raise


class PeersTls:
    """Provides mutual TLS between brokers, as a `raftlog.host.mesh.PeerTls`."""

    advice = "set security.inter.broker.protocol=SSL on the other side"

    def __init__(self, settings: BrokerSettings, listener: str) -> None:
        """Load the certificates of the peer listener, or raise Misconfigured."""
        self.required = settings.text("security.inter.broker.protocol") == "SSL"
        options = _options(settings, listener)
        check = partial(check_node, node=settings.integer("node.id"))
        self.accepting = TlsContext(options, ssl.CERT_REQUIRED, check_peer=check)
        self.dialling = TlsContext(options, ssl.CERT_REQUIRED, server=False, check_peer=check)

    def context(self, *, server: bool) -> ssl.SSLContext:
        """Return the current TLS context for accepted connections if `server`, else for outgoing
        ones."""
        return (self.accepting if server else self.dialling).current

    def check(self, session: TlsSession, node: int) -> None:
        """Raise PeerFault unless the peer's certificate names this node id."""
        check_node(session, node)


def _seconds(time: datetime | None) -> int | None:
    return None if time is None else int(time.timestamp())


def _options(settings: BrokerSettings, listener: str) -> TlsOptions:
    def text(name: str) -> str:
        return str(settings.of_listener(listener, name) or "")

    own = Pem("ssl.keystore.location", text("ssl.keystore.location"))
    if key := text("ssl.keystore.key"):
        own = Pem("ssl.keystore.key", text=f"{key}\n{text('ssl.keystore.certificate.chain')}")
    trusted = "ssl.truststore.location"
    versions: Any = settings.of_listener(listener, "ssl.enabled.protocols")
    return TlsOptions(
        listener,
        (own,),
        Pem(trusted, text(trusted), text("ssl.truststore.certificates")),
        read_pem,
        text("ssl.key.password"),
        versions=versions,
        cipher_suites=cipher_suites(text("ssl.cipher.suites")),
    )


def _port_tls(
    settings: BrokerSettings, name: str, address: object, alpn: Sequence[str] = ()
) -> TlsContext | None:
    """Return the TLS context of a port that is not in `listeners`, or None if it is off or has no
    TLS."""
    if address is None or settings.security_protocols.get(name) != "SSL":
        return None
    return TlsContext(_options(settings, name), _client_auth(settings, name), alpn=alpn)


def admin_client_context(settings: BrokerSettings) -> ssl.SSLContext | None:
    """Return a TLS context for connecting to the admin ports of brokers with these settings.

    Return None if those ports have no TLS. Bad settings raise Misconfigured.
    """
    if settings.security_protocols.get(ADMIN) != "SSL":
        return None
    return TlsContext(_options(settings, ADMIN), ssl.CERT_REQUIRED, server=False).current


def _peers_tls(settings: BrokerSettings) -> PeersTls | None:
    """Set up TLS between brokers, or raise Misconfigured.

    Without `security.inter.broker.protocol=SSL`, TLS is optional, and the result is None if no
    certificates are configured.
    """
    name = settings.peer_listener.name

    def has(store: str, text: str) -> bool:
        location, own_text = f"ssl.{store}.location", f"ssl.{store}.{text}"
        in_pem = settings.of_listener(name, f"ssl.{store}.type") == "PEM"
        given = settings.of_listener(name, location) or settings.of_listener(name, own_text)
        return in_pem and bool(given)

    required = settings.text("security.inter.broker.protocol") == "SSL"
    if required or (has("keystore", "key") and has("truststore", "certificates")):
        return PeersTls(settings, name)
    return None


def _client_auth(settings: BrokerSettings, listener: str) -> ssl.VerifyMode:
    return _VERIFICATION[client_auth(settings.values, listener)]
