"""Represents settings, ACLs, quotas and users uniformly as *entries*, so that one algorithm
compares and copies them.

Mirrors store the entries' keys and values in their journals, so the format must not change.
"""

from collections.abc import Collection, Iterable, Mapping
from hashlib import sha256
from typing import Any, Final, NamedTuple

from msgspec import json

from metadata.cluster.acls import GROUP_PREFIX, WILDCARD, AclOperation, AclResourceType
from partitions.clients.copy.model import (
    AclBinding,
    ClusterDescription,
    CopiedUser,
    CopySubject,
    Quota,
)

EVERYBODY: Final = f"User:{WILDCARD}"
_RESOURCES: Final = {each.value: each.name.lower() for each in AclResourceType}
_OPERATIONS: Final = {each.value: each.name for each in AclOperation}
_ALLOW: Final = 3
_PREFIXED: Final = 4


class ClusterEntry[T](NamedTuple):
    """One setting, ACL, quota or SCRAM credential of a cluster, in a form that can be compared."""

    name: str
    """The name by which messages to the user refer to this setting, ACL, quota or SCRAM
    credential."""
    value: str
    """The value that is compared between the source and the target cluster. For a SCRAM credential
    it is a digest, from which no password can be guessed without the salt."""
    thing: T


def _key(*parts: object) -> str:
    return json.encode(parts).decode()


def of_settings(
    by_group: Mapping[str, Mapping[str, str]],
) -> dict[str, ClusterEntry[tuple[str, str]]]:
    """Convert settings to `ClusterEntry` objects, in which form two clusters can be compared.
    `by_group` maps each group's name to its settings, and the empty name to the cluster-wide
    settings."""
    return {
        _key(group, key): ClusterEntry(
            f"group {group}: {key}" if group else f"cluster: {key}", value, (group, key)
        )
        for group, own in by_group.items()
        for key, value in own.items()
    }


def of_acls(acls: Iterable[AclBinding]) -> dict[str, ClusterEntry[AclBinding]]:
    """Return ACLs as entries. The whole ACL forms the key, and the value is empty."""
    return {_key(acl): ClusterEntry(acl_name(acl), "", acl) for acl in acls}


def may_be_anybody(principal: str) -> bool:
    """Return whether a principal is everybody, or a group, whose members no cluster knows."""
    return principal == EVERYBODY or principal.startswith(GROUP_PREFIX)


def acl_name(acl: AclBinding) -> str:
    """Return the words for an ACL in a message."""
    verb = "allows" if acl.permission == _ALLOW else "denies"
    operation = _OPERATIONS.get(acl.operation, f"operation {acl.operation}")
    kind = _RESOURCES.get(acl.resource_type, "resource")
    name = acl.resource_name + "*" * (acl.pattern_type == _PREFIXED)
    host = "" if acl.host == "*" else f" from {acl.host}"
    return f"the ACL that {verb} {acl.principal} {operation} on {kind} {name}{host}"


def of_quotas(quotas: Iterable[Quota]) -> dict[str, ClusterEntry[Quota]]:
    """Return quotas as entries, one for each limit of each entity."""
    return {
        _key(each.entity, each.name): ClusterEntry(
            f"quota {each.name} of {dict(each.entity)}", str(each.value), each
        )
        for each in quotas
    }


def of_users(users: Iterable[CopiedUser]) -> dict[str, ClusterEntry[CopiedUser]]:
    """Return SCRAM credentials as entries, one for each user and mechanism."""
    return {
        _key(each.user, each.mechanism): ClusterEntry(
            f"user {each.user}", sha256(json.encode(each)).hexdigest(), each
        )
        for each in users
    }


def of_description(
    description: ClusterDescription,
) -> dict[CopySubject, Mapping[str, ClusterEntry[Any]]]:
    """Return a cluster's settings, users, quotas and ACLs in one comparable form, grouped by their
    kind and then by a unique key."""
    return {
        CopySubject.SETTING: of_settings({"": description.settings}),
        CopySubject.GROUP_SETTING: of_settings(
            {each.name: each.settings for each in description.groups}
        ),
        CopySubject.USER: of_users(description.users),
        CopySubject.QUOTA: of_quotas(description.quotas),
        CopySubject.ACL: of_acls(description.acls),
    }


Made = Mapping[str, Collection[str]]
"""Maps the key of a setting, ACL, quota or user to the values that a mirror may have written for it
in the target cluster. The mirror records them in its journal topic before it writes them."""


def foreign[T](present: Mapping[str, ClusterEntry[T]], made: Made) -> dict[str, ClusterEntry[T]]:
    """Return, by name, the target cluster's settings, ACLs, quotas or users whose value no mirror
    has written, and which must therefore not be overwritten.

    A user's credentials for all SCRAM mechanisms have the same name. So an existing user does not
    get a second password for another mechanism either.
    """
    return {each.name: each for key, each in present.items() if each.value not in made.get(key, ())}


def was_written(values: Collection[str]) -> bool:
    """Return whether a setting, ACL, quota or user once existed in the target cluster, judging by
    the `values` that a mirror's journal has for it.

    A mirror that is only about to add an entry records the same value twice, so a repeated value
    proves nothing.
    """
    return bool(values) and len(set(values)) == len(values)


def change_text(is_in_source: bool, is_present: bool) -> str:
    """Return the end of a message about a setting, ACL, quota or user that differs between two
    clusters, such as "is not copied" or "has changed in the source". `is_present` says whether the
    target cluster has it."""
    if not is_present:
        return "is not copied"
    return "has changed in the source" if is_in_source else "is revoked in the source"


def kept_text(kept: ClusterEntry[Any], wanted: ClusterEntry[Any]) -> str:
    """Return the message that a setting, quota or user keeps the value that it already has in the
    target cluster (`kept`), although the source has another (`wanted`)."""
    if isinstance(kept.thing, CopiedUser):
        return f"{kept.name} exists, and keeps the password that it has here"
    return f"{kept.name} stays {kept.value}; the source has {wanted.value}"
