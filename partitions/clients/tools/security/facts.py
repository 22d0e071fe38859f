"""Defines the facts about a cluster that `quorate security check` collects and evaluates."""

from collections.abc import Mapping
from datetime import datetime
from types import MappingProxyType
from typing import NamedTuple

from metadata.cluster.settings import BrokerSettings
from raftlog.engine.network.certificates import Certificate


class AllowingAcl(NamedTuple):
    """An ACL that allows something, in the words of `quorate acl`."""

    principal: str
    operation: str
    resource: str
    """The resource type, such as `topic`, `group` or `cluster`."""
    name: str
    prefix: bool = False


class BrokerFacts(NamedTuple):
    """One broker's settings, and the certificates that its ports present."""

    settings: BrokerSettings
    """Of a secret, such as a password, they only show whether it is set."""
    certificates: Mapping[str, Certificate] = MappingProxyType({})
    """By name, for each TLS listener that accepted a connection."""


class Facts(NamedTuple):
    """A snapshot of a cluster's broker settings, certificates, ACLs and users, which
    `quorate security check` examines for gaps."""

    now: datetime
    brokers: Mapping[int, BrokerFacts]
    acls: tuple[AllowingAcl, ...] = ()
    users: Mapping[str, int] = MappingProxyType({})
    """The lowest SCRAM iteration count among each user's credentials."""
    principals: tuple[str, ...] = ()
    """The principals of all ACLs, also of those that deny, sorted."""
    level: int | None = None
    """The cluster's feature level, or None if it has none, as with Apache Kafka."""
