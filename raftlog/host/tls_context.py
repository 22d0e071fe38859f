"""Builds the TLS context of a listener or client from PEM files and texts, and reloads it.

When the files have changed, new connections get a new context, and established ones keep theirs.
If a file is broken, or peers or clients would refuse its certificate, the previous context stays in
use, on every listener that reads this file.
"""

import os
import re
import ssl
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final, NamedTuple, NoReturn

import trio

from raftlog import system
from raftlog.engine.network.certificates import EXPIRES_SOON, Certificate, parse_certificate
from raftlog.errors import Misconfigured, PeerFault
from raftlog.host.server_names import RecordingContext, ServerNames, is_never_sent
from raftlog.host.threads import in_thread
from raftlog.host.tls_session import TlsSession
from raftlog.logs import get_logger

log = get_logger()

READ_AGAIN_S: Final = 5.0
HTTP_VERSIONS: Final = ("http/1.1", "h2")
"""An HTTP listener offers these protocols by ALPN, the preferred one first. HTTP/2 only carries
gRPC, whose clients offer nothing else; curl and Prometheus offer both."""
_VERSIONS: Final = {"TLSv1.2": ssl.TLSVersion.TLSv1_2, "TLSv1.3": ssl.TLSVersion.TLSv1_3}
_MODERN: Final = (
    *("TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384"),
    "TLS_CHACHA20_POLY1305_SHA256",
)
"""The cipher suites of TLS 1.3."""
_HANDSHAKE_TURNS: Final = 3
"""The most times that either side of a TLS 1.2 or 1.3 handshake has to read."""
_NEVER: Final = ":!aNULL:!eNULL"
"""The end of a cipher list: no suites without authentication or encryption."""
_CERTIFICATE: Final = re.compile(
    r"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL
)


@dataclass(frozen=True)
class Pem:
    """A source of keys or certificates in PEM format: a file, a literal text, or neither if
    unset."""

    name: str
    """The setting or argument that supplied it, for error messages."""
    location: str = ""
    text: str = field(default="", repr=False)


@dataclass(frozen=True)
class TlsOptions:
    """The keys, certificates and protocol settings from which a TLS context is built."""

    listener: str
    """Log lines and error messages use this name of the listener."""
    own: tuple[Pem, ...]
    """Together, this side's private key and certificate chain. A client may have none."""
    trusted: Pem
    read: Callable[[str], str]
    """Returns a file's content as PEM, or raises ValueError with a message for the user."""
    password: str = field(default="", repr=False)
    password_name: str = "ssl.key.password"
    versions: Sequence[str] = tuple(_VERSIONS)
    cipher_suites: Sequence[str] = ()


class Expiry(NamedTuple):
    """The times at which a listener's certificates expire."""

    listener: str
    own: datetime | None
    """The earliest in the listener's own chain; None if it has no chain."""
    trusted: datetime | None
    """The earliest among the trusted certificates; None if none is configured."""


class _Material(NamedTuple):
    """The PEM texts from which a context was built. They are compared to detect changed files."""

    own: str
    """The private key and the certificate chain."""
    trusted: str


class _Renewal(NamedTuple):
    """A context that was built from changed files, and is not in use yet."""

    material: _Material
    context: ssl.SSLContext
    passes_peers: bool


