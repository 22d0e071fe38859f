"""Applies Kafka's ACLs as its StandardAuthorizer does.

An ACL allows or denies an operation on resources, for a principal and a host. It names one resource
(literal), all of a type (the literal name `*`), or those whose names have a prefix. Its host is an
address, a range of addresses, or `*`. A request is decided as follows:

- Super users may do everything.
- An ACL applies to a user, to everybody (`User:*`), or to the members of a group (`Group:NAME`).
  Groups have no wildcard and no nesting. They count from the feature level GROUP_PRINCIPALS on.
- A matching ACL that denies wins, whatever others allow.
- Allowing READ, WRITE, DELETE or ALTER also allows DESCRIBE, and allowing ALTER_CONFIGS also allows
  DESCRIBE_CONFIGS. Denying an operation denies only that operation.
- What no ACL allows is refused. With `allow.everyone.if.no.acl.found`, a resource is open to
  everybody until there is an ACL for it.

`AclIndex` indexes the ACLs of one version of the metadata. `AclAuthorizer` builds a new index when
they have changed, and caches decisions.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from metadata.cluster.acls import (
    GROUP_PREFIX,
    WILDCARD,
    Acl,
    AclPermission,
    Network,
    PatternType,
    network_of,
)
from partitions.broker.security.authorizer import (
    Caller,
    Operation,
    Principal,
    Resource,
    ResourceKind,
)

EVERYBODY: Final = "User:*"
DECISIONS_MAX: Final = 20_000
"""The cache of authorization results is cleared when it exceeds this many entries, because clients
choose the resource names in it and could make it grow without bound."""

ALLOWED_BY: Final[Mapping[Operation, frozenset[int]]] = {
    operation: frozenset((Operation.ALL, operation)) for operation in Operation
} | {
    Operation.DESCRIBE: frozenset(
        (
            Operation.ALL,
            Operation.DESCRIBE,
            Operation.READ,
            Operation.WRITE,
            Operation.DELETE,
            Operation.ALTER,
        )
    ),
    Operation.DESCRIBE_CONFIGS: frozenset(
        (Operation.ALL, Operation.DESCRIBE_CONFIGS, Operation.ALTER_CONFIGS)
    ),
}
"""For each requested operation, an ACL that allows any of these operations permits it."""


class AclClient(NamedTuple):
    """What ACLs can tell about a client: its principal and groups, and the hosts that match it."""

    principal: str
    hosts: frozenset[str]
    """The addresses, ranges or `*` that match the client's address, spelled as in the ACLs."""
    groups: frozenset[str]
    """All groups, also those that no ACL names: a queued response may be built after a new ACL."""


class _Pattern(NamedTuple):
    """An ACL's resource pattern: the resource type, literal or prefixed, and the name."""

    kind: int
    type: int
    name: str


class _Entry(NamedTuple):
    """An ACL without its resource pattern and principal."""

    host: str
    operation: int
    permission: int


_Entries = Mapping[str, Sequence[_Entry]]
"""The ACLs of one resource pattern, by principal."""


