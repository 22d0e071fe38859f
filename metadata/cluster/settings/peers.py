"""The rules for the protection of a broker's peer port."""

from collections.abc import Mapping
from typing import Any, Final

from metadata.cluster.settings.authentication import SASL_PROTOCOLS
from metadata.cluster.settings.errors import InvalidConfig
from metadata.cluster.settings.security import client_auth, protocols_of
from metadata.cluster.settings.table import broker_definition

SECRET_LENGTH_MIN: Final = 16
GENERATE_SECRET: Final = "`quorate storage random-id` generates one"
_PUBLISHED_SECRET: Final = "5d0f1c6a7be2489e93a4d1c07f6e2b58"
"""The example in the manuals up to 0.12.0."""
_OF_LOGINS: Final = ("listeners", "listener.security.protocol.map", "ssl.client.auth")


def demands_login(values: Mapping[str, Any]) -> bool:
    """Return whether one of the listeners for clients requires SASL or a certificate."""
    protocols = protocols_of(values)
    return any(
        protocols.get(each.name) in SASL_PROTOCOLS
        or (protocols.get(each.name) == "SSL" and client_auth(values, each.name) == "required")
        for each in values["listeners"]
    )


def would_demand_login(texts: Mapping[str, str]) -> bool:
    """Return `demands_login` for settings that are not parsed yet, or False if they are invalid."""
    values = {name: broker_definition(name).default_value() for name in _OF_LOGINS}
    try:
        for name, text in texts.items():
            if name in _OF_LOGINS or name.endswith(".ssl.client.auth"):
                values[name] = broker_definition(name).parse(text, name)
    except InvalidConfig:
        return False
    return demands_login(values)


def weak_secret(values: Mapping[str, Any]) -> str:
    """Return a message if anybody could guess `peer.secret`, or else an empty string."""
    secret = values["peer.secret"]
    if secret == _PUBLISHED_SECRET:
        return "peer.secret is the manual's example, which everybody knows"
    if secret and len(secret) < SECRET_LENGTH_MIN:
        return f"peer.secret has fewer than {SECRET_LENGTH_MIN} characters, so it can be guessed"
    return ""