class TlsContext:
    """Holds a listener's current `ssl.SSLContext`, for either incoming or outgoing connections."""

    def __init__(
        self,
        options: TlsOptions,
        verification: ssl.VerifyMode,
        *,
        server: bool = True,
        alpn: Sequence[str] = (),
        check_hostname: bool = False,
        check_peer: Callable[[TlsSession], None] | None = None,
    ) -> None:
        """Build the context, or raise Misconfigured with the name of the faulty setting.

        `server` is true for accepted connections. `alpn` lists the protocols that clients can
        choose from. `check_hostname` is for clients, which then trust the system's CAs if they are
        given none; peers are identified by other names than their host's.

        `check_peer` raises PeerFault for a certificate that peers would not accept from this side.
        With it, a certificate that has passed this test is only replaced by one that passes too.
        """
        self._options, self._listener = options, options.listener
        self._check_hostname = check_hostname
        self._verification, self._server, self._alpn = verification, server, alpn
        self._material = self._read({})
        self.problem = ""
        """Why the changed key or certificate files are not in use, or "" if they are."""
        self.advertised_hosts: Sequence[str] = ()
        """The names and addresses at which clients are told to reach the listener."""
        self.serves_clients = server and check_peer is None
        """Whether clients connect, which check the host name. Peers do not."""
        self.keeps_unsent_names = True
        """Whether a renewal must keep all IP addresses and names without a dot, since clients use
        those without sending them."""
        self.allows_san_changes: bool | None = None
        """ssl.allow.san.changes: whether a renewal may drop names in use. None if the server has
        no such setting."""
        self._server_names = ServerNames()
        self.current = self._make_current(self._material)
        self._requesting: ssl.SSLContext | None = None
        self._check_peer = check_peer
        self._has_passed = not self._peers_objection(self._material)
        self.expiry = self._expiry()
        """Of the current context's certificates."""
        self._has_warned = False
        self._check_expiry()

    def _renewal(self, texts: dict[str, str], refused: dict[str, str]) -> _Renewal | None:
        """Build and test a context if the files have changed. Raise Misconfigured for a broken
        file, and add those that fail a test to `refused`, with the reason."""
        material = self._read(texts)
        if material == self._material:
            return None
        context = self._make_current(material)
        objection, blamed = self._peers_objection(material), self._changed(material)
        renewal = _Renewal(material, context, not objection)
        if objection and self._has_passed:
            problem = f"with the new content, peers would refuse this side: {objection}"
        elif objection := self._clients_objection(material):
            problem = f"clients would refuse the new certificate: {objection}"
            blamed = self._options.own
        else:
            return renewal
        for path in _paths(blamed):
            refused.setdefault(path, self._message(_names(blamed), problem))
        return renewal

    def _adopt(self, renewal: _Renewal, refused: dict[str, str]) -> str:
        """Use the renewed context, unless one of its changed files is refused: then return why."""
        for path in _paths(self._changed(renewal.material)):
            if path in refused:
                return refused[path]
        if lost := self._lost_hosts(renewal.material.own, self._named_hosts()):
            log.warning(
                "the new certificate lacks names that the old one had",
                listener=self._listener,
                names=", ".join(lost),
            )
        self._material, self.current, self._has_passed = renewal
        self._requesting = None
        self.expiry, self._has_warned = self._expiry(), False
        log.info("certificates were read again", listener=self._listener)
        return ""

    @property
    def verifies(self) -> bool:
        """Whether connections request a certificate from the other side."""
        return self._verification != ssl.CERT_NONE

    @property
    def requires_certificate(self) -> bool:
        """Whether the handshake fails if the other side has no certificate."""
        return self._verification == ssl.CERT_REQUIRED

    def requesting(self) -> ssl.SSLContext:
        """Return a server's context that requests a certificate, if there are CAs to verify one,
        even if `current` does not."""
        if self.verifies or not self._material.trusted:
            return self.current
        if self._requesting is None:
            self._requesting = self._make_current(self._material)
            self._requesting.verify_mode = ssl.CERT_OPTIONAL
        return self._requesting

    def warnings(self) -> list[str]:
        """Return why peers or clients would probably refuse this server's certificate.

        That is a guess: peers may trust other CAs, and a proxy may end the clients' TLS.
        """
        own, name = self._material.own, _names(self._options.own)
        if objection := self._peers_objection(self._material):
            problem = f"peers with the same trusted CAs would refuse the certificate: {objection}"
        elif not self.serves_clients:
            return []
        elif objection := self._as_client(own):
            problem = f"clients would refuse the certificate: {objection}"
        elif lacking := {*self.advertised_hosts} - self._covered_hosts(own, self.advertised_hosts):
            problem = (
                f"the certificate is not valid for {', '.join(sorted(lacking))}, so clients that "
                "check the advertised host refuse it: add that to its alternative names"
            )
        else:
            return []
        return [self._message(name, problem)]

    def _peers_objection(self, material: _Material) -> str:
        """Return why a peer with the same files would refuse this side, or ""."""
        if self._check_peer is None:
            return ""
        return self._try_handshake(material, ssl.CERT_REQUIRED, self._check_peer)

    def _clients_objection(self, material: _Material) -> str:
        """Return why clients that accept the present certificate would refuse the new one, or "".

        Their CAs are unknown here, so the issuer is taken on trust. That leaves the dates, the key
        usage, and a host name in use or an intermediate certificate that only the present file has.
        """
        new, present = material.own, self._material.own
        if not self._server or new == present:
            return ""
        if not _issuers(new, new + material.trusted):
            for issuer in _certificates(_issuers(new, present)):
                if not issuer.self_signed:
                    return f"the file lacks the intermediate certificate {issuer.subject}"
        if self._as_client(present):
            return ""
        if objection := self._as_client(new):
            return objection
        if not self.allows_san_changes and (lost := self._lost_hosts(new, self._hosts_in_use())):
            has_setting = self.allows_san_changes is not None
            remedy = "set ssl.allow.san.changes=true" if has_setting else "restart"
            return (
                f"it is not valid for {', '.join(lost)}; to give up a name that clients may be "
                f"using, {remedy}"
            )
        return ""

    def _hosts_in_use(self) -> list[str]:
        """Return the hosts that clients are told to use, have named, or may use unnoticed."""
        hosts = [*self.advertised_hosts, *self._server_names.recent]
        if self.keeps_unsent_names:
            hosts.extend(filter(is_never_sent, self._named_hosts()))
        return hosts

    def _as_client(self, own: str, check: Callable[[TlsSession], None] = lambda _: None) -> str:
        """Return why a client would refuse this certificate, whatever its names, or ""."""
        return self._try_handshake(_Material(own, _anchors(own)), ssl.CERT_NONE, check)

    def _named_hosts(self) -> list[str]:
        """Return the hosts that a server's present certificate names."""
        sides: list[TlsSession] = []
        if not self._server or self._as_client(self._material.own, sides.append):
            return []
        names = sides[0].alternative_names()
        hosts = [name for kind, name in names if kind in ("DNS", "IP Address")]
        if not any(kind == "DNS" for kind, _ in names):  # Only then do clients look at it.
            hosts.append(sides[0].common_name())
        return hosts

    def _lost_hosts(self, new: str, hosts: Iterable[str]) -> list[str]:
        """Return those `hosts` for which the present certificate is valid, and `new` is not."""
        if not self.serves_clients:
            return []
        covered = self._covered_hosts(self._material.own, hosts)
        return sorted(covered - self._covered_hosts(new, covered))

    def _covered_hosts(self, own: str, hosts: Iterable[str]) -> set[str]:
        """Return those `hosts` for which OpenSSL accepts this certificate."""
        material = _Material(own, _anchors(own))
        server = self._make(material, True, ssl.CERT_NONE)
        client = self._make(material, False, ssl.CERT_REQUIRED)
        client.check_hostname = True
        covered = set()
        for host in hosts:
            with suppress(PeerFault, ValueError, ssl.SSLError):  # also if it is no host name
                dialling = TlsSession(client, server=False, host=host)
                _shake_hands([dialling, TlsSession(server, server=True)])
                covered.add(host)
        return covered

    def _try_handshake(
        self,
        material: _Material,
        client_auth: ssl.VerifyMode,
        check: Callable[[TlsSession], None],
    ) -> str:
        """Shake hands with ourselves in memory, and return why that fails, or "" if it works."""
        sides = [
            TlsSession(self._make(material, server, verification), server=server)
            for server, verification in ((False, ssl.CERT_REQUIRED), (True, client_auth))
        ]
        try:
            _shake_hands(sides)
            for side in sides:
                check(side)
        except PeerFault as error:
            return str(error)
        return ""

    def _message(self, name: str, problem: str) -> str:
        where = f" (listener {self._listener})" if self._listener else ""
        return f"{name}{where}: {problem}"

    def _refuse(self, name: str, problem: str) -> NoReturn:
        raise Misconfigured(self._message(name, problem))

    # --- files

    def _changed(self, material: _Material) -> tuple[Pem, ...]:
        own = self._options.own if material.own != self._material.own else ()
        return own if material.trusted == self._material.trusted else (*own, self._options.trusted)

    def _read(self, texts: dict[str, str]) -> _Material:
        """Read the files, except those whose content `texts` has already, and add them to it."""
        own = "\n".join([self._content(each, texts) for each in self._options.own])
        return _Material(own, self._content(self._options.trusted, texts))

    def _content(self, source: Pem, texts: dict[str, str]) -> str:
        name, location = source.name, source.location
        if source.text or not location:
            return source.text
        try:
            if location not in texts:
                texts[location] = self._options.read(location)
        except ValueError as error:
            self._refuse(name, f"cannot read {error}")
        return texts[location]

    # --- contexts

    def _make_current(self, material: _Material) -> ssl.SSLContext:
        """Build a context for real connections, whose names count, unlike those of our tests."""
        context = self._make(material, self._server, self._verification)
        if self._server:
            context.server_names = self._server_names
        return context

    def _make(
        self, material: _Material, server: bool, verification: ssl.VerifyMode
    ) -> RecordingContext:
        context = RecordingContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = self._check_hostname
        self._set_versions(context)
        # without it, only self-signed certificates could be trusted
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        context.options |= ssl.OP_NO_RENEGOTIATION
        if self._options.own:
            self._load_own(context, material.own)
        if material.trusted:
            with _as_file(material.trusted) as path:
                try:
                    context.load_verify_locations(path)
                except ssl.SSLError:
                    self._refuse(self._options.trusted.name, "it has no readable certificate")
        elif self._check_hostname:
            context.load_default_certs()
        context.verify_mode = verification
        if self._alpn:
            context.set_alpn_protocols(self._alpn)
        return context

    def _load_own(self, context: ssl.SSLContext, own: str) -> None:
        name = _names(self._options.own)
        certificate = _CERTIFICATE.search(own)
        if "PRIVATE KEY-----" not in own or certificate is None:
            self._refuse(name, "it needs a private key and its certificate, both in PEM format")
        with _as_file(own) as chain, _as_file(own) as key:
            try:
                # without a password, OpenSSL would ask for one on the terminal
                context.load_cert_chain(chain, key, password=self._options.password)
            except OSError as error:
                self._refuse(name, _problem(own, self._options, error))
        try:
            parse_certificate(ssl.PEM_cert_to_DER_cert(certificate[0]))
        except ValueError:
            self._refuse(name, "its certificate is unreadable")

    def _expiry(self) -> Expiry:
        own, trusted = self._material
        return Expiry(self._listener, _first_end(own), _first_end(trusted))

    def _check_expiry(self) -> None:
        expires = self.expiry.own
        if not self._server or self._has_warned or expires is None:
            return
        if expires - EXPIRES_SOON < datetime.now(UTC):
            self._has_warned = True
            log.warning(
                "the certificate expires soon, or has expired",
                listener=self._listener,
                expires=expires.isoformat(),
            )

    def _set_versions(self, context: ssl.SSLContext) -> None:
        """Set the TLS versions, and the cipher suites of TLS 1.2.

        The suites of TLS 1.3 are all secure, and OpenSSL enables all or none. So TLS 1.3 is turned
        off if suites are configured and none of them belongs to it.
        """
        suites = {each: openssl_name(each) for each in self._options.cipher_suites}
        older = {each: name for each, name in suites.items() if name not in _MODERN}
        usable = {
            ssl.TLSVersion.TLSv1_2: not suites or bool(older),
            ssl.TLSVersion.TLSv1_3: len(older) < len(suites) or not suites,
        }
        versions = [_VERSIONS[each] for each in self._options.versions]
        versions = [each for each in versions if usable[each]]
        if not versions:
            self._refuse(
                "ssl.cipher.suites",
                "of the listed suites there is none for a version in ssl.enabled.protocols",
            )
        context.minimum_version, context.maximum_version = min(versions), max(versions)
        for suite, name in older.items():
            try:
                context.set_ciphers(name + _NEVER)
            except ssl.SSLError:
                self._refuse("ssl.cipher.suites", f"OpenSSL has no secure cipher suite {suite}")
        if older:
            context.set_ciphers(":".join(older.values()) + _NEVER)


