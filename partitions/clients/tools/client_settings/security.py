"""Turns a client's settings of TLS and authentication, by librdkafka's names, into a `Security`.

A setting that is not supported here is refused: without it, connections could be less secure than
the user wants.
"""

import os
import re
import ssl
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final
from uuid import uuid4

from metadata.input import files
from partitions.clients.kafka.security import Authenticator, Security
from partitions.clients.kafka.security.authentication import Bearer, Password
from partitions.clients.tools.client_settings import openssl
from partitions.clients.tools.client_settings.client_files import GUARDED, is_known
from partitions.clients.tools.client_settings.key_stores import with_contents
from partitions.clients.tools.client_settings.renewal import (
    CredentialFiles,
    CurrentCredentials,
    keep_previous,
)
from partitions.clients.tools.errors import Failed, Invalid
from raftlog.system import secret_file

PROTOCOLS: Final = ("plaintext", "ssl", "sasl_plaintext", "sasl_ssl")
MECHANISMS: Final = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI")
PROVIDERS: Final = frozenset(["", "default", "base", "legacy"])
"""OpenSSL providers that make no difference to a connection, and so need not be loaded."""
CURVES: Final = "ssl.curves.list"
CURVE_NAMES: Final = {
    "p-256": "prime256v1",
    "secp256r1": "prime256v1",
    "p-384": "secp384r1",
    "p-521": "secp521r1",
}
"""Aliases of curves, each with the one name that Python's `ssl` knows."""
YES, NO = ("true", "t", "1"), ("false", "f", "0")
OAUTH: Final = "sasl.oauthbearer."
ASSERTION: Final = f"{OAUTH}assertion."
TOKEN_URL: Final = f"{OAUTH}token.endpoint.url"
AZURE_TOKEN_URL: Final = "http://169.254.169.254/metadata/identity/oauth2/token"
GRANTS: Final = ("client_credentials", "urn:ietf:params:oauth:grant-type:jwt-bearer")


def parse(given: Mapping[str, str], timeout_s: float) -> Security:
    """Build the TLS context and the authenticator that the settings describe. Raises Invalid if a
    setting is wrong. `timeout_s` limits requests to an OAuth identity provider."""
    for name in given:
        if name not in GUARDED and not is_known(name):
            raise _wrong(name, "there is no such setting")
    protocol = _one_of(given, "security.protocol", PROTOCOLS)
    return Security(
        _context(with_contents(given)) if protocol.endswith("ssl") else None,
        _authenticator(given, timeout_s) if protocol.startswith("sasl") else None,
    )


class RenewedSecurity:
    """Rebuilds a client's `Security` when the files of its credentials change. It is
    thread-safe."""

    def __init__(self, given: Mapping[str, str], source: CredentialFiles, timeout_s: float) -> None:
        """Raises Invalid if one of the settings `given` is wrong."""
        self._given, self._source, self._timeout_s = given, source, timeout_s
        self._security = parse(given, timeout_s)
        self._seen = CurrentCredentials({}, 0)
        self._edits = 0
        self._lock = threading.Lock()

    def current(self) -> Security:
        """Return the newest TLS context and credentials that are usable."""
        with self._lock:
            found = self._source.current()
            if found is not self._seen:
                self._seen = found
                try:
                    self._take(found)
                except (Failed, files.InvalidFile) as error:
                    keep_previous(error)
            return self._security

    def _take(self, found: CurrentCredentials) -> None:
        new = parse({**self._given, **found.settings}, self._timeout_s)
        if found.edits == self._edits:
            # A new certificate is no reason to try a refused password again, or to drop a token.
            new = new._replace(authenticator=self._security.authenticator)
        self._security, self._edits = new, found.edits


def _wrong(name: str, reason: str) -> Failed:
    return Invalid(f"client setting {name}: {reason}")


def _one_of(given: Mapping[str, str], name: str, values: tuple[str, ...]) -> str:
    """Return a setting's value in lower case. It must be one of `values`, whose first is the
    default."""
    value = given.get(name, values[0]).lower()
    if value not in values:
        raise _wrong(name, f"{given[name]!r} is not one of {', '.join(values)}")
    return value


def _is_on(given: Mapping[str, str], name: str, *, default: bool) -> bool:
    return _one_of(given, name, YES + NO if default else NO + YES) in YES


def _needed(given: Mapping[str, str], name: str, by: str) -> str:
    """Return a setting's value, or raise Invalid if it is empty. `by` names what requires it."""
    if not given.get(name):
        raise _wrong(name, f"{by} needs it")
    return given[name]


def _authenticator(given: Mapping[str, str], timeout_s: float) -> Authenticator:
    mechanism = given.get("sasl.mechanism", given.get("sasl.mechanisms", "")).upper()
    if mechanism not in MECHANISMS:
        raise _wrong("sasl.mechanism", f"set it to one of {', '.join(MECHANISMS)}")
    if mechanism == "OAUTHBEARER":
        return _bearer(given, timeout_s)
    if mechanism == "GSSAPI":
        return _kerberos(given)
    user, password = (
        _needed(given, f"sasl.{each}", mechanism) for each in ("username", "password")
    )
    return Password(mechanism, user, password)


