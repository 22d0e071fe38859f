"""Decides, with secrets and TLS, who may connect to a store's port, and whether as a member or as a
client.

Members and clients use the same port. The other side of a connection counts as a member if it
passes each of these checks that the port has: a member's certificate, and the proof of
`peer_secret`.
"""

import os
import socket
import ssl
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NoReturn

from metadata.input.certificates import read_pem
from metadata.store import arguments
from metadata.store.host.certificate_rule import CertificateRule
from metadata.store.tls import MEMBER_URI, Tls
from raftlog.errors import Misconfigured, PeerFault
from raftlog.host.threads import in_thread
from raftlog.host.tls_context import HTTP_VERSIONS, Pem, TlsContext, TlsOptions, follow_files
from raftlog.host.tls_session import HANDSHAKE_RECORD, NotTls, TlsSession, listed_names
from raftlog.host.tls_socket import TlsSocket


class Protection:
    """The secrets and certificates of a member or client.

    With TLS, it implements `raftlog.host.mesh.PeerTls`.
    """

    advice = (
        "give the other side certificates (`tls=`; --cacert for clients, --cert-file for members)"
    )

    def __init__(self, secret: str = "") -> None:
        """Set up the security settings of a store's connections, without TLS. Both sides of a
        connection must prove that they know the shared `secret`, with the handshake of
        `raftlog.host.authentication`."""
        self.secret = self.peer_secret = secret
        self.alternate_secret = self.alternate_peer_secret = ""
        """What the other side may present instead of the main secrets, while those are being
        rotated. The first is for clients, and the second for members."""
        self.secret_optional = self.peer_secret_optional = False
        """Whether clients, or members, may also come without a secret."""
        self.unsafe_open = False
        """Whether ports on a network may serve everybody."""
        self.certificate_rule: CertificateRule | None = None
        """Set by the owner of a port on a network, if `has_only_tls`."""
        self.is_member = False
        """True if this process connects to others as a member, not as a client."""
        self.authenticates = False
        """True if this client authenticates with a user name and password. That user then takes
        precedence over the name in the client's TLS certificate."""
        self.accepting: TlsContext | None = None
        self.dialling: TlsContext | None = None
        self.followed: list[TlsContext] = []
        """The contexts that `follow_files` renews together."""
        self.required = True
        self.has_derived_certificate = False
        """Whether the certificate is derived from the secret. Clients have none, and may still
        dial without TLS. Members never do, so nobody can make them."""
        self.tls: Tls | None = None
        """The options that a member was opened with."""
        self._names_users = False
        self._members_connect = True

    @classmethod
    def of_client(cls, secret: str, tls: Tls | None) -> Protection:
        """Build a client's protection from its options. Raises Misconfigured."""
        made = cls(_checked(secret, tls))
        if tls is not None:
            made.dialling = TlsContext(
                _options(tls), ssl.CERT_REQUIRED, server=False, check_hostname=True
            )
            made.followed = [made.dialling]
        return made

    @classmethod
    def of_member(cls, secret: str, peer_secret: str, tls: Tls | None) -> Protection:
        """Build a member's protection from its options. Raises Misconfigured."""
        made = cls(_checked(secret, tls))
        peer_secret = arguments.text_option("peer_secret", peer_secret)
        tls = None if tls is None else _absolute(tls)
        made.peer_secret, made.is_member, made.tls = peer_secret or secret, True, tls
        if tls is not None:
            others = ssl.CERT_OPTIONAL if tls.trusted_ca_file else ssl.CERT_NONE
            made.accepting = _accepting(tls, others, check_peer=made.check)
            made.accepting.serves_clients = True  # They share the port with the members.
            made.dialling = TlsContext(
                _options(tls), ssl.CERT_REQUIRED, server=False, check_peer=made.check
            )
            made.followed = [made.accepting, made.dialling]
            made.required, made._names_users = not tls.optional, tls.client_cert_auth
        return made

    def accept_also(self, secret: str, peer_secret: str) -> None:
        """Set the additional shared secrets that a member accepts while its main ones are being
        rotated: `secret` from clients, and `peer_secret` from other members. Raises
        Misconfigured."""
        self.alternate_secret = arguments.text_option("alternate_secret", secret)
        peer_secret = arguments.text_option("alternate_peer_secret", peer_secret)
        is_shared = self.peer_secret == self.secret
        self.alternate_peer_secret = peer_secret or (secret if is_shared else "")
        if (secret and not self.secret) or (peer_secret and not self.peer_secret):
            raise Misconfigured(
                "an alternate secret needs a main one: give secret with alternate_secret, and "
                "peer_secret with alternate_peer_secret"
            )

    def make_optional(self, secret: bool, peer_secret: bool) -> None:
        """Choose whether a member also accepts clients (`secret`) and members (`peer_secret`) that
        have no secret. If both use the same secret, the first argument covers both."""
        self.secret_optional = arguments.flag("secret_optional", secret)
        is_shared = self.peer_secret == self.secret
        peer_secret = arguments.flag("peer_secret_optional", peer_secret)
        self.peer_secret_optional = peer_secret or (self.secret_optional and is_shared)

    async def derive_certificate(self) -> None:
        """Encrypt the connections between members, with a certificate made from their secret."""
        from metadata.store.host.password_certificate import derive  # needs the extra `syncobj`

        key, certificate = await in_thread(partial(derive, self.peer_secret))
        own, trusted = Pem("password", text=key + certificate), Pem("password", text=certificate)
        options = TlsOptions("", (own,), trusted, read_pem, versions=["TLSv1.3"])
        self.accepting = TlsContext(options, ssl.CERT_REQUIRED)
        self.dialling = TlsContext(options, ssl.CERT_REQUIRED, server=False)
        self.has_derived_certificate = True

    @classmethod
    def of_broker(cls, secret: str, context: TlsContext | None) -> Protection:
        """Build the security settings (shared secret and TLS) for the port on which a Kafka broker
        serves its key-value store. Only clients connect to that port, never members."""
        made = cls(secret)
        made.accepting, made._members_connect = context, False
        made._names_users = context is not None and context.verifies
        return made

    @property
    def has_only_tls(self) -> bool:
        """Return whether the port demands TLS, has no secret, and was not left open by choice."""
        return self._demands_tls and not (self.secret.strip() or self.unsafe_open)

    @property
    def keeps_clients_out(self) -> bool:
        """Return whether it is impossible for a client to pose as a member of the store. That is so
        if members need a certificate or a secret that clients lack, or if members do not use this
        port at all."""
        if self._demands_tls or not self._members_connect:
            return True
        of_clients = {self.secret, self.alternate_secret or self.secret}
        of_members = {self.peer_secret, self.alternate_peer_secret or self.peer_secret}
        return of_members.isdisjoint(of_clients) and not self.peer_secret_optional

    @property
    def _demands_tls(self) -> bool:
        return self.accepting is not None and self.required and not self.has_derived_certificate

    async def follow_files(self) -> NoReturn:
        """Reload the certificates whenever their files are renewed, until cancelled."""
        await follow_files(self.followed)

    # --- PeerTls

    def context(self, *, server: bool) -> ssl.SSLContext:
        """Return the current TLS context for accepted connections if `server` is set, and otherwise
        for outgoing ones."""
        found = self.accepting if server else self.dialling
        assert found is not None
        return found.current

    def check(self, session: TlsSession, node: int = 0) -> None:
        """Raise PeerFault unless the other side has presented the certificate of a member."""
        if session.certificate() is None:
            raise PeerFault(
                "the peer cannot be verified: it has sent no certificate, "
                "or this member has no trusted_ca_file"
            )
        name, allowed = session.common_name(), self.tls.peer_cert_allowed_cn if self.tls else ()
        if ("URI", MEMBER_URI) not in session.alternative_names() and not (
            name and name in allowed
        ):
            raise PeerFault(
                f"the certificate of {name!r} for {listed_names(session)} is not that of a member: "
                f"it needs the URI {MEMBER_URI}, or its common name in peer_cert_allowed_cn"
            )

    # --- connections of the clients' protocol

    async def accepted(self, sock: socket.socket) -> socket.socket:
        """Perform the server's TLS handshake, if there is to be one, and return the socket to use
        from then on. `sock` must be readable. Raises PeerFault and OSError."""
        if self.accepting is None:
            return sock
        if not self._demands_tls and sock.recv(1, socket.MSG_PEEK) != bytes([HANDSHAKE_RECORD]):
            return sock
        rule = self.certificate_rule
        context = self.accepting.current if rule is None else rule.context()
        try:
            return await _after_handshake(TlsSocket(sock, context, server=True))
        except NotTls:
            raise PeerFault(f"this port needs TLS: {self.advice}") from None

    async def dialled(self, sock: socket.socket, host: str) -> socket.socket:
        """Perform the client's TLS handshake with the member at `host`, and return the encrypted
        socket. A member also checks that the other side has a member's certificate."""
        secured = TlsSocket(sock, self.context(server=False), server=False, host=host)
        try:
            await _after_handshake(secured)
        except PeerFault as error:
            if self.has_derived_certificate:
                raise PeerFault("it has a different password or none") from error
            raise
        try:
            if self.is_member:
                self.check(secured.session)
        except PeerFault:
            secured.close()
            raise
        return secured

    def admits_member(self, sock: socket.socket, secret: str) -> bool:
        """Return whether the other side of a connection counts as a member of the store, and not
        just as a client. `secret` is the shared secret with which it has authenticated. That must
        be the members' secret, and over TLS it also needs a member's certificate."""
        if not self._members_connect or secret != self.peer_secret:
            return False
        try:
            if isinstance(sock, TlsSocket):
                self.check(sock.session)
        except PeerFault:
            return False
        return True

    def user(self, sock: socket.socket) -> str:
        """Return the user that the other side's certificate names, or "" if there is none or this
        port does not take users from certificates."""
        return common_name(sock) if self._names_users else ""

    def refusal(self, sock: socket.socket) -> str:
        """Return why a client's requests are refused while authentication is off, or ""."""
        return "" if self.certificate_rule is None else self.certificate_rule.refusal(sock)