def refresh(contexts: Sequence[TlsContext]) -> None:
    """Read each file once, and renew the contexts whose files have changed. This may run in a
    thread.

    All are tested before any is renewed, so that none serves a file that another one refuses.
    """
    texts: dict[str, str] = {}
    refused: dict[str, str] = {}
    renewals, problems = {}, dict.fromkeys(contexts, "")
    for each in contexts:
        try:
            renewals[each] = each._renewal(texts, refused)
        except Misconfigured as error:
            problems[each] = str(error)
    logged = {"", *[each.problem for each in contexts]}
    for each in contexts:
        renewal = renewals.get(each)
        each.problem = each._adopt(renewal, refused) if renewal else problems[each]
        each._check_expiry()
    for problem in sorted({each.problem for each in contexts} - logged):
        log.error("the former certificate stays in use", reason=problem)


async def follow_files(contexts: Collection[TlsContext | None]) -> NoReturn:
    """Reload the key and certificate files of `contexts` every few seconds, in a thread, until
    cancelled. Unless there are none, more may be added to the collection meanwhile."""
    while any(contexts):
        await trio.sleep(READ_AGAIN_S)
        with suppress(OSError):  # no thread or descriptor now: the next time
            await in_thread(lambda: refresh([each for each in contexts if each]))
    await trio.sleep_forever()


