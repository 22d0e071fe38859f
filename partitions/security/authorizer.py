"""The interface of authorizers, and the one that allows everything.

Operations and kinds of resources are those of ACLs.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import NamedTuple, Protocol

from metadata.cluster import acls


class Principal(NamedTuple):
    """The identity of a connection, written `User:alice`."""

    kind: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind}:{self.name}"


ANONYMOUS = Principal("User", "ANONYMOUS")
"""The principal of a connection that did not authenticate (Kafka's name)."""


Operation = acls.AclOperation
ResourceKind = acls.AclResourceType


class Resource(NamedTuple):
    """A protected resource."""

    kind: ResourceKind
    name: str


CLUSTER = Resource(ResourceKind.CLUSTER, "kafka-cluster")


def group_resource(name: str) -> Resource:
    """The resource of a consumer group."""
    return Resource(ResourceKind.GROUP, name)


def transaction_resource(name: str) -> Resource:
    """The resource of a transactional id."""
    return Resource(ResourceKind.TRANSACTIONAL_ID, name)


def topic_resource(name: str) -> Resource:
    """The resource of a topic."""
    return Resource(ResourceKind.TOPIC, name)


class Caller(Protocol):
    """The facts of a request for an authorizer; a RequestContext is one."""

    @property
    def principal(self) -> Principal:
        """The client's identity."""

    @property
    def peer(self) -> str:
        """Remote address, `host:port`."""

    @property
    def listener(self) -> str:
        """Name of the listener the request came through."""

    @property
    def api_key(self) -> int:
        """The API's number."""


class Authorizer(Protocol):
    """Decides at once, without I/O: handlers cannot wait for it."""

    @property
    def has_acls(self) -> bool:
        """Does it apply the ACLs in the metadata?"""

    def authorize(self, caller: Caller, operation: Operation, resource: Resource) -> bool:
        """May `caller` do `operation` to `resource`?"""

    def authorize_any(self, caller: Caller, operation: Operation, kind: ResourceKind) -> bool:
        """May `caller` do `operation` to a resource of this kind, whether it exists or not?"""

    def is_super_user(self, caller: Caller) -> bool:
        """May `caller` do everything, whatever the ACLs say?"""

    def scope(self, caller: Caller) -> Hashable:
        """Callers with equal scopes have the same permissions, until the ACLs change."""


class AllowAll:
    """Allows everything: for clusters that are protected by their network only."""

    __slots__ = ()
    has_acls = False

    def authorize(self, caller: Caller, operation: Operation, resource: Resource) -> bool:
        return True

    def authorize_any(self, caller: Caller, operation: Operation, kind: ResourceKind) -> bool:
        return True

    def is_super_user(self, caller: Caller) -> bool:
        return True

    def scope(self, caller: Caller) -> Hashable:
        return None
