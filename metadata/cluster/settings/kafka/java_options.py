"""Translates KAFKA_OPTS, of which only the JAAS file has a meaning without Java.

As in Kafka, a listener takes the section `LISTENER.KafkaServer`, or else `KafkaServer`, and a user
has the password of the section's first PlainLoginModule that names it.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple
from urllib.parse import unquote, urlsplit

from metadata.cluster.settings.authentication.jaas import (
    KERBEROS_MODULE,
    PLAIN_MODULE,
    USER_PREFIX,
    module_text,
)
from metadata.cluster.settings.kafka.jaas_file import (
    LoginModule,
    UnknownProperty,
    expanded,
    read_sections,
)

_FILE: Final = "java.security.auth.login.config"
_SECURITY: Final = re.compile(
    r"-D(java\.security(?!\.egd=|\.debug=)|javax\.net\.ssl|jdk\.tls|jdk\.certpath)"
)
_OF_THE_JVM: Final = ("java.", "user.", "os.", "file.", "path.", "line.")
"""Java sets such properties by itself. In a section that brokers do not use, they do no harm."""
_SECTION: Final = "KafkaServer"
_WITHOUT_USERS: Final = (
    "org.apache.kafka.common.security.scram.ScramLoginModule",
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
)


class ServerSection(NamedTuple):
    """What a section of a JAAS file gives to brokers, as values of `sasl.jaas.config`."""

    plain: str
    """Empty if the section has no PlainLoginModule."""
    kerberos: str


class JavaOptions(NamedTuple):
    """What KAFKA_OPTS means here."""

    sections: dict[str, ServerSection] | None
    """By the listener's name in lower case, or "" for all others. None without a JAAS file."""
    unused: list[str]
    """The names of the options that have no effect."""


def read_java_options(text: str, read: Callable[[str], str]) -> JavaOptions:
    """Read the JAAS file that the options name. Raise ValueError for a file that cannot be
    followed, and for Java's other options about security."""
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
        sections = _server_sections(read_sections(content), properties)
    except ValueError as error:
        raise ValueError(f"the JAAS file {path}: {error}") from error
    used = {f"-D{name}" for name in properties if f"${{{name}}}" in content} | {f"-D{_FILE}"}
    names = [each.partition("=")[0] for each in options if each.startswith("-")]
    return JavaOptions(sections, [name for name in names if name not in used])


def _server_sections(
    sections: Mapping[str, Sequence[LoginModule]], properties: Mapping[str, str]
) -> dict[str, ServerSection]:
    found = {}
    for name, written in sections.items():
        listener, _, kind = name.rpartition(".")
        try:
            modules = [_expanded(each, properties, is_used=kind == _SECTION) for each in written]
            if kind != _SECTION or not modules:  # To Java, an empty section does not exist.
                continue
            if listener != listener.lower() or name.startswith("."):
                raise ValueError(
                    "Kafka ignores it. Remove it, or begin with a listener's name in lower case"
                )
            found[listener] = _server_section(modules)
        except ValueError as error:
            raise ValueError(f"section {name[:80]!r}: {error}") from error
    return found


def _expanded(module: LoginModule, properties: Mapping[str, str], is_used: bool) -> LoginModule:
    options = {}
    for name, value in module.options.items():
        try:
            options[name] = expanded(value, properties)
        except UnknownProperty as error:
            if is_used or not error.name.startswith(_OF_THE_JVM):
                raise ValueError(
                    f"option {name[:80]!r}: {error}. Write the value itself, or add -DNAME=VALUE, "
                    "without quotes, to KAFKA_OPTS"
                ) from error
    return LoginModule(module.name, options)


def _server_section(modules: Sequence[LoginModule]) -> ServerSection:
    for module in modules:
        if module.name not in (PLAIN_MODULE, KERBEROS_MODULE, *_WITHOUT_USERS):
            raise ValueError(
                f"only Java can run the login module {module.name[:120]!r}. Remove it, and see "
                "docs/operate/authentication.md for the mechanisms"
            )
    plain = [each.options for each in modules if each.name == PLAIN_MODULE]
    kerberos = [each.options for each in modules if each.name == KERBEROS_MODULE]
    if len(kerberos) > 1:
        raise ValueError("a listener has only one Kerberos principal: keep one Krb5LoginModule")
    users = {
        name: value
        for options in reversed(plain)
        for name, value in options.items()
        if name.startswith(USER_PREFIX)
    }
    return ServerSection(
        module_text(PLAIN_MODULE, users) if plain else "",
        module_text(KERBEROS_MODULE, kerberos[0]) if kerberos else "",
    )
