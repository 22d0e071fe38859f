"""Defines the facts about a cluster that `quorate security check` collects and evaluates."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from types import MappingProxyType
from typing import NamedTuple

from metadata.settings import BrokerSettings
from raftlog.engine.network.certificates import Certificate


class AllowingAcl(NamedTuple):
    """An ACL that allows something, in the words of `quorate acl`."""

    principal: str
    operation: str
    resource: str
    """This is the resource type, such as `topic`, `group` or `cluster`."""
    name: str
    prefix: bool = False


class BrokerFacts(NamedTuple):
    """One broker's settings, and the certificates that its ports present."""

    settings: BrokerSettings
    """This is the broker's configuration. For a secret, such as a password, it only shows whether
    one is set."""
    certificates: Mapping[str, Certificate] = MappingProxyType({})
    """This has the certificate of each TLS listener that accepted a connection, by listener
    name."""


class Facts(NamedTuple):
    """A snapshot of a cluster's broker settings, certificates, ACLs and users, which
    `quorate security check` examines for gaps."""

    now: datetime
    brokers: Mapping[int, BrokerFacts]
    acls: tuple[AllowingAcl, ...] = ()
    users: Mapping[str, int] = MappingProxyType({})
    """This maps each user to the lowest SCRAM iteration count among its credentials."""
