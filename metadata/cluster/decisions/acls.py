"""Adding and removing ACLs (Kafka's CreateAcls and DeleteAcls)."""

from collections.abc import Sequence
from ipaddress import ip_address
from typing import Final

from metadata.cluster.acls import (
    WILDCARD,
    Acl,
    AclFilter,
    AclOperation,
    AclPermission,
    AclResourceType,
    PatternType,
    network_of,
)
from metadata.cluster.decisions.decision import Decision
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import ADDRESS_RANGES, SECURITY, require_level
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import AclSet

ACLS_MAX: Final = 10_000
"""A cluster has at most this many ACLs, because every broker indexes them in memory."""
TOO_MANY_ACLS: Final = f"a cluster can have at most {ACLS_MAX} ACLs: use prefixes"
TEXT_CHARACTERS_MAX: Final = 1_000
"""The longest resource name or principal of an ACL."""
COMPARISONS_MAX: Final = 1_000_000
"""The limit on the number of ACLs times the filters of one request, so that it blocks the event
loop for a few tenths of a second at most. Filters for a single ACL do not count."""
CLUSTER_NAME: Final = "kafka-cluster"


def create_acls(image: MetadataImage, acls: Sequence[Acl]) -> Decision[list[MetadataError | None]]:
    """Add the valid ACLs in one entry. The result has an error or None for each ACL. Adding an
    existing ACL is no error."""
    require_level(image, SECURITY, "ACLs")
    added: dict[Acl, None] = {}
    errors: list[MetadataError | None] = []
    for acl in acls:
        try:
            _check(image, acl)
            if acl not in image.acls and acl not in added:
                if len(image.acls) + len(added) >= ACLS_MAX:
                    raise MetadataError(ErrorCode.INVALID_REQUEST, TOO_MANY_ACLS)
                added[acl] = None
        except MetadataError as error:
            errors.append(error.with_traceback(None))  # it would hold the request
        else:
            errors.append(None)
    return Decision(tuple([AclSet(acl, exists=True) for acl in added]), errors)


def delete_acls(image: MetadataImage, filters: Sequence[AclFilter]) -> Decision[list[list[Acl]]]:
    """Remove the ACLs that the filters select, in one entry. The result lists the removed ACLs for
    each filter; an ACL that several filters select is listed under the first."""
    require_level(image, SECURITY, "ACLs")
    scans = sum(not each.is_exact for each in filters)
    if scans * len(image.acls) > COMPARISONS_MAX:
        text = f"{scans} filters are too many for {len(image.acls)} ACLs: send several requests"
        raise MetadataError(ErrorCode.INVALID_REQUEST, text)
    removed: dict[Acl, None] = {}
    found: list[list[Acl]] = []
    for each in filters:
        found.append([acl for acl in each.select(image.acls) if acl not in removed])
        removed.update(dict.fromkeys(found[-1]))
    return Decision(tuple([AclSet(acl, exists=False) for acl in removed]), found)


def _check(image: MetadataImage, acl: Acl) -> None:
    fault = acl_fault(acl)
    if fault is not None:
        raise MetadataError(ErrorCode.INVALID_REQUEST, fault)
    if acl.host != WILDCARD and not _is_plain_address(acl.host):
        # Brokers of earlier releases would store such an ACL, and never apply it.
        require_level(image, ADDRESS_RANGES, f"hosts such as {acl.host}")


def acl_fault(acl: Acl) -> str | None:
    """Return why a new ACL is invalid, or None if it is valid."""
    for name, value, allowed in (
        ("resource_type", acl.resource_type, tuple(AclResourceType)),
        ("pattern_type", acl.pattern_type, tuple(PatternType)),
        ("operation", acl.operation, tuple(AclOperation)),
        ("permission_type", acl.permission, tuple(AclPermission)),
    ):
        if value not in allowed:
            return f"{name} {value} is not possible in an ACL"
    for name, text in (("resource_name", acl.resource_name), ("principal", acl.principal)):
        if not 0 < len(text) <= TEXT_CHARACTERS_MAX:
            return f"{name} has {len(text)} characters, not 1 to {TEXT_CHARACTERS_MAX}"
    if acl.resource_type == AclResourceType.CLUSTER and acl.resource_name != CLUSTER_NAME:
        return f"the only cluster is called {CLUSTER_NAME}"
    if ":" not in acl.principal:
        return f"principal {acl.principal[:80]!r} has no type: did you mean User:NAME?"
    if acl.host != WILDCARD and (len(acl.host) > 80 or network_of(acl.host) is None):
        return (
            f"host {acl.host[:80]!r} is neither an IP address nor {WILDCARD} nor a range such as "
            "10.0.0.0/8: the ACL would never apply"
        )
    return None


def _is_plain_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True
