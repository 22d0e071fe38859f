"""Reads a client's settings from a Java or librdkafka properties file, or from `-X`.

A misspelt name must not turn TLS off, or send a command to the default address. So an unknown name
is refused if it resembles one of `GUARDED`, and is otherwise named in a warning.
"""

import os
import re
from collections.abc import Callable, Sequence
from difflib import get_close_matches
from functools import cache, partial
from pathlib import Path
from typing import Final, NamedTuple

from metadata.input import files
from metadata.input.files import InvalidFile
from metadata.input.properties import PROPERTIES_MAX, Property, parse_properties, read_properties
from partitions.clients.tools.client_settings import java_clients, registries
from partitions.clients.tools.client_settings.providers import files_of, resolved, uses_environment

ADDRESSES: Final = "bootstrap.servers"
_OF_JAVA: Final = (
    *(java_clients.JAAS, *java_clients.NEEDLESS, "ssl.truststore.password"),
    *(name for name in java_clients.RENAMED if name.startswith("ssl.")),
)
_OF_LIBRDKAFKA: Final = (
    *("sasl.username", "sasl.password", "sasl.mechanisms", "enable.ssl.certificate.verification"),
    *("ssl.ca.location", "ssl.certificate.location", "ssl.key.location"),
    *("ssl.ca.pem", "ssl.certificate.pem", "ssl.key.pem"),
    *("sasl.oauthbearer.client.secret", "sasl.kerberos.keytab"),
)
GUARDED: Final = (
    *(ADDRESSES, "metadata.broker.list", "security.protocol", "sasl.mechanism"),
    *("ssl.keystore.location", "ssl.keystore.password", "ssl.key.password"),
    *("ssl.endpoint.identification.algorithm", *_OF_JAVA, *_OF_LIBRDKAFKA),
)
_GUARDED_BEGINNINGS: Final = ("ssl", "tls", "sasl", "security", "enablessl", "bootstrap")
_OF_RPK: Final = {
    "brokers": ADDRESSES,
    "user": "sasl.username",
    "pass": "sasl.password",
    "tls.enabled": "security.protocol",
    "tls.ca": "ssl.ca.location",
}
"""quorate's equivalents of the names that Redpanda's rpk accepts after `-X`. They are refused with
a hint, rather than ignored: if `brokers` were ignored, a command would go to another cluster."""
_OF_COMMANDS: Final = ("enable.auto.commit", "transactional.id", "enable.partition.eof")
"""Commands ignore these settings in a client's properties file, which may be shared with an
application.

With the application's values, a command would commit the application's offsets, fence its
transactional producer, or never see the end of a partition.
"""
_PASSWORDS: Final = (
    "sasl.password",
    "sasl.oauthbearer.client.secret",
    "sasl.oauthbearer.client.credentials.client.secret",
)
_IN_JAAS: Final = re.compile(r"""\b(?:password|clientSecret)\s*=\s*("[^"]*"|'[^']*'|\S+)""")
_NAMES_SHOWN: Final = 20
_NAME_CHARACTERS_MAX: Final = 80


class ClientSettings(NamedTuple):
    """The Kafka client settings from one source: a saved profile, a properties file, or the
    command-line option `-X`."""

    origin: str
    """Where the settings come from, such as a file or a profile; for messages."""
    settings: dict[str, str]
    """Under librdkafka's names, except for Java's `ssl.truststore.password`."""
    ignored: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    """The paths of the files that were read for the settings."""
    read_again: Callable[[], ClientSettings] | None = None
    is_password_from_environment: bool = False

    @property
    def has_password(self) -> bool:
        """Return whether there is a password, or a client secret of OAuth."""
        return not self.settings.keys().isdisjoint(_PASSWORDS)

    def warnings(self) -> list[str]:
        """Return a warning that names the ignored settings, or nothing if there are none."""
        names = [name[:_NAME_CHARACTERS_MAX] for name in self.ignored[:_NAMES_SHOWN]]
        more = ", ..." if len(self.ignored) > _NAMES_SHOWN else ""
        return [f"{self.origin}: ignored: {', '.join(names)}{more}"] if names else []


def read_client_file(path: Path) -> ClientSettings:
    """Read a Java or librdkafka client file. Raises InvalidFile.

    A relative path in the file is tried in the working directory, and then beside the file.
    """
    text = read_properties(path, files.CLIENT_SETTINGS)
    given = _of_librdkafka(text) or parse_properties(text, path)
    found = translated(resolved(given, path), str(path))
    for name, value in found.settings.items():
        if is_path(name) and value and not os.path.exists(value):
            beside = path.parent / value
            found.settings[name] = str(beside) if os.path.exists(beside) else value
    paths = (str(path), *files_of(given))
    return found._replace(
        files=paths,
        read_again=partial(read_client_file, path),
        is_password_from_environment=uses_environment(given, _password_as_written(given)),
    )