def openssl_name(suite: str) -> str:
    """Translate Java's name of a TLS 1.2 cipher suite to OpenSSL's. Other names are unchanged."""
    exchange, with_, cipher = suite.removeprefix("TLS_").partition("_WITH_")
    if not with_:
        return suite
    cipher = re.sub(r"AES_(\d+)", r"AES\1", cipher).replace("_CBC", "")
    cipher = cipher.replace("POLY1305_SHA256", "POLY1305")
    return (cipher if exchange == "RSA" else f"{exchange}_{cipher}").replace("_", "-")


def _shake_hands(sides: list[TlsSession]) -> None:
    """Connect a client and a server in memory, or raise PeerFault."""
    data = b""
    for side in sides * _HANDSHAKE_TURNS:
        side.shake_hands(data)
        data = side.take_output()


def _names(sources: Iterable[Pem]) -> str:
    return " and ".join([each.name for each in sources])


def _paths(sources: Iterable[Pem]) -> list[str]:
    """Return the paths both as given and resolved: a symlink may change between two calls."""
    given = [os.path.abspath(each.location) for each in sources if each.location]
    return given + [os.path.realpath(each) for each in given]


def _certificates(pem: str) -> list[Certificate]:
    found = []
    for certificate in _CERTIFICATE.findall(pem):
        with suppress(ValueError):  # OpenSSL has accepted it, so it must not stop a start.
            found.append(parse_certificate(ssl.PEM_cert_to_DER_cert(certificate)))
    return found


