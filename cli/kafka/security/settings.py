"""Reads librdkafka's settings of TLS and logins."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Final, NamedTuple

from cli.exits import CommandFailed, ExitCode
from cli.input.stores import with_contents
from cli.kafka.security import ClientSettings, in_use
from raftlog.system import secret_file

PROTOCOLS: Final = ("plaintext", "ssl", "sasl_plaintext", "sasl_ssl")
MECHANISMS: Final = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
DEFAULTS: Final = {
    "security.protocol": "plaintext",
    "ssl.ca.location": "",
    "ssl.ca.pem": "",
    "ssl.certificate.pem": "",
    "ssl.key.pem": "",
    "ssl.key.password": "",
    "ssl.endpoint.identification.algorithm": "https",
    "enable.ssl.certificate.verification": "true",
    "sasl.mechanism": "",
    "sasl.username": "",
    "sasl.password": "",
}
PREFIXES: Final = ("ssl.", "sasl.", "security.", "enable.ssl.")
"""Other settings, such as those of producers, mean nothing to these connections."""
OF_OTHER_MECHANISMS: Final = ("sasl.kerberos.", "sasl.oauthbearer.")
FILES: Final = (
    *("ssl.certificate.location", "ssl.key.location"),
    *("ssl.keystore.location", "ssl.keystore.password", "ssl.truststore.password"),
)
"""`stores` reads them."""


class Login(NamedTuple):
    """How to log in."""

    mechanism: str
    user: str
    password: str


class Security(NamedTuple):
    """What the settings ask of connections."""

    tls: ssl.SSLContext | None
    login: Login | None


def current() -> Security:
    """What the running command's settings ask for. CommandFailed (USAGE) if one is wrong."""
    return parse(in_use())


@lru_cache(maxsize=1)
def parse(settings: ClientSettings) -> Security:
    """Read the settings. CommandFailed (USAGE) if one is wrong, or not supported here: without it,
    connections could be less secure than the user wants."""
    given = DEFAULTS | dict.fromkeys(FILES, "")
    for key, value in settings:
        name = "sasl.mechanism" if key == "sasl.mechanisms" else key
        if name in given:
            given[name] = value
        elif name.startswith(PREFIXES) and not name.startswith(OF_OTHER_MECHANISMS):
            raise _wrong(name, "this command does not use librdkafka, and does not support it")
    protocol = _one_of(given, "security.protocol", PROTOCOLS)
    return Security(
        _context(DEFAULTS | with_contents(given)) if protocol.endswith("ssl") else None,
        _login(given) if protocol.startswith("sasl") else None,
    )


def _wrong(name: str, reason: str) -> CommandFailed:
    return CommandFailed(f"client setting {name}: {reason}", ExitCode.USAGE)


def _one_of(given: dict[str, str], name: str, values: tuple[str, ...]) -> str:
    value = given[name].lower()
    if value not in values:
        raise _wrong(name, f"{given[name]!r} is none of {', '.join(values)}")
    return value


def _login(given: dict[str, str]) -> Login:
    mechanism = given["sasl.mechanism"].upper()
    if mechanism not in MECHANISMS:
        raise _wrong("sasl.mechanism", f"set it to one of {', '.join(MECHANISMS)}")
    for name in ("sasl.username", "sasl.password"):
        if not given[name]:
            raise _wrong(name, f"{mechanism} needs it")
    return Login(mechanism, given["sasl.username"], given["sasl.password"])


def _context(given: dict[str, str]) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    verify = _one_of(given, "enable.ssl.certificate.verification", ("true", "false")) == "true"
    named = _one_of(given, "ssl.endpoint.identification.algorithm", ("https", "none")) == "https"
    context.check_hostname = verify and named
    context.verify_mode = ssl.CERT_REQUIRED if verify else ssl.CERT_NONE
    if given.get("ssl.keystore.location"):
        cause = "this command reads PKCS12 only with the extra `secure` (docs/start/install.md)"
        raise _wrong("ssl.keystore.location", cause)
    if given["ssl.ca.pem"]:
        _load("ssl.ca.location", given["ssl.ca.pem"], context.load_verify_locations)
    elif given["ssl.ca.location"] in ("", "probe"):
        context.load_default_certs()
    else:
        context.load_verify_locations(capath=given["ssl.ca.location"])
    if given["ssl.certificate.pem"]:
        # With a function, OpenSSL does not ask for the password on the terminal.
        load = partial(context.load_cert_chain, password=lambda: given["ssl.key.password"])
        own = given["ssl.key.pem"] + given["ssl.certificate.pem"]
        _load("ssl.certificate.location", own, load)
    return context


def _load(name: str, pem: str, load: Callable[[str], None]) -> None:
    """CommandFailed (USAGE) if OpenSSL refuses it."""
    try:
        with secret_file(pem.encode("ascii", "replace")) as path:
            load(path)
    except ssl.SSLError as error:
        reason = (error.reason or "unreadable").replace("_", " ").lower()
        more = " with its key and ssl.key.password" if "certificate" in name else ""
        raise _wrong(name, f"the certificate{more} is not usable PEM: {reason}") from error
