"""Translates KAFKA_OPTS, of which only the JAAS file has a meaning without Java.

As in Kafka, a listener takes the section `LISTENER.KafkaServer`, or else `KafkaServer`, and a user
has the password of the section's first PlainLoginModule that names it.
"""

import re
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple
from urllib.parse import unquote, urlsplit

from metadata.cluster.settings.authentication.jaas import (
    KERBEROS_MODULE,
    PLAIN_MODULE,
    USER_PREFIX,
    module_text,
)
from metadata.cluster.settings.kafka.jaas_file import JaasSection, expanded, server_sections

_FILE: Final = "java.security.auth.login.config"
_SECURITY: Final = re.compile(
    r"-D(java\.security(?!\.egd=|\.debug=)|javax\.net\.ssl|jdk\.tls|jdk\.certpath)"
)
_WITHOUT_USERS: Final = (".ScramLoginModule", ".OAuthBearerLoginModule")


class ServerSection(NamedTuple):
    """What a section of a JAAS file gives to brokers, as values of `sasl.jaas.config`."""

    plain: str
    """Empty if the section has no PlainLoginModule. A module that only Java can run takes its
    place, so that a listener which needs it is refused."""
    kerberos: str
    problem: str = ""
    """Why the section cannot be followed. Then it gives nothing."""


class JavaOptions(NamedTuple):
    """What KAFKA_OPTS means here."""

    sections: dict[str, ServerSection] | None
    """By the listener's name in lower case, or "" for all others. None without a JAAS file."""
    unused: list[str]
    """The names of the options that have no effect."""


def read_java_options(text: str, read: Callable[[str], str]) -> JavaOptions:
    """Read the JAAS file that the options name. Raise ValueError if its path is invalid, and
    for Java's other options about security."""
    options = text.replace('"', " ").split()
    path = None
    for option in options:
        if option.startswith(f"-D{_FILE}="):
            path = option.removeprefix(f"-D{_FILE}=").removeprefix("=")
        elif _SECURITY.match(option):
            raise ValueError(f"{option.partition('=')[0]} is about security, and only Java has it")
    if path is None:
        return JavaOptions(None, [])
    # Whether a quote would have reached Java depends on the image's scripts.
    pairs = [each[2:].partition("=") for each in text.split() if each.startswith("-D")]
    properties = {name: value for name, _, value in pairs if '"' not in value}
    try:
        path = expanded(path, properties)
        content = read(unquote(urlsplit(path).path) if path.startswith("file:") else path)
    except ValueError as error:
        raise ValueError(f"the JAAS file {path}: {error}") from error
    sections: dict[str, ServerSection] = {}
    for section in server_sections(content):
        try:
            found = _server_section(section, properties)
        except ValueError as error:
            found = ServerSection("", "", f"the JAAS file {path}: {section.place}: {error}")
        sections.setdefault(section.listener, found)
    used = {f"-D{name}" for name in properties if f"${{{name}}}" in content} | {f"-D{_FILE}"}
    names = [each.partition("=")[0] for each in options if each.startswith("-")]
    return JavaOptions(sections, [name for name in names if name not in used])


def _server_section(section: JaasSection, properties: Mapping[str, str]) -> ServerSection:
    if section.problem:
        raise ValueError(section.problem)
    for name, _ in section.modules:
        if name not in (PLAIN_MODULE, KERBEROS_MODULE) and not name.endswith(_WITHOUT_USERS):
            return ServerSection(module_text(name, {}), "")
    plain = [each.options for each in section.modules if each.name == PLAIN_MODULE]
    kerberos = [each.options for each in section.modules if each.name == KERBEROS_MODULE]
    if len(kerberos) > 1:
        raise ValueError("a listener has only one Kerberos principal: keep one Krb5LoginModule")
    users = {
        name: value
        for options in reversed(plain)
        for name, value in options.items()
        if name.startswith(USER_PREFIX)
    }
    return ServerSection(
        module_text(PLAIN_MODULE, _expanded(users, properties)) if plain else "",
        module_text(KERBEROS_MODULE, _expanded(kerberos[0], properties)) if kerberos else "",
    )


def _expanded(options: Mapping[str, str], properties: Mapping[str, str]) -> dict[str, str]:
    found = {}
    for name, value in options.items():
        try:
            found[name] = expanded(value, properties)
        except ValueError as error:
            raise ValueError(
                f"option {name[:80]!r}: {error}. Write the value itself, or add -DNAME=VALUE, "
                "without quotes, to KAFKA_OPTS"
            ) from error
    return found
