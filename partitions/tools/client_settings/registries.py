"""The settings of a schema registry's client, which Kafka's clients keep among their own."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

VARIABLE: Final = "QUORATE_SCHEMA_REGISTRY"
DEFAULT_URL: Final = "http://127.0.0.1:8081"
DEFAULT_ORIGIN: Final = "the default"
"""This is the origin of `DEFAULT_URL`, where other URLs have the option or file that named them."""
PREFIX: Final = "schema.registry."
URL: Final = f"{PREFIX}url"
USER_INFO: Final = "basic.auth.user.info"
SOURCE: Final = "basic.auth.credentials.source"
TOKEN: Final = "bearer.auth.token"
_OF_CREDENTIALS: Final = (USER_INFO, SOURCE, TOKEN, "bearer.auth.credentials.source")
_OF_TLS: Final = (
    *("ssl.ca.location", "ssl.ca.pem", "ssl.truststore.password"),
    *("ssl.certificate.location", "ssl.certificate.pem", "ssl.key.location", "ssl.key.pem"),
    *("ssl.keystore.location", "ssl.keystore.password", "ssl.key.password"),
    "ssl.endpoint.identification.algorithm",
)


class RegistrySettings(NamedTuple):
    """What the command line, the environment, the client file and the profile say."""

    named: tuple[tuple[str, str], ...] = ()
    """Each place that names URLs, with these. They are only checked if a registry is needed."""
    settings: tuple[tuple[str, str], ...] = ()
    is_default: bool = False
    """Nothing names one, and the cluster is at the address of `quorate dev`."""


def name_of(written: str, renamed: Mapping[str, str]) -> str | None:
    """The one spelling of a registry's setting, or None for another one."""
    name = written.removeprefix(PREFIX)
    if name in _OF_CREDENTIALS:
        return name
    if written.startswith(PREFIX) and renamed.get(name, name) in ("url", *_OF_TLS):
        return PREFIX + renamed.get(name, name)
    return None


def taken_from(settings: dict[str, str]) -> dict[str, str]:
    """Remove those of the registry, and return them."""
    return {name: settings.pop(name) for name in list(settings) if name_of(name, {})}