def _checked(secret: object, tls: object) -> str:
    """Validate the options `secret` and `tls`, and return the secret. None is refused, so that an
    unset environment variable does not leave the store open."""
    if not isinstance(tls, Tls | None):
        raise arguments.wrong_type("tls", "a quorate.store.Tls", tls)
    return arguments.text_option("secret", arguments.text("secret", secret))


def common_name(sock: socket.socket) -> str:
    """Return the common name in the other side's verified certificate, or ""."""
    return sock.session.common_name() if isinstance(sock, TlsSocket) else ""


def etcd_context(tls: Tls) -> TlsContext:
    """Create the TLS context of a port for etcd's API. Raises Misconfigured."""
    return _accepting(tls, ssl.CERT_NONE, HTTP_VERSIONS)


def _accepting(
    tls: Tls,
    others: ssl.VerifyMode,
    alpn: Sequence[str] = (),
    check_peer: Callable[[TlsSession], None] | None = None,
) -> TlsContext:
    """Create a server's TLS context. `others` is how peers are verified unless `client_cert_auth`
    is set."""
    if not tls.cert_file:
        raise Misconfigured("a member with TLS needs a certificate: give cert_file")
    if tls.client_cert_auth and not tls.trusted_ca_file:
        raise Misconfigured("client_cert_auth needs the CAs of clients: give trusted_ca_file")
    verification = ssl.CERT_REQUIRED if tls.client_cert_auth else others
    context = TlsContext(_options(tls), verification, alpn=alpn, check_peer=check_peer)
    # Members often share a certificate, which then has the addresses of other machines too.
    context.keeps_unsent_names = False
    return context


def _absolute(tls: Tls) -> Tls:
    """Make the paths absolute, because the files are read again later, when the program may have
    another working directory."""
    files = tls.cert_file, tls.key_file, tls.trusted_ca_file
    cert, key, trusted = [Path(file).absolute() if file else "" for file in files]
    return replace(tls, cert_file=cert, key_file=key, trusted_ca_file=trusted)


def _options(tls: Tls) -> TlsOptions:
    tls = _absolute(tls)
    files = {"cert_file": tls.cert_file, "key_file": tls.key_file}
    own = tuple([Pem(name, os.fspath(file)) for name, file in files.items() if file])
    trusted = Pem("trusted_ca_file", os.fspath(tls.trusted_ca_file or ""))
    return TlsOptions("", own, trusted, read_pem, tls.key_password, "key_password")


async def _after_handshake(secured: TlsSocket) -> TlsSocket:
    try:
        await secured.shake_hands()
    except BaseException:
        secured.close()
        raise
    return secured
