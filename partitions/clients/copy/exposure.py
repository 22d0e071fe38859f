"""Decides whether the copy of a topic would be open to somebody whom its source keeps out.

What an operator has granted in the target is that operator's choice. So only these count:

- The source has ACLs on the topic, the target has none, and so lets everybody in.
- The source denies something that the target allows.
- The target still has an ALLOW or a password that a mirror wrote, and the source has revoked.
"""

from collections.abc import Collection, Iterable
from typing import Final, NamedTuple

from metadata.cluster.acls import (
    WILDCARD,
    AclOperation,
    AclPermission,
    AclResourceType,
    PatternType,
    network_of,
)
from metadata.cluster.settings.security import ALLOW_EVERYONE
from partitions.clients.copy.entries import EVERYBODY, acl_name, may_be_anybody
from partitions.clients.copy.model import AclBinding

OR_FLAG: Final = "or add --allow-unprotected"


class TopicAcls:
    """Finds the ACLs that match a topic, in a time that does not depend on the other ACLs."""

    def __init__(self, acls: Iterable[AclBinding]) -> None:
        self._by_pattern: dict[tuple[int, str], list[AclBinding]] = {}
        for acl in acls:
            if acl.resource_type == AclResourceType.TOPIC:
                self._by_pattern.setdefault((acl.pattern_type, acl.resource_name), []).append(acl)

    def of(self, topic: str) -> list[AclBinding]:
        patterns = [(PatternType.LITERAL, topic), (PatternType.LITERAL, WILDCARD)]
        patterns += [(PatternType.PREFIXED, topic[: end + 1]) for end in range(len(topic))]
        return [acl for pattern in patterns for acl in self._by_pattern.get(pattern, ())]


class TargetAccess(NamedTuple):
    """What decides, besides a topic's ACLs, who may use the topic in a target cluster."""

    revoked_acls: Collection[AclBinding] = ()
    """The ACLs that a mirror has written there, and that the source no longer has."""
    revoked_users: Collection[str] = ()
    """The users for whom a mirror has written a password that the source no longer has."""
    has_authorizer: bool = True
    allows_everyone: bool = False
    super_users: Collection[str] = ()


def exposure(
    there: Collection[AclBinding] | None, here: Collection[AclBinding], target: TargetAccess
) -> str | None:
    """Return why a topic would be more open in the target, with the cure, or None.

    `there` and `here` are the ACLs that match it in the source and in the target. `there` is None
    if the source does not show them.
    """
    if target.allows_everyone and not here and (there is None or there):
        return (
            f"it has no ACL here, so {ALLOW_EVERYONE} opens it to everybody, unlike in the source: "
            f"give it an ACL here, {OR_FLAG}"
        )
    allows = [acl for acl in here if acl.permission == AclPermission.ALLOW]
    for acl in there or ():
        if acl.permission == AclPermission.DENY and not _is_among(acl, here):
            # Kafka accepts a host's name, but no client ever matches it.
            has_effect = acl.host == WILDCARD or network_of(acl.host) is not None
            if has_effect and any(_may_overlap(acl, each) for each in allows):
                return f"this cluster lacks {acl_name(acl)}: deny that here too, {OR_FLAG}"
    for acl in allows:
        if acl in target.revoked_acls and not _is_among(acl, there or ()):
            return f"{acl_name(acl)} is revoked in the source: delete it here too, {OR_FLAG}"
    is_open = not target.has_authorizer or (target.allows_everyone and not here)
    for user in target.revoked_users:
        principal = f"User:{user}"
        is_allowed = any(_may_be_same(principal, each.principal) for each in allows)
        if is_open or is_allowed or principal in target.super_users:
            return (
                f"the password that user {user} has here is revoked in the source: change it or "
                f"delete the user here too, {OR_FLAG}"
            )
    return None


def _is_among(acl: AclBinding, others: Iterable[AclBinding]) -> bool:
    """Return whether one of the `others`, which match the same topic, says all that `acl` says."""
    return any(
        each.permission == acl.permission
        and each.principal in (acl.principal, EVERYBODY)
        and each.host in (acl.host, WILDCARD)
        and each.operation in (acl.operation, AclOperation.ALL)
        for each in others
    )


def _may_overlap(denial: AclBinding, allowance: AclBinding) -> bool:
    operations = {denial.operation, allowance.operation}
    is_same = len(operations) == 1 or AclOperation.ALL in operations
    return is_same and _may_be_same(denial.principal, allowance.principal)


def _may_be_same(one: str, other: str) -> bool:
    return one == other or may_be_anybody(one) or may_be_anybody(other)