class AclIndex:
    """ACLs by resource pattern and then by principal, so that a decision does not scan them all."""

    __slots__ = ("_by_pattern", "_hosts", "_lengths", "has_groups")

    def __init__(self, acls: Iterable[Acl] = (), *, has_groups: bool = True) -> None:
        """Without `has_groups`, the ACLs of groups match nobody, as in earlier releases."""
        self.has_groups = has_groups
        self._by_pattern: dict[_Pattern, dict[str, list[_Entry]]] = {}
        hosts: set[str] = set()
        lengths: dict[int, set[int]] = {}
        for kind, name, pattern_type, principal, host, operation, permission in acls:
            by_principal = self._by_pattern.setdefault(_Pattern(kind, pattern_type, name), {})
            if "%" in host and permission == AclPermission.ALLOW:
                continue  # the zones of clients are not known: ACLs that deny apply in all zones
            hosts.add(host)
            if has_groups or not principal.startswith(GROUP_PREFIX):
                by_principal.setdefault(principal, []).append(_Entry(host, operation, permission))
            if pattern_type == PatternType.PREFIXED:
                lengths.setdefault(kind, set()).add(len(name))
        self._hosts = _Hosts(hosts)
        self._lengths = {kind: sorted(found) for kind, found in lengths.items()}
        """By resource type, the sorted lengths of the prefixes in ACLs. Only those prefixes of a
        name need a lookup."""

    def client(self, principal: Principal, address: str) -> AclClient:
        """Describe a client by its principal, and by the ACL hosts that match its IP address."""
        return AclClient(str(principal), self._hosts.including(address), principal.groups)

    def decide(self, client: AclClient, operation: Operation, resource: Resource) -> bool | None:
        """Return whether the ACLs allow the operation, or None if the resource has no ACL for any
        principal."""
        kind, name = resource
        decision = None
        for entries in self._covering(_Pattern(kind, PatternType.LITERAL, name)):
            verdict = _verdict(entries, client, operation)
            if verdict is False:
                return False
            decision = decision or verdict or False
        return decision

    def allows_any(self, client: AclClient, operation: Operation, kind: ResourceKind) -> bool:
        """Return whether the client may do the operation on at least one resource of this kind.
        That is so if an ACL allows it for some resource pattern, and no ACL denies it for all the
        names which that pattern matches."""
        return any(
            pattern.kind == kind
            and _verdict(entries, client, operation)
            and not any(
                _verdict(each, client, operation) is False for each in self._covering(pattern)
            )
            for pattern, entries in self._by_pattern.items()
        )

    def _covering(self, pattern: _Pattern) -> Iterator[_Entries]:
        """Yield the ACLs of each pattern that covers all of `pattern`: itself, the wildcard, and
        the prefixes of its name."""
        kind, _, name = pattern
        names = [pattern, _Pattern(kind, PatternType.LITERAL, WILDCARD)]
        for length in self._lengths.get(kind, ()):
            if length > len(name):
                break
            names.append(_Pattern(kind, PatternType.PREFIXED, name[:length]))
        for each in names:
            entries = self._by_pattern.get(each)
            if entries is not None:
                yield entries


def _verdict(entries: _Entries, client: AclClient, operation: Operation) -> bool | None:
    """Return False if one of these ACLs denies the client the operation, True if one allows it, and
    otherwise None."""
    allowed = None
    for principal in (client.principal, EVERYBODY, *_groups_in(entries, client.groups)):
        for host, named, permission in entries.get(principal, ()):
            if host not in client.hosts:
                continue
            if permission == AclPermission.ALLOW:
                allowed = allowed or named in ALLOWED_BY[operation] or None
            elif named in (Operation.ALL, operation):
                return False
    return allowed


def _groups_in(entries: _Entries, groups: frozenset[str]) -> list[str]:
    """Return the principals to look up for these groups. Either side may have thousands, so this
    goes through the smaller one."""
    if len(groups) <= len(entries):
        return [GROUP_PREFIX + name for name in groups]
    named = [principal for principal in entries if principal.startswith(GROUP_PREFIX)]
    return [principal for principal in named if principal.removeprefix(GROUP_PREFIX) in groups]


class _Hosts:
    """The hosts of all ACLs by network, to find those that include a client's address."""

    def __init__(self, hosts: Iterable[str]) -> None:
        self._spellings: dict[Network, list[str]] = {}
        for host in hosts:
            network = network_of(host)
            if network is not None:
                self._spellings.setdefault(network, []).append(host)
        self._lengths = {(network.version, network.prefixlen) for network in self._spellings}

    def including(self, address: str) -> frozenset[str]:
        found = [WILDCARD]
        own = network_of(address) if self._lengths else None
        for version, length in self._lengths:
            if own is not None and own.version == version:
                found += self._spellings.get(own.supernet(new_prefix=length), ())
        return frozenset(found)


class _Connection(NamedTuple):
    """A connection's principal, and the cached decisions for its client."""

    principal: Principal
    decisions: dict[Hashable, bool]
    client: AclClient
    awaits_level: bool
    """Whether it has groups that do not count yet. Only then does each request check the level."""


