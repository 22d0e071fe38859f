"""Separates the settings of a schema registry's client from those of a Kafka client."""

from collections.abc import Mapping
from typing import Final, NamedTuple

VARIABLE: Final = "QUORATE_SCHEMA_REGISTRY"
DEFAULT_URL: Final = "http://127.0.0.1:8081"
DEFAULT_ORIGIN: Final = "the default"
"""Messages say where a schema registry's URL was configured, such as in an option or a file. They
use these words if it was not configured, and `DEFAULT_URL` is used."""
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
    """The schema registry's URLs and settings, from the command line, the environment, the client
    file and the profile."""

    named: tuple[tuple[str, str], ...] = ()
    """Each pair has a place that configures the schema registry, such as a file or an environment
    variable, and the URLs given there. They are validated only if the command needs a registry."""
    settings: tuple[tuple[str, str], ...] = ()
    is_default: bool = False
    """Whether the default URL applies: none is configured anywhere, and the cluster is at the local
    address of `quorate dev`."""


def name_of(written: str, renamed: Mapping[str, str]) -> str | None:
    """Return the canonical name of a schema registry setting, or None if `written` is not one."""
    name = written.removeprefix(PREFIX)
    if name in _OF_CREDENTIALS:
        return name
    if written.startswith(PREFIX) and renamed.get(name, name) in ("url", *_OF_TLS):
        return PREFIX + renamed.get(name, name)
    return None


def taken_from(settings: dict[str, str]) -> dict[str, str]:
    """Remove the schema registry's settings from `settings`, and return them."""
    return {name: settings.pop(name) for name in list(settings) if name_of(name, {})}
