"""The table of all settings, its indices, and errors with suggestions for unknown names.

`CONFIGS` and its indices hold the settings that the broker reads. The rest of Kafka's settings are
loaded on first use: a broker starts without them.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from difflib import get_close_matches
from functools import cache
from types import MappingProxyType

from metadata.cluster.settings.brokers import BROKERS
from metadata.cluster.settings.consensus import CONSENSUS
from metadata.cluster.settings.definition import Alias, ConfigDef, Scope
from metadata.cluster.settings.delays import DELAYS
from metadata.cluster.settings.errors import InvalidConfig
from metadata.cluster.settings.groups import OF_ONE_GROUP
from metadata.cluster.settings.replication import REPLICATION
from metadata.cluster.settings.schemas import SCHEMAS
from metadata.cluster.settings.security import LISTENER_PREFIX, SECURITY, listener_config
from metadata.cluster.settings.tiering import TIERING
from metadata.cluster.settings.topics import TOPICS

CONFIGS: tuple[ConfigDef, ...] = tuple(
    sorted(
        TOPICS + BROKERS + REPLICATION + CONSENSUS + SECURITY + SCHEMAS + TIERING + DELAYS,
        key=lambda definition: definition.name,
    )
)
"""All settings that have an effect in quorate, sorted by name."""

TOPIC_CONFIGS: Mapping[str, ConfigDef] = MappingProxyType(
    {d.name: d for d in CONFIGS if d.scope is not Scope.BROKER}
)
"""Settings that a topic can have, by the topic's name for them."""

BROKER_CONFIGS: Mapping[str, ConfigDef] = MappingProxyType(
    {d.broker_name: d for d in CONFIGS if d.scope is not Scope.TOPIC}
)
"""Settings that a broker can have, by the broker's name for them."""

ALIASES: Mapping[str, tuple[ConfigDef, Alias]] = MappingProxyType(
    {alias.name: (d, alias) for d in CONFIGS for alias in d.aliases}
)
"""Other accepted names of brokers' settings."""

_NAME_CHARACTERS_MAX = 128


@cache
def inert_configs() -> tuple[ConfigDef, ...]:
    """Return Kafka's settings that have no effect or are not available here, sorted by name."""
    from metadata.cluster.settings.ignored import NO_EFFECT
    from metadata.cluster.settings.rows import harmless, unavailable, without_effect
    from metadata.cluster.settings.unsupported import HARMLESS, UNAVAILABLE

    found = [without_effect(row, why) for why, rows in NO_EFFECT.items() for row in rows]
    found += [unavailable(row, missing) for missing, rows in UNAVAILABLE.items() for row in rows]
    found += [harmless(row, missing) for missing, rows in HARMLESS.items() for row in rows]
    return tuple(sorted(found, key=lambda definition: definition.name))


@cache
def every_topic_config() -> Mapping[str, ConfigDef]:
    """Return all settings of topics by name, including those without effect."""
    inert = {d.name: d for d in inert_configs() if d.scope is not Scope.BROKER}
    return MappingProxyType(dict(sorted({**inert, **TOPIC_CONFIGS}.items())))


@cache
def every_broker_config() -> Mapping[str, ConfigDef]:
    """Return all settings of brokers by name, including those without effect."""
    inert = {d.broker_name: d for d in inert_configs() if d.scope is not Scope.TOPIC}
    return MappingProxyType(dict(sorted({**inert, **BROKER_CONFIGS}.items())))


@cache
def every_group_config() -> Mapping[str, ConfigDef]:
    """Return the definitions, by name, of all settings that can be set for an individual consumer,
    share or streams group, including those that have no effect here."""
    from metadata.cluster.settings.ignored import GROUPS
    from metadata.cluster.settings.rows import without_effect

    why = "Groups work without this setting."
    found = [*OF_ONE_GROUP, *[without_effect(row, why) for row in GROUPS]]
    return MappingProxyType({d.name: d for d in sorted(found, key=lambda d: d.name)})


def group_definition(name: str) -> ConfigDef:
    """Return the definition of a group's setting. Raises InvalidConfig if the name is unknown."""
    definition = every_group_config().get(name)
    if definition is None:
        raise _stranger(name, "a group", every_group_config())
    return definition


def topic_definition(name: str) -> ConfigDef:
    """Return the definition of a topic's setting. Raises InvalidConfig, with a suggestion, if the
    name is unknown."""
    definition = TOPIC_CONFIGS.get(name) or every_topic_config().get(name)
    if definition is not None:
        return definition
    for other in every_topic_config().values():
        if name == other.broker_name:
            raise InvalidConfig(
                name, f"{name} is a setting of brokers; a topic's is called {other.name}"
            )
    raise _stranger(name, "a topic", every_topic_config())


def broker_definition(name: str) -> ConfigDef:
    """Return the definition of a broker's setting. Raises InvalidConfig, with a suggestion, if the
    name is unknown."""
    definition = BROKER_CONFIGS.get(name)
    if definition is not None:
        return definition
    if name in ALIASES:
        raise InvalidConfig(
            name, f"{name} is for a broker's file only; set {ALIASES[name][0].broker_name}"
        )
    if name.startswith(LISTENER_PREFIX):
        definition = listener_config(name)
        if definition is not None:
            return replace(definition, name=name)
    definition = every_broker_config().get(name)
    if definition is not None:
        return definition
    topics = every_topic_config().get(name)
    if topics is not None and topics.scope is Scope.BOTH:
        raise InvalidConfig(
            name, f"{name} is a setting of topics; a broker's default is {topics.broker_name}"
        )
    _check_family(name)
    raise _stranger(name, "a broker", (*every_broker_config(), *ALIASES))


def _check_family(name: str) -> None:
    from metadata.cluster.settings.unsupported import FAMILIES

    for beginning, missing in FAMILIES.items():
        if name.startswith(beginning):
            raise InvalidConfig(name, f"{name[:80]} is not possible: {missing}")


def suggestion(name: str, known: Iterable[str], before: str = "") -> str:
    """Return " Did you mean X?" for the most similar known name, or "" if none is similar.

    `before` is a prefix for the suggested name.
    """
    near = get_close_matches(name[:_NAME_CHARACTERS_MAX], list(known), n=1, cutoff=0.6)
    return f" Did you mean {before}{near[0]}?" if near else ""


def _stranger(name: str, whose: str, known: Iterable[str]) -> InvalidConfig:
    return InvalidConfig(
        name, f"{name[:80]!r} is not a setting of {whose}.{suggestion(name, known)}"
    )