def _kerberos(given: Mapping[str, str]) -> Authenticator:
    try:
        from partitions.clients.kafka.security.kerberos import Kerberos
    except ModuleNotFoundError:
        cause = "GSSAPI needs the extra `kerberos` (docs/start/install.md)"
        raise _wrong("sasl.mechanism", cause) from None
    service, principal, keytab = (
        given.get(f"sasl.kerberos.{each}", "") for each in ("service.name", "principal", "keytab")
    )
    return Kerberos(service or "kafka", principal, keytab)


# --- TLS


def _context(given: Mapping[str, str]) -> ssl.SSLContext:
    providers = given.get("ssl.providers", "").replace(" ", "").split(",")
    if not PROVIDERS.issuperset(providers):
        for provider in filter(None, providers):
            _apply("ssl.providers", openssl.load_provider, provider)
    context = _trusting(given, "ssl.ca")
    verify = _is_on(given, "enable.ssl.certificate.verification", default=True)
    named = _one_of(given, "ssl.endpoint.identification.algorithm", ("https", "none")) == "https"
    context.check_hostname = verify and named
    context.verify_mode = ssl.CERT_REQUIRED if verify else ssl.CERT_NONE
    if own := given.get("ssl.certificate.pem"):
        # With a function, OpenSSL does not ask for the password on the terminal.
        load = partial(context.load_cert_chain, password=lambda: given.get("ssl.key.password", ""))
        both = given.get("ssl.key.pem", "") + own
        with secret_file(both.encode("ascii", "replace")) as key:  # Each may be read only once.
            _load("ssl.certificate.location", both, partial(load, keyfile=key))
    if location := given.get(name := "ssl.engine.location"):
        engine_id = given.get("ssl.engine.id", "dynamic")
        _apply(name, partial(openssl.use_engine, context, engine_id), location)
    if ciphers := given.get("ssl.cipher.suites"):
        _apply("ssl.cipher.suites", context.set_ciphers, ciphers)
    if curves := given.get(CURVES):
        _set_curve(context, curves)
    if algorithms := given.get(name := "ssl.sigalgs.list"):
        _apply(name, partial(openssl.set_signature_algorithms, context), algorithms)
    if revoked := given.get("ssl.crl.location"):
        _apply("ssl.crl.location", context.load_verify_locations, revoked)
        context.verify_flags |= ssl.VERIFY_CRL_CHECK_LEAF
    return context


def _set_curve(context: ssl.SSLContext, curves: str) -> None:
    """Set the first of `curves` that Python's `ssl` knows, since it accepts only a single curve."""
    for curve in map(str.strip, curves.split(":")):
        with suppress(ValueError, ssl.SSLError):
            context.set_ecdh_curve(CURVE_NAMES.get(curve.lower(), curve))
            return
    raise _wrong(CURVES, "this Python has none of these curves: add P-256, P-384 or P-521")