def _issuers(own: str, among: str) -> str:
    """Return those certificates of `among` that the first one of `own` names as its issuer."""
    name, texts = _certificates(own)[0].issuer, _CERTIFICATE.findall(among)
    return "\n".join([pem for pem in texts for each in _certificates(pem) if each.subject == name])


def _anchors(own: str) -> str:
    """Return the issuer of a chain's first certificate, or else that certificate itself."""
    return _issuers(own, own) or _CERTIFICATE.findall(own)[0]


def _first_end(pem: str) -> datetime | None:
    return min([each.expires for each in _certificates(pem)], default=None)


def _problem(own: str, options: TlsOptions, error: OSError) -> str:
    """Return a message that says why OpenSSL refused the private key or the certificate."""
    if not isinstance(error, ssl.SSLError):  # it was read from a pipe, whose ESPIPE hides why
        if "ENCRYPTED" not in own:
            return "the private key is unreadable, or does not belong to the first certificate"
        error = ssl.SSLError()
        error.reason = ""
    if error.reason == "KEY_VALUES_MISMATCH":
        return "the private key does not belong to the first certificate"
    if "ENCRYPTED" in own:
        name = options.password_name
        return f"{name} is wrong" if options.password else f"the key needs {name}"
    return f"unreadable key or certificate ({error.reason or 'not valid PEM'})"


def _as_file(text: str) -> AbstractContextManager[str]:
    """Give OpenSSL, which reads only files, a path to secret text that should stay off the disk."""
    return system.secret_file(text.encode("latin-1"))
