"""Builds the TLS context of a listener or client from PEM files and texts, and reloads it.

When the files have changed, new connections get a new context, and established ones keep theirs.
If a file is broken, or peers would refuse its certificate, the previous context stays in use.
"""

from __future__ import annotations

import re
import ssl
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final, NamedTuple, NoReturn

import trio

from raftlog import system
from raftlog.engine.network.certificates import EXPIRES_SOON, parse_certificate
from raftlog.errors import Misconfigured, PeerFault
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
        self._material = self._read()
        self.problem = ""
        """Why the changed key or certificate files are not in use, or "" if they are."""
        self.current = self._make(self._material, server, verification)
        self._check_peer = check_peer
        self._has_passed = not self._objection(self._material)
        self.expiry = self._expiry()
        """Of the current context's certificates."""
        self._has_warned = False
        self._check_expiry()

    def refresh(self) -> None:
        """Read the files again, and rebuild the context if they changed. This may run in a
        thread."""
        try:
            material = self._read()
            if material == self._material:
                self.problem = ""
                self._check_expiry()
                return
            renewed = self._make(material, self._server, self._verification)
            objection = self._objection(material)
            if objection and self._has_passed:
                self._refuse(self._own_name, f"peers would refuse the new certificate: {objection}")
            self.current, self._material, self._has_passed = renewed, material, not objection
            self.expiry, self._has_warned = self._expiry(), False
            self._check_expiry()
        except Misconfigured as error:
            if str(error) != self.problem:
                self.problem = str(error)
                log.error("the former certificate stays in use", reason=self.problem)
        else:
            self.problem = ""
            log.info("certificates were read again", listener=self._listener)

    @property
    def verifies(self) -> bool:
        """Whether connections request a certificate from the other side."""
        return self._verification != ssl.CERT_NONE

    @property
    def _own_name(self) -> str:
        return " and ".join([each.name for each in self._options.own])

    def _objection(self, material: _Material) -> str:
        """Shake hands with ourselves in memory, and return why that fails, or "" if it works."""
        if self._check_peer is None:
            return ""
        sides = [
            TlsSession(self._make(material, server, ssl.CERT_REQUIRED), server=server)
            for server in (False, True)
        ]
        data = b""
        try:
            for side in sides * _HANDSHAKE_TURNS:
                side.shake_hands(data)
                data = side.take_output()
            for side in sides:
                self._check_peer(side)
        except PeerFault as error:
            return str(error)
        return ""

    def _refuse(self, name: str, problem: str) -> NoReturn:
        where = f" (listener {self._listener})" if self._listener else ""
        raise Misconfigured(f"{name}{where}: {problem}")

    # --- files

    def _read(self) -> _Material:
        own = "\n".join(map(self._content, self._options.own))
        return _Material(own, self._content(self._options.trusted))

    def _content(self, source: Pem) -> str:
        name, location = source.name, source.location
        if source.text or not location:
            return source.text
        try:
            return self._options.read(location)
        except ValueError as error:
            self._refuse(name, f"cannot read {error}")

    # --- contexts

    def _make(
        self, material: _Material, server: bool, verification: ssl.VerifyMode
    ) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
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
        name = self._own_name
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


async def follow_files(contexts: Iterable[TlsContext | None]) -> NoReturn:
    """Reload the key and certificate files of `contexts` every few seconds, in a thread, until
    cancelled."""
    followed = list(filter(None, contexts))
    while followed:
        await trio.sleep(READ_AGAIN_S)
        for context in followed:
            with suppress(OSError):  # no thread or descriptor now: the next time
                await in_thread(context.refresh)
    await trio.sleep_forever()


def openssl_name(suite: str) -> str:
    """Translate Java's name of a TLS 1.2 cipher suite to OpenSSL's. Other names are unchanged."""
    exchange, with_, cipher = suite.removeprefix("TLS_").partition("_WITH_")
    if not with_:
        return suite
    cipher = re.sub(r"AES_(\d+)", r"AES\1", cipher).replace("_CBC", "")
    cipher = cipher.replace("POLY1305_SHA256", "POLY1305")
    return (cipher if exchange == "RSA" else f"{exchange}_{cipher}").replace("_", "-")


def _first_end(pem: str) -> datetime | None:
    ends = []
    for certificate in _CERTIFICATE.findall(pem):
        with suppress(ValueError):  # OpenSSL has accepted it, so it must not stop a start.
            ends.append(parse_certificate(ssl.PEM_cert_to_DER_cert(certificate)).expires)
    return min(ends, default=None)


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
