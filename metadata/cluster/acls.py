"""Defines ACLs, Kafka's numeric codes for them, and the filters that select them."""

import re
from collections.abc import Iterable, Mapping
from enum import IntEnum
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final, NamedTuple

ANY: Final = 1
"""In a filter, this code matches every resource type, pattern type, operation or permission."""
MATCH: Final = 2
"""As a filter's pattern type, this selects every ACL that applies to the named resource, whether
its pattern is literal, a prefix or the wildcard."""
GROUP_PREFIX: Final = "Group:"
"""An ACL for a group of users has a principal that begins with this."""
WILDCARD: Final = "*"
"""The wildcard stands for all resources of a type as a literal name, and for all hosts as a
host."""
_HOST: Final = re.compile(r"(?:([0-9.]+)|\[?([0-9A-Fa-f:.]+)(?:%[\w.-]+)?\]?)(/[0-9]{1,3})?")

Network = IPv4Network | IPv6Network


class AclResourceType(IntEnum):
    """The types of resources that ACLs protect. quorate has no delegation tokens, and no
    permissions on users."""

    TOPIC = 2
    GROUP = 3
    CLUSTER = 4
    TRANSACTIONAL_ID = 5
    DELEGATION_TOKEN = 6
    USER = 7


class AclOperation(IntEnum):
    """The operations that an ACL can allow or deny."""

    ALL = 2
    READ = 3
    WRITE = 4
    CREATE = 5
    DELETE = 6
    ALTER = 7
    DESCRIBE = 8
    CLUSTER_ACTION = 9
    DESCRIBE_CONFIGS = 10
    ALTER_CONFIGS = 11
    IDEMPOTENT_WRITE = 12
    CREATE_TOKENS = 13
    DESCRIBE_TOKENS = 14
    TWO_PHASE_COMMIT = 15


OPERATIONS_ON: Final[Mapping[AclResourceType, tuple[AclOperation, ...]]] = {
    AclResourceType[resource]: tuple([AclOperation[name] for name in names.split()])
    for resource, names in {
        "TOPIC": "READ WRITE CREATE DELETE ALTER DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS",
        "GROUP": "READ DELETE DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS",
        "CLUSTER": "CREATE ALTER DESCRIBE CLUSTER_ACTION DESCRIBE_CONFIGS ALTER_CONFIGS "
        "IDEMPOTENT_WRITE",
        "TRANSACTIONAL_ID": "WRITE DESCRIBE TWO_PHASE_COMMIT",
        "DELEGATION_TOKEN": "DESCRIBE",
        "USER": "CREATE_TOKENS DESCRIBE_TOKENS",
    }.items()
}
"""The operations that Kafka's requests can need, by the type of resource."""


class PatternType(IntEnum):
    """Says whether an ACL's resource name is a whole name or a prefix."""

    LITERAL = 3
    PREFIXED = 4


class AclPermission(IntEnum):
    """Says whether an ACL allows or denies its operation."""

    DENY = 2
    ALLOW = 3


class Acl(NamedTuple):
    """An ACL. The numbers are Kafka's (ResourceType, PatternType, AclOperation,
    AclPermissionType)."""

    resource_type: int
    resource_name: str
    pattern_type: int
    principal: str
    """For example `User:alice`, or `User:*` for everybody."""
    host: str
    """An IP address, or `*`."""
    operation: int
    permission: int


class AclFilter(NamedTuple):
    """A filter that selects ACLs by the fields of `Acl`. A text field that is None matches any
    value."""

    resource_type: int = ANY
    resource_name: str | None = None
    pattern_type: int = ANY
    principal: str | None = None
    host: str | None = None
    operation: int = ANY
    permission: int = ANY

    @property
    def fault(self) -> str | None:
        """Return why the filter is invalid, or None if it is valid."""
        for name, value, allowed in (
            ("resource_type", self.resource_type, (ANY, *AclResourceType)),
            ("pattern_type", self.pattern_type, (ANY, MATCH, *PatternType)),
            ("operation", self.operation, (ANY, *AclOperation)),
            ("permission", self.permission, (ANY, *AclPermission)),
        ):
            if value not in allowed:
                return f"{name} {value} is unknown"
        return None

    @property
    def is_exact(self) -> bool:
        """Return whether the filter specifies every field, and so selects at most one ACL."""
        numbers = (self.resource_type, self.operation, self.permission)
        texts = (self.resource_name, self.principal, self.host)
        return self.pattern_type in tuple(PatternType) and ANY not in numbers and None not in texts

    def select(self, acls: Mapping[Acl, bool]) -> Iterable[Acl]:
        """Return the ACLs that match the filter."""
        if self.is_exact:
            wanted = Acl(*self)  # type: ignore[arg-type]  # no text is None
            return (wanted,) if wanted in acls else ()
        return [acl for acl in acls if self._matches(acl)]

    def _matches(self, acl: Acl) -> bool:
        return (
            self.resource_type in (ANY, acl.resource_type)
            and self.operation in (ANY, acl.operation)
            and self.permission in (ANY, acl.permission)
            and self.principal in (None, acl.principal)
            and self.host in (None, acl.host)
            and self._matches_pattern(acl)
        )

    def _matches_pattern(self, acl: Acl) -> bool:
        if self.pattern_type not in (ANY, MATCH, acl.pattern_type):
            return False
        if self.resource_name in (None, acl.resource_name):
            return True
        if self.pattern_type != MATCH or self.resource_name is None:
            return False
        if acl.pattern_type == PatternType.PREFIXED:
            return self.resource_name.startswith(acl.resource_name)
        return acl.resource_name == WILDCARD


type ResourcePattern = tuple[int, int, str]
"""The resource type, pattern type and resource name of an ACL."""


def covering(pattern: ResourcePattern) -> set[ResourcePattern]:
    """Return the patterns that match every resource which `pattern` matches, including itself."""
    kind, _, name = pattern
    everything = (kind, PatternType.LITERAL, WILDCARD)
    if pattern == everything:
        return {pattern}
    prefixes = [(kind, PatternType.PREFIXED, name[: end + 1]) for end in range(len(name))]
    return {pattern, everything, *prefixes}


def network_of(host: str) -> Network | None:
    """Parse an ACL's host, which is an IP address or a range such as `10.0.0.0/8`; else return
    None.

    An IPv4-mapped IPv6 address counts as IPv4, and the zone in `fe80::1%eth0` is ignored.
    """
    found = _HOST.fullmatch(host)
    if found is None:
        return None
    decimal, address, length = found.groups("")
    try:
        network = ip_network((address or re.sub(r"\b0+\B", "", decimal)) + length, strict=False)
    except ValueError:
        return None
    if isinstance(network, IPv6Network) and network.network_address.ipv4_mapped is not None:
        return IPv4Network((network.network_address.ipv4_mapped, network.prefixlen - 96))
    return network


def acl_text(acl: Acl | AclFilter) -> str:
    """An ACL or a filter on one line, such as `acl:allow User:alice READ topic:orders from *`."""
    name = acl.resource_name or "any"
    if acl.pattern_type == PatternType.PREFIXED:
        name = f"{name} (prefix)"
    words = (
        _word(AclPermission, acl.permission).lower(),
        acl.principal or "anybody",
        _word(AclOperation, acl.operation),
        f"{_word(AclResourceType, acl.resource_type).lower()}:{name}",
    )
    return f"acl:{' '.join(words)} from {acl.host or 'any'}"


def _word(numbers: type[IntEnum], number: int) -> str:
    return next((each.name for each in numbers if each == number), "ANY")
