"""What `quorate security check` knows about a cluster."""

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
    """The kind: topic, group, cluster, ..."""
    name: str
    prefix: bool = False


class BrokerFacts(NamedTuple):
    """What a broker and its ports say about themselves."""

    settings: BrokerSettings
    """Secrets are only known to be set or not."""
    certificates: Mapping[str, Certificate] = MappingProxyType({})
    """By listener, of those with TLS that could be connected to."""


class Facts(NamedTuple):
    """The whole cluster at one time."""

    now: datetime
    brokers: Mapping[int, BrokerFacts]
    acls: tuple[AllowingAcl, ...] = ()
    users: Mapping[str, int] = MappingProxyType({})
    """The lowest number of SCRAM iterations of each user."""
