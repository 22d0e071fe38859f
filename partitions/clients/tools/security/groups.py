"""Finds out why the ACLs of groups would have no effect in a cluster. The module does no I/O."""

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from metadata.cluster.feature_levels import GROUP_PRINCIPALS
from metadata.cluster.settings import BrokerSettings
from metadata.cluster.settings.authentication import SASL_PROTOCOLS

CLAIM: Final = "sasl.oauthbearer.groups.claim.name"
ATTRIBUTE: Final = "sasl.plain.ldap.user.memberof.attribute"


class WhyIgnored(NamedTuple):
    """Why brokers ignore the ACLs of groups, and what to do about it."""

    reason: str
    advice: str
    brokers: tuple[int, ...] = ()
    """The brokers that ignore them; empty if all do."""

    @property
    def problem(self) -> str:
        """The reason as a sentence."""
        where = " on some brokers" if self.brokers else ""
        return f"ACLs for groups have no effect{where}, because {self.reason}"


def why_ignored(level: int | None, settings: Mapping[int, BrokerSettings]) -> Iterator[WhyIgnored]:
    """Yield each reason, given the cluster's feature level and the brokers' settings by id. The
    level is None for Apache Kafka, and the settings are empty if they are unknown."""
    if level is None:
        yield WhyIgnored(
            "Apache Kafka's standard authorizer knows only users",
            "grant these permissions to users, unless the brokers have an authorizer for groups",
        )
        return
    if level < GROUP_PRINCIPALS:
        yield WhyIgnored(
            f"they need quorate's feature level {GROUP_PRINCIPALS}",
            "upgrade all brokers, and run `quorate cluster upgrade`",
        )
    if lacking := [node for node, each in sorted(settings.items()) if not reads_groups(each)]:
        is_all = len(lacking) == len(settings)
        yield WhyIgnored(
            "no broker reads the groups of users" if is_all else "those read no groups",
            f"set {CLAIM} or {ATTRIBUTE} on all brokers",
            () if is_all else tuple(lacking),
        )


def reads_groups(settings: BrokerSettings) -> bool:
    """Return whether some listener of a broker gives its users groups."""
    return bool(_listeners(settings, "OAUTHBEARER", CLAIM) or ldap_listeners(settings))


def ldap_listeners(settings: BrokerSettings) -> list[str]:
    """Return the listeners that read the groups of users from LDAP."""
    with_server = _listeners(settings, "PLAIN", "sasl.plain.ldap.url")
    return [name for name in _listeners(settings, "PLAIN", ATTRIBUTE) if name in with_server]


def listeners_without_groups(settings: BrokerSettings) -> list[str]:
    """Return the listeners that accept the same logins as one with groups, but read none."""
    found = []
    for mechanism, source, setting in (
        ("OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url", CLAIM),
        ("PLAIN", "sasl.plain.ldap.url", ATTRIBUTE),
    ):
        if reading := _listeners(settings, mechanism, setting):
            found += [x for x in _listeners(settings, mechanism, source) if x not in reading]
    return list(dict.fromkeys(found))


def _listeners(settings: BrokerSettings, mechanism: str, setting: str) -> list[str]:
    """Return the listeners that offer a mechanism, and have this setting for it."""
    found = []
    for name in [each.name for each in settings.listeners]:
        mechanisms = settings.of_listener(name, "sasl.enabled.mechanisms")
        assert isinstance(mechanisms, tuple)
        is_offered = settings.security_protocols[name] in SASL_PROTOCOLS and mechanism in mechanisms
        if is_offered and settings.of_listener(name, setting, mechanism):
            found.append(name)
    return found