def _password_as_written(given: Sequence[Property]) -> str:
    """Return the password or the client secret, with its variables unresolved."""
    text = ""
    for name, value, _ in given:
        if name in _PASSWORDS:
            text = value
        elif name == java_clients.JAAS:
            option = _IN_JAAS.search(value)
            text = option[1] if option else value
    return text


def is_path(name: str) -> bool:
    """Return whether the setting `name` has a file's path as its value."""
    return name.endswith((".location", ".keytab"))


def _of_librdkafka(text: str) -> list[Property]:
    """Parse a librdkafka client file, in which a backslash is not an escape. Return nothing if the
    text looks like a Java properties file instead."""
    found = []
    for number, line in enumerate(text.split("\n"), 1):
        name, equals, value = (part.strip() for part in line.partition("="))
        if not line.strip() or name.startswith(("#", "!")):
            continue
        if not equals or name in _OF_JAVA or not re.fullmatch(r"[\w.-]+", name):
            return []
        found.append(Property(name, value, number))
    is_its = len(found) <= PROPERTIES_MAX and any(each.name in _OF_LIBRDKAFKA for each in found)
    return found if is_its else []


def translated(given: Sequence[Property], origin: str, *, typed: bool = False) -> ClientSettings:
    """Validate the names of client settings, and translate those of Java's clients to librdkafka's.
    Raises InvalidFile.

    `typed` means that the settings were given with `-X`, and not in a file. Unknown names are then
    passed on for the client to refuse, instead of being ignored, and so are numbers beyond its
    ranges. A setting that is not from a file has the line number 0.
    """
    found: dict[str, str] = {}
    ignored = []
    names = {each.name for each in given}
    for written, value, line in given:
        name = java_clients.RENAMED.get(written, written)
        is_needless = name.removeprefix(registries.PREFIX) in java_clients.NEEDLESS
        if is_needless or (name == java_clients.JAAS and not value):
            continue
        if own := registries.name_of(name, java_clients.RENAMED):
            found[own] = java_clients.value_of(own.removeprefix(registries.PREFIX), value)
        elif name == java_clients.JAAS:
            found = _with_login(found, value, origin, line)
        elif java_clients.is_without_effect(name, value) or (name in _OF_COMMANDS and not typed):
            ignored.append(name)
        elif name == java_clients.REQUEST_BYTES and value.strip().isdigit():
            found[name] = java_clients.nearest_value(name, value)
        elif name in GUARDED or is_known(name):
            accepted = value if typed else java_clients.nearest_value(name, value)
            found[name] = java_clients.value_of(name, accepted)
        elif near := (typed and _OF_RPK.get(name)) or _near(
            name[:_NAME_CHARACTERS_MAX], value, names
        ):
            cause = f"{name[:_NAME_CHARACTERS_MAX]!a} is not a setting. Did you mean {near}?"
            raise InvalidFile(origin, cause, line or None)
        elif typed:
            found[name] = value
        else:
            ignored.append(name)
    if "sasl.oauthbearer.client.credentials.client.id" in found:
        found.setdefault("sasl.oauthbearer.method", "oidc")
    return ClientSettings(origin, found, tuple(dict.fromkeys(ignored)))


def _with_login(found: dict[str, str], jaas: str, origin: str, line: int) -> dict[str, str]:
    try:
        login = java_clients.login(jaas)
    except ValueError as error:
        raise InvalidFile(origin, f"{java_clients.JAAS}: {error}", line or None) from None
    if "sasl.mechanism" in found:
        login.pop("sasl.mechanism", None)
    return found | login


def is_known(name: str) -> bool:
    """Return whether librdkafka has this setting. Topic settings may have the prefix `topic.`."""
    return not _known().isdisjoint((name, name.removeprefix("topic.")))


@cache
def _known() -> frozenset[str]:
    return frozenset(Path(__file__).with_name("librdkafka_settings.txt").read_text("ascii").split())


def _near(name: str, value: str, beside: set[str]) -> str | None:
    """If the unknown setting `name` looks like a misspelling of an address or security setting
    (`GUARDED`), return that setting's name, and otherwise None. `beside` has all names from the
    same file or command line."""
    if name.startswith(registries.PREFIX):
        return None
    guarded = {_letters(each): each for each in GUARDED}
    letters = _letters(name)
    for ending, each in guarded.items():
        # as in KAFKA_SECURITY_PROTOCOL, and in `export security.protocol=SSL`
        if letters.endswith(ending) or _letters(value[:_NAME_CHARACTERS_MAX]).startswith(ending):
            return each if letters == ending or each not in beside else None
    cutoff = 0.0 if letters.startswith(_GUARDED_BEGINNINGS) else 0.8
    near = get_close_matches(letters, guarded, n=1, cutoff=cutoff)
    if near:
        return guarded[near[0]]
    is_protocol = value.upper() in ("SSL", "SASL_SSL") and "security.protocol" not in beside
    return "security.protocol" if is_protocol else None


def _letters(name: str) -> str:
    return re.sub("[^a-z]", "", name.lower())