class AclAuthorizer:
    """Authorizes requests by the ACLs in the cluster's metadata, and caches its decisions."""

    has_acls = True
    __slots__ = (
        "_acls",
        "_connections",
        "_decisions",
        "_everyone",
        "_has_groups",
        "_index",
        "_indexed",
        "_remembered",
        "_super_users",
    )

    def __init__(
        self,
        acls: Callable[[], Mapping[Acl, bool]],
        super_users: Iterable[str] = (),
        allow_everyone: bool = False,
        has_groups: Callable[[], bool] = lambda: True,
    ) -> None:
        """`acls` returns the current ACLs, and must return a new object when they have changed.
        `allow_everyone` is the setting allow.everyone.if.no.acl.found. `has_groups` returns
        whether the cluster has the feature level from which on the ACLs of groups apply."""
        self._acls = acls
        self._has_groups = has_groups
        self._super_users = frozenset(super_users)
        self._everyone = allow_everyone
        self._connections: dict[str, _Connection] = {}
        """A cache by the client's `host:port`, since most requests arrive on a known connection."""
        self._decisions: dict[AclClient, dict[Hashable, bool]] = {}
        self._remembered = 0
        """The number of cached connections and decisions. Above DECISIONS_MAX, the cache is
        cleared."""
        self._indexed: Mapping[Acl, bool] = {}
        self._index = AclIndex()

    def authorize(self, caller: Caller, operation: Operation, resource: Resource) -> bool:
        """Return whether the caller may do the operation on the resource. Decisions are cached
        until the ACLs change."""
        # The path of every request: the known connection is looked up here, without a call.
        known = self._connections.get(caller.peer)
        if (
            known is None
            or known[0] is not caller.principal
            or known[3]
            or self._acls() is not self._indexed
        ):
            known = self._connect(caller)
        decisions = known[1]
        decision = decisions.get((operation, resource))
        if decision is None:
            decision = self._decide(caller, known[2], operation, resource)
            decisions[operation, resource] = decision
            self._count()
        return decision

    def is_super_user(self, caller: Caller) -> bool:
        return str(caller.principal) in self._super_users

    def authorize_any(self, caller: Caller, operation: Operation, kind: ResourceKind) -> bool:
        """Return whether the caller may do the operation on any resource of this kind, existing or
        not."""
        if self.authorize(caller, operation, Resource(kind, "")):
            return True  # a super user, or everyone is allowed
        _, decisions, client, _ = self._connect(caller)
        decision = decisions.get((operation, kind))
        if decision is None:
            decision = self._index.allows_any(client, operation, kind)
            decisions[operation, kind] = decision
            self._count()
        return decision

    def scope(self, caller: Caller) -> Hashable:
        """Return a value that is equal for callers with the same principal, groups and matching ACL
        hosts."""
        return self._connect(caller).client

    def _connect(self, caller: Caller) -> _Connection:
        """Return the cache entry of the caller's connection. If the ACLs have changed, or groups
        have begun to count, first rebuild the index and clear the cache."""
        acls, has_groups = self._acls(), self._has_groups()
        if acls is not self._indexed or has_groups != self._index.has_groups:
            self._indexed, self._index = acls, AclIndex(acls, has_groups=has_groups)
            self._forget()
        known = self._connections.get(caller.peer)
        if known is None or known.principal is not caller.principal:
            client = self._index.client(caller.principal, caller.peer.rpartition(":")[0])
            decisions = self._decisions.setdefault(client, {})
            known = self._connections[caller.peer] = _Connection(
                caller.principal, decisions, client, bool(client.groups) and not has_groups
            )
            self._count()
        return known

    def _count(self) -> None:
        self._remembered += 1
        if self._remembered > DECISIONS_MAX:
            self._forget()

    def _forget(self) -> None:
        self._connections.clear()
        self._decisions.clear()
        self._remembered = 0

    def _decide(
        self, caller: Caller, client: AclClient, operation: Operation, resource: Resource
    ) -> bool:
        if self.is_super_user(caller):
            return True
        decision = self._index.decide(client, operation, resource)
        return self._everyone if decision is None else decision