def _trusting(given: Mapping[str, str], prefix: str) -> ssl.SSLContext:
    """Create a TLS context that trusts the CAs in `prefix`.pem or `prefix`.location, or else the
    system's."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # An issuing CA needs no root beside it.
    name = f"{prefix}.location"
    if pem := given.get(f"{prefix}.pem"):
        _load(name, pem, context.load_verify_locations)
    elif given.get(name, "") in ("", "probe"):
        context.load_default_certs()
    elif os.path.isdir(given[name]):
        context.load_verify_locations(capath=given[name])
    else:
        _apply(name, context.load_verify_locations, given[name])
    return context


def _apply(name: str, use: Callable[[str], None], value: str) -> None:
    try:
        use(value)
    except (OSError, ValueError) as error:
        raise _wrong(name, f"{value!r} cannot be used: {error}") from error


def _load(name: str, pem: str, load: Callable[[str], None]) -> None:
    """Call `load` with a path from which only this user can read `pem`, the value of the TLS
    setting `name`. Raises Invalid if OpenSSL refuses it."""
    try:
        with secret_file(pem.encode("ascii", "replace")) as path:
            load(path)
    except ssl.SSLError as error:
        reason = (error.reason or "unreadable").replace("_", " ").lower()
        more = " with its key and ssl.key.password" if "certificate" in name else ""
        raise _wrong(name, f"the certificate{more} is not usable PEM: {reason}") from error


# --- OAUTHBEARER


def _bearer(given: Mapping[str, str], timeout_s: float) -> Authenticator:
    from partitions.clients.kafka.security.tokens import Provider

    if _one_of(given, f"{OAUTH}method", ("default", "oidc")) == "default":
        return _unsigned(given)
    tls, extensions = _trusting(given, "https.ca"), _pairs(given, f"{OAUTH}extensions", ",")
    if _one_of(given, f"{OAUTH}metadata.authentication.type", ("none", "azure_imds")) != "none":
        provider = Provider(_azure_url(given), None, None, tls, timeout_s)
        return Bearer(provider.token, extensions, provider.refused)
    url = _token_url(given)
    given = {name.replace(".client.credentials.", "."): value for name, value in given.items()}
    grant, secret = _one_of(given, f"{OAUTH}grant.type", GRANTS), None
    if grant == "client_credentials":
        secret = (
            _needed(given, f"{OAUTH}client.id", grant),
            _needed(given, f"{OAUTH}client.secret", grant),
        )

    def form() -> dict[str, str]:
        assertion = "" if secret else _assertion(given)
        fields = {"grant_type": grant, "assertion": assertion, "scope": given.get(f"{OAUTH}scope")}
        return {name: value for name, value in fields.items() if value}

    def later_form() -> dict[str, str]:
        try:
            return form()
        except Failed as error:  # the key's file has changed
            raise ValueError(error.message) from error

    form()  # for its errors
    provider = Provider(url, later_form, secret, tls, timeout_s)
    return Bearer(provider.token, extensions, provider.refused)


def _token_url(given: Mapping[str, str]) -> str:
    url = _needed(given, TOKEN_URL, "the method oidc")
    if not url.lower().startswith(("https://", "http://")):
        raise _wrong(TOKEN_URL, "it is not an HTTPS or HTTP URL")
    return url


def _azure_url(given: Mapping[str, str]) -> str:
    """Return the token URL of an Azure managed identity: the configured URL, or Azure's standard
    one, with the `query` from `sasl.oauthbearer.config` if that has one."""
    query = _pairs(given, f"{OAUTH}config", ",").get("query")
    if not query:
        return _token_url(given)
    url = _token_url({TOKEN_URL: AZURE_TOKEN_URL, **given})
    return f"{url.partition('?')[0]}?{query}"


def _pairs(given: Mapping[str, str], name: str, separator: str) -> dict[str, str]:
    pairs = [each.strip().partition("=") for each in given.get(name, "").split(separator) if each]
    if not all(key and equals for key, equals, _ in pairs):
        raise _wrong(name, f"it is not a list of name=value with {separator!r} between them")
    return {key: value for key, _, value in pairs}


def _seconds(given: Mapping[str, str], name: str, default: int) -> int:
    if not re.fullmatch("[0-9]{1,10}", text := given.get(name, str(default))):
        raise _wrong(name, f"{text!r} is not a number of seconds")
    return int(text)


def _unsigned(given: Mapping[str, str]) -> Authenticator:
    from partitions.clients.kafka.security.tokens import unsigned

    if not _is_on(given, "enable.sasl.oauthbearer.unsecure.jwt", default=False):
        raise _wrong(f"{OAUTH}method", f"set it to oidc, and give {OAUTH}token.endpoint.url")
    config = _pairs(given, f"{OAUTH}config", " ")
    claims: dict[str, object] = {
        config.get("principalClaimName", "sub"): _needed(config, "principal", f"{OAUTH}config")
    }
    if config.get("scope"):
        claims[config.get("scopeClaimName", "scope")] = config["scope"].split(",")
    life_s = _seconds(config, "lifeSeconds", 3600)
    extensions = {name[10:]: text for name, text in config.items() if name[:10] == "extension_"}
    return Bearer(
        lambda: unsigned({**claims, "iat": time.time(), "exp": time.time() + life_s}), extensions
    )


def _assertion(given: Mapping[str, str]) -> str:
    """Return the JWT assertion that authenticates the client: from a file, or newly signed."""
    own = {name.removeprefix(ASSERTION): value for name, value in given.items()}
    if own.get("file"):
        return files.read_text(own["file"], files.CLIENT_SETTINGS).strip()
    try:
        from joserfc import errors, jwk, jwt
    except ModuleNotFoundError:
        cause = "signing needs the extra `oauth` (docs/start/install.md)"
        raise _wrong(f"{ASSERTION}*", cause) from None
    name = f"{ASSERTION}private.key.file"
    pem = own.get("private.key.pem") or files.read_text(
        _needed(given, name, "an assertion"), files.CLIENT_SETTINGS
    )
    path, now = own.get("jwt.template.file"), int(time.time())
    template = files.read_json(path, files.CLIENT_SETTINGS) if path else {}
    has_id = _is_on(given, f"{ASSERTION}claim.jti.include", default=False)
    claims: dict[str, object] = {
        **{each: own[f"claim.{each}"] for each in ("aud", "iss", "sub") if f"claim.{each}" in own},
        **({"jti": str(uuid4())} if has_id else {}),
        "iat": now,
        "nbf": now - _seconds(given, f"{ASSERTION}claim.nbf.seconds", 60),
        "exp": now + _seconds(given, f"{ASSERTION}claim.exp.seconds", 300),
    }
    try:
        header = {"alg": "RS256", **template.get("header", {})}
        header["alg"] = own.get("algorithm", header["alg"])
        kind = jwk.ECKey if header["alg"] == "ES256" else jwk.RSAKey
        key = kind.import_key(pem, password=own.get("private.key.passphrase"))
        return jwt.encode(header, {**template.get("payload", {}), **claims}, key)
    except (errors.JoseError, ValueError, TypeError, AttributeError) as error:
        raise _wrong(
            name,
            "no assertion can be signed for OAuth with this private key and the assertion "
            f"template: {error}",
        ) from error
