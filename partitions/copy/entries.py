"""Gives settings, ACLs, quotas and users one form, in which they are compared and copied.

Journals of mirrors store the keys and values, so their form stays.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from hashlib import sha256
from typing import Final, Generic, NamedTuple, TypeVar

from msgspec import json

from metadata.cluster.acls import AclOperation, AclResourceType
from partitions.copy.model import AclBinding, ClusterDescription, CopiedUser, CopySubject, Quota

T_co = TypeVar("T_co", covariant=True)

_RESOURCES: Final = {each.value: each.name.lower() for each in AclResourceType}
_OPERATIONS: Final = {each.value: each.name for each in AclOperation}
_ALLOW: Final = 3
_PREFIXED: Final = 4


class ClusterEntry(NamedTuple, Generic[T_co]):
    """One thing that a cluster has under a key."""

    name: str
    """Messages call it by this name."""
    value: str
    """For a user this is a digest, from which no password can be guessed without the salt."""
    thing: T_co


def _key(*parts: object) -> str:
    return json.encode(parts).decode()


def of_settings(
    by_group: Mapping[str, Mapping[str, str]],
) -> dict[str, ClusterEntry[tuple[str, str]]]:
    """The cluster's own settings are those of the group without a name."""
    return {
        _key(group, key): ClusterEntry(
            f"group {group}: {key}" if group else f"cluster: {key}", value, (group, key)
        )
        for group, own in by_group.items()
        for key, value in own.items()
    }


def of_acls(acls: Iterable[AclBinding]) -> dict[str, ClusterEntry[AclBinding]]:
    """An ACL is its own key, and has no value."""
    return {_key(acl): ClusterEntry(_acl_name(acl), "", acl) for acl in acls}


def _acl_name(acl: AclBinding) -> str:
    verb = "allows" if acl.permission == _ALLOW else "denies"
    operation = _OPERATIONS.get(acl.operation, f"operation {acl.operation}")
    kind = _RESOURCES.get(acl.resource_type, "resource")
    name = acl.resource_name + "*" * (acl.pattern_type == _PREFIXED)
    host = "" if acl.host == "*" else f" from {acl.host}"
    return f"the ACL that {verb} {acl.principal} {operation} on {kind} {name}{host}"


def of_quotas(quotas: Iterable[Quota]) -> dict[str, ClusterEntry[Quota]]:
    """Each limit of an entity is an entry."""
    return {
        _key(each.entity, each.name): ClusterEntry(
            f"quota {each.name} of {dict(each.entity)}", str(each.value), each
        )
        for each in quotas
    }


def of_users(users: Iterable[CopiedUser]) -> dict[str, ClusterEntry[CopiedUser]]:
    """Each mechanism of a user is an entry."""
    return {
        _key(each.user, each.mechanism): ClusterEntry(
            f"user {each.user}", sha256(json.encode(each)).hexdigest(), each
        )
        for each in users
    }


def of_description(
    description: ClusterDescription,
) -> dict[CopySubject, Mapping[str, ClusterEntry[object]]]:
    """Return all entries of a cluster."""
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
"""The values that a mirror may have written, by key."""


def foreign(present: Mapping[str, ClusterEntry[T_co]], made: Made) -> dict[str, ClusterEntry[T_co]]:
    """Return by name the entries that no mirror has made. All mechanisms of a user have one name,
    so a user who was there does not get a second password either."""
    return {each.name: each for key, each in present.items() if each.value not in made.get(key, ())}


def was_written(values: Collection[str]) -> bool:
    """Do these values of `Made` show that the entry has existed? One that is about to be added has
    its value twice."""
    return bool(values) and len(set(values)) == len(values)


def change_text(is_in_source: bool, is_present: bool) -> str:
    """Say how an entry differs from that of the source, after its name."""
    if not is_present:
        return "is not copied"
    return "has changed in the source" if is_in_source else "is revoked in the source"


def kept_text(kept: ClusterEntry[object], wanted: ClusterEntry[object]) -> str:
    """Return the sentence for an entry that the target has with a value of its own."""
    if isinstance(kept.thing, CopiedUser):
        return f"{kept.name} exists, and keeps the password that it has here"
    return f"{kept.name} stays {kept.value}; the source has {wanted.value}"
