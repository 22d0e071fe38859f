"""The interface of authorizers, and the authorizer that allows everything.

Operations and resource types are those of Kafka's ACLs.
"""

from collections.abc import Hashable
from typing import NamedTuple, Protocol

from metadata.cluster import acls


class Principal(NamedTuple):
    """A principal is the authenticated identity of a connection, written like `User:alice`."""

    kind: str
    name: str
    groups: frozenset[str] = frozenset()
    """The names of the user's groups, as of the connection's last authentication."""

    def __str__(self) -> str:
        return f"{self.kind}:{self.name}"


ANONYMOUS = Principal("User", "ANONYMOUS")
"""A connection that did not authenticate has this principal, as in Kafka."""


Operation = acls.AclOperation
ResourceKind = acls.AclResourceType


class Resource(NamedTuple):
    """Something that ACLs protect, such as a topic, a group or the cluster."""

    kind: ResourceKind
    name: str


CLUSTER = Resource(ResourceKind.CLUSTER, "kafka-cluster")


def group_resource(name: str) -> Resource:
    """Return the ACL resource for the group with this id."""
    return Resource(ResourceKind.GROUP, name)


def transaction_resource(name: str) -> Resource:
    """Return the ACL resource for this transactional id."""
    return Resource(ResourceKind.TRANSACTIONAL_ID, name)


def topic_resource(name: str) -> Resource:
    """Return the ACL resource for the topic with this name."""
    return Resource(ResourceKind.TOPIC, name)


class Caller(Protocol):
    """What an authorizer needs to know about a request's sender; see `RequestContext`."""

    @property
    def principal(self) -> Principal:
        """Return the identity with which the client has authenticated, or ANONYMOUS."""

    @property
    def peer(self) -> str:
        """Return the client's remote address as `host:port`."""

    @property
    def listener(self) -> str:
        """Return the name of the listener on which the request arrived."""

    @property
    def api_key(self) -> int:
        """Return the number of the request's Kafka API."""


class Authorizer(Protocol):
    """An authorizer decides whether a request is permitted. It must do so at once and without I/O,
    because handlers cannot wait."""

    @property
    def has_acls(self) -> bool:
        """Return whether this authorizer enforces the ACLs in the cluster's metadata."""

    def authorize(self, caller: Caller, operation: Operation, resource: Resource) -> bool:
        """Return whether `caller` may do `operation` on `resource`."""

    def authorize_any(self, caller: Caller, operation: Operation, kind: ResourceKind) -> bool:
        """Return whether `caller` may do `operation` on at least one resource of this kind,
        existing or not."""

    def is_super_user(self, caller: Caller) -> bool:
        """Return whether `caller` may do everything, whatever the ACLs say."""

    def scope(self, caller: Caller) -> Hashable:
        """Return a cache key for the caller's permissions: callers with equal keys have the same
        ones, until the ACLs change."""


class AllowAll:
    """The authorizer of clusters that only their network protects."""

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
