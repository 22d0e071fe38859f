"""Decides for each of Kafka's settings whether it is used, ignored or refused."""

import re
from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

from metadata.cluster.settings.definition import ConfigDef, OneOfWords
from metadata.cluster.settings.errors import InvalidConfig
from metadata.cluster.settings.kafka.listeners import (
    ADVERTISED,
    CONTROLLERS,
    LISTENERS,
    PROTOCOLS,
    VOTERS,
    translate_listeners,
)
from metadata.cluster.settings.kafka.result import Translation
from metadata.cluster.settings.table import ALIASES, broker_definition

_SECURITY: Final = re.compile(
    r"(^|[._-])(ssl|tls|sasl|jaas|acls?|auth|rbac|ldap|fips|super|users?|(?<!cleanup\.)policy)"
    r"($|[._-])"
    r"|secur|authori[sz]|authenticat|oauth|kerberos|principal|passw|credential|secret|certific"
    r"|keystore|truststore|encrypt|^config\.providers|^max\.connections\.per\.ip\.overrides"
)
"""The names of security settings, which are refused if they cannot be honoured. In doubt, a name
counts as one."""
_AS_A_CLIENT: Final = re.compile(
    r"(zookeeper|confluent\.(metrics\.reporter|license|telemetry)|producer|consumer|log4j2?)\..*"
    r"|(listener\.name\..+\.)?("
    r"sasl\.mechanism\.(inter\.broker|controller)\.protocol"
    r"|sasl\.(login|client)\..+|sasl\.kerberos\.(kinit|min|ticket)\..+"
    r"|sasl\.oauthbearer\.(assertion|client|token|jwt\.retriever)\..+"
    r"|ssl\.(endpoint\.identification|keymanager|trustmanager)\.algorithm"
    r"|ssl\.(keystore|truststore)\.password|ssl\.allow\.(dn|san)\.changes"
    r"|ssl\.secure\.random\.implementation)"
)
"""Names that look like security settings, but can be ignored: they only say how Kafka connects to
others, what it logs, or how Java reads its key stores."""
_WITHOUT_MEANING: Final = frozenset(
    [("broker.id", "-1"), ("security.protocol", "PLAINTEXT"), ("ssl.client.authentication", "NONE")]
)
"""Values that request nothing (any broker id, no protection), and so are ignored."""
_LISTS: Final = ("process.roles", LISTENERS, ADVERTISED, PROTOCOLS, CONTROLLERS, VOTERS)
_MAY_BE_EMPTY: Final = ("log.cleanup.policy", "authorizer.class.name")
"""For these settings an empty value is kept, and not treated as unset. An empty cleanup policy
retains all records, unlike the default, and an empty authorizer turns off the stored ACLs."""
_PREFERRED: Final[tuple[tuple[str, ...], ...]] = (
    ("node.id", "broker.id"),
    ("log.dirs", "log.dir"),
    ("log.retention.ms", "log.retention.minutes", "log.retention.hours"),
    ("log.roll.ms", "log.roll.hours"),
)
"""Each tuple has alternative names of one setting. As in Kafka, the first that is given wins."""
_STORE_TYPES: Final = {"jks": "JKS", "p12": "PKCS12", "pfx": "PKCS12"}


def translate(
    given: Mapping[str, str],
    *,
    host: str = "localhost",
    overrides: Mapping[str, str] = MappingProxyType({}),
) -> Translation:
    """Translate the settings of a Kafka broker, among which may be quorate's own.

    `host` is this machine's name, which Kafka advertises for a listener without a host. `overrides`
    are the settings that the caller puts on top of the result, by quorate's names.
    """
    result = Translation()
    rest = {
        name: text.strip() for name, text in given.items() if text.strip() or name in _MAY_BE_EMPTY
    }
    _normalize(rest, result)
    for names in _PREFERRED:
        for name in [name for name in names if name in rest][1:]:
            result.ignored.append(name)
            del rest[name]
    if rest.get("process.roles") == "controller":
        del rest["process.roles"]
        result.refused["process.roles"] = (
            "every voter is a broker too. Give it the roles broker,controller and a listener for "
            "clients, or make the brokers the voters and leave this one out"
        )
    translate_listeners(rest, result, host, overrides)
    for name, text in rest.items():
        _sort(name, text, result)
    _complete(result)
    return result


def _normalize(rest: dict[str, str], result: Translation) -> None:
    """Rewrite the values that Kafka accepts, and that quorate's own settings would not."""
    for name, text in list(rest.items()):
        if (name, text.upper()) in _WITHOUT_MEANING:
            result.ignored.append(name)
            del rest[name]
        elif name in _LISTS:
            rest[name] = ",".join(filter(None, map(str.strip, text.split(",")))) or text
    if alone := re.fullmatch(r"([0-9]+)@(?:0\.0\.0\.0|\[::\])?:([0-9]+)", rest.get(VOTERS, "")):
        rest[VOTERS] = f"{alone[1]}@127.0.0.1:{alone[2]}"


def _sort(name: str, text: str, result: Translation) -> None:
    definition = None
    try:
        definition = ALIASES[name][0] if name in ALIASES else broker_definition(name)
        definition.parse(text, name)
    except InvalidConfig as error:
        if _SECURITY.search(name) and not _AS_A_CLIENT.fullmatch(name):
            why = error.message if definition else "quorate has no such setting"
            if name.startswith("rsm.config."):
                why = "tiered storage needs no plug-in here; use remote.log.storage.* instead"
            result.refused[name] = f"this is about security, and cannot be honoured: {why}"
        elif definition is None or _is_a_missing_feature(definition, text):
            result.ignored.append(name)
        else:
            result.put(name, text)
        return
    result.put(name, text)
    if not definition.effect and name != "process.roles":
        result.ignored.append(name)


def _is_a_missing_feature(definition: ConfigDef, text: str) -> bool:
    """Return whether a refused value is valid in Kafka, and so a missing feature and not a
    mistake."""
    rule = definition.rule
    if isinstance(rule, OneOfWords):
        return text in dict(rule.refused) or definition.name.endswith(".class")
    return not definition.effect


def _complete(result: Translation) -> None:
    """Set the type of each key store and trust store from its file's extension, unless it is
    given."""
    settings = result.settings
    for name, text in list(settings.items()):
        kind = _STORE_TYPES.get(text.rpartition(".")[2].lower())
        of_type = name.removesuffix("location") + "type"
        if kind and name.endswith("store.location") and of_type not in settings:
            result.put(of_type, kind, result.sources[name])
