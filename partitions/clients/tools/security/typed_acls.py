"""Reads the principals and ACLs that a person has typed, for the commands and the console.

Brokers store any text, as Kafka's do. An ACL that denies, but can match nothing, would look like a
protection. So a slip gives the ACL that was meant, or an error. A name that is odd, but possible,
gets a warning.
"""

import re
from collections.abc import Container, Iterable
from typing import Final

from metadata.cluster.acls import (
    GROUP_PREFIX,
    OPERATIONS_ON,
    WILDCARD,
    Acl,
    AclOperation,
    AclPermission,
    AclResourceType,
    PatternType,
)
from metadata.cluster.decisions.acls import CLUSTER_NAME, acl_fault
from metadata.cluster.decisions.topics import name_fault
from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.security.acls import word

USER_PREFIX: Final = "User:"
EVERYBODY: Final = f"{USER_PREFIX}{WILDCARD}"
_SUBJECT: Final = re.compile(r"[A-Z]+=.*,[ ]*[A-Z]+=.*")
_SPACE_IN_SUBJECT: Final = re.compile(r"(?<!\\), +(?=[A-Z]+=)")


def typed_acl(
    principal: str,
    permission: AclPermission,
    operation: AclOperation,
    resource: AclResourceType,
    name: str,
    pattern: PatternType,
    host: str,
) -> Acl:
    """Return the ACL that was meant, or raise Invalid if it could match no request."""
    if not applies(operation, resource):
        known = ", ".join(word(AclOperation, each) for each in OPERATIONS_ON[resource])
        raise Invalid(
            f"a {word(AclResourceType, resource)} has no operation "
            f"{word(AclOperation, operation)}: use {known} or all"
        )
    if resource is AclResourceType.CLUSTER:
        name, pattern = CLUSTER_NAME, PatternType.LITERAL
    name = _resource_name(resource, name, pattern)
    require_one_name(principal, "an ACL")
    acl = Acl(
        resource, name, pattern, typed_principal(principal), host.strip(), operation, permission
    )
    if fault := acl_fault(acl):
        raise Invalid(fault)
    return acl


def applies(operation: AclOperation, resource: AclResourceType) -> bool:
    """Return whether some request needs this operation on a resource of this type."""
    return operation is AclOperation.ALL or operation in OPERATIONS_ON[resource]


def typed_principal(text: str) -> str:
    """Return `User:NAME` or `Group:NAME`. Text that begins with neither is a user's name."""
    if text.strip().casefold() == "everybody":
        return EVERYBODY
    kind, colon, rest = text.partition(":")
    prefix = f"{kind.strip().capitalize()}{colon}"
    if prefix in ("Users:", "Groups:"):
        raise Invalid(
            f"a principal begins with {USER_PREFIX} or {GROUP_PREFIX}, not with {prefix}. "
            f"If that is part of a user's name, put {USER_PREFIX} before it"
        )
    if prefix == GROUP_PREFIX:
        name = typed_name(rest, "group")
        if name == WILDCARD:
            raise Invalid("groups have no wildcard; `everybody` means all users")
        return GROUP_PREFIX + name
    name = typed_name(rest if prefix == USER_PREFIX else text, "user")
    if _SUBJECT.fullmatch(name):  # Brokers write a certificate's subject without these spaces.
        name = _SPACE_IN_SUBJECT.sub(",", name)
    return USER_PREFIX + name


def user_principal(text: str) -> str:
    """Read a principal where only a user's name belongs. There, `user:12` is a name."""
    is_name = ":" in text and not text.strip().startswith((USER_PREFIX, GROUP_PREFIX))
    return typed_principal(USER_PREFIX + text if is_name else text)


def typed_user(text: str) -> str:
    """Return the name of the one user whom a principal means. Raise Invalid for a group, and for
    everybody."""
    principal = user_principal(text)
    if principal == EVERYBODY:
        raise Invalid(f"{text.strip()!r} means all users in ACLs: give the name of one user")
    if principal.startswith(GROUP_PREFIX):
        raise Invalid(
            f"{principal[:80]!r} is a group: give the name of one user. If that is a user's name, "
            f"put {USER_PREFIX} before it"
        )
    return principal.removeprefix(USER_PREFIX)


def stored_user(text: str, stored: Container[str]) -> str:
    """Return the user whom `text` means. A name that is stored just so comes first, because Kafka's
    tools store any text."""
    return text if text in stored else typed_user(text)


def typed_name(text: str, of: str) -> str:
    """Return a name without the spaces around it. Raise Invalid if nothing is left, or if it has
    characters that a list would not show."""
    name = text.strip()
    if not name:
        raise Invalid(f"the {of}'s name is missing")
    if not name.isprintable():
        raise Invalid(f"the {of}'s name {name[:80]!r} has an invisible character: remove it")
    return name


def require_one_name(principal: str, what: str) -> None:
    """Refuse a list such as `User:a,User:b`, each of whose names would need `what`."""
    types = (USER_PREFIX.casefold(), GROUP_PREFIX.casefold())
    if any(each.strip().casefold().startswith(types) for each in principal.split(",")[1:]):
        raise Invalid(f"{principal[:80]!r} has several names, and each needs {what} of its own")


def name_warnings(name: str) -> list[str]:
    """Warn of a user or group that may be meant as a list. A certificate's subject is none."""
    if "," not in name or "=" in name:
        return []
    return [f"{name[:80]!r} counts as one name, and not as a list"]


def acl_warnings(some: Iterable[Acl]) -> list[str]:
    """Warn of the names in ACLs that are possible, but probably match nothing."""
    found = []
    for acl in some:
        found += name_warnings(acl.principal)
        name = acl.resource_name
        if (start := name.rstrip(WILDCARD)) not in ("", name):
            found.append(
                f"{WILDCARD} is no wildcard in {name[:80]!r}: to match all names that begin so, "
                f"give {start[:80]!r} as a prefix"
            )
    return list(dict.fromkeys(found))


def _resource_name(resource: AclResourceType, text: str, pattern: PatternType) -> str:
    name = typed_name(text, word(AclResourceType, resource))
    is_prefix = pattern is PatternType.PREFIXED
    if name == WILDCARD:
        if is_prefix:
            raise Invalid(f"{WILDCARD} means all only as a whole name: do not make it a prefix")
    elif resource is AclResourceType.TOPIC:
        if name.endswith(WILDCARD):
            start = name.rstrip(WILDCARD)[:80]
            raise Invalid(f"no topic can be called {name[:80]!r}: give {start!r} as a prefix")
        # The prefixes `.` and `..` are no names themselves, but begin some.
        if fault := name_fault(name.replace(".", "_") if is_prefix else name):
            raise Invalid(f"no topic can be called {name[:80]!r}: a name {fault}")
    return name
