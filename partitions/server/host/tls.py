"""TLS of all of a broker's ports.

Certificates, keys and trusted certificates are read again every few seconds, in a thread.
"""

from __future__ import annotations

import socket
import ssl
from contextlib import suppress
from typing import Final, NoReturn

import trio

from metadata.settings import BrokerSettings
from metadata.settings.consistency import ADMIN, ETCD, TLS_PROTOCOLS
from metadata.settings.security import client_auth
from partitions.security.authorizer import ANONYMOUS, Principal
from partitions.security.certificates import PrincipalRules
from partitions.server.host.threads import in_thread
from partitions.server.host.tls_context import TlsContext
from raftlog.errors import PeerFault
from raftlog.host.tls_session import NotTls
from raftlog.host.tls_socket import TlsSocket

READ_AGAIN_S: Final = 5.0
HTTP_VERSIONS: Final = ("h2", "http/1.1")
"""Clients with gRPC refuse a port that does not offer HTTP/2."""
_VERIFICATION: Final = {
    "none": ssl.CERT_NONE,
    "requested": ssl.CERT_OPTIONAL,
    "required": ssl.CERT_REQUIRED,
}


class BrokerTls:
    """The contexts of a broker. Ports without TLS have none."""

    def __init__(self, settings: BrokerSettings) -> None:
        """Raises Misconfigured, which names the setting."""
        protocols = settings.security_protocols
        names = [listener.name for listener in settings.listeners]
        self.clients = {
            name: ClientTls(settings, name) for name in names if protocols[name] in TLS_PROTOCOLS
        }
        """By the name of the listener."""
        self.peers = _peers_tls(settings)
        self.admin: TlsContext | None = None
        if settings.admin_listener is not None and protocols.get(ADMIN) == "SSL":
            self.admin = TlsContext(settings, ADMIN, _client_auth(settings, ADMIN))
        self.etcd: TlsContext | None = None
        if settings.store_etcd_listener is not None and protocols.get(ETCD) == "SSL":
            verification = _client_auth(settings, ETCD)
            self.etcd = TlsContext(settings, ETCD, verification, alpn=HTTP_VERSIONS)

    async def follow_files(self) -> NoReturn:
        """Read the files again until cancelled."""
        contexts = [each.context for each in self.clients.values()]
        if self.peers is not None:
            contexts += [self.peers.accepting, self.peers.dialling]
        contexts += filter(None, (self.admin, self.etcd))
        while contexts:
            await trio.sleep(READ_AGAIN_S)
            for context in contexts:
                with suppress(OSError):  # no thread or descriptor now: the next time
                    await in_thread(context.refresh)
        await trio.sleep_forever()


class ClientTls:
    """Encrypts the connections of one listener, and names the clients that have a certificate."""

    def __init__(self, settings: BrokerSettings, listener: str) -> None:
        """Raises Misconfigured."""
        self.context = TlsContext(settings, listener, _client_auth(settings, listener))
        self._protocol = settings.security_protocols[listener]
        self._rules: PrincipalRules | None = None
        """None: clients log in with SASL."""
        if self._protocol == "SSL":
            rules = settings.of_listener(listener, "ssl.principal.mapping.rules")
            self._rules = PrincipalRules(str(rules))

    async def secure(self, sock: socket.socket) -> tuple[TlsSocket, Principal]:
        """Complete the handshake with a client. Closes the connection if that raises PeerFault or
        OSError."""
        secured = TlsSocket(sock, self.context.current, server=True)
        try:
            await secured.shake_hands()
            if self._rules is None:
                return secured, ANONYMOUS
            return secured, self._rules.principal(secured.session.certificate())
        except BaseException as error:
            secured.close()
            if isinstance(error, NotTls):
                problem = f"this port needs TLS: set security.protocol={self._protocol}"
                raise PeerFault(problem) from None
            raise


class PeersTls:
    """TLS between brokers; implements `raftlog.host.mesh.PeerTls`."""

    def __init__(self, settings: BrokerSettings, listener: str) -> None:
        """Raises Misconfigured."""
        self.required = settings.text("security.inter.broker.protocol") == "SSL"
        self.accepting = TlsContext(settings, listener, ssl.CERT_REQUIRED)
        self.dialling = TlsContext(settings, listener, ssl.CERT_REQUIRED, server=False)

    def context(self, *, server: bool) -> ssl.SSLContext:
        """The current context for connections that are accepted, or dialled."""
        return (self.accepting if server else self.dialling).current


def _peers_tls(settings: BrokerSettings) -> PeersTls | None:
    """TLS between brokers. Without `security.inter.broker.protocol=SSL` it is optional, and None if
    there are no certificates for it. Raises Misconfigured."""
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
