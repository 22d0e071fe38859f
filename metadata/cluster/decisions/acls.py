"""Adding and removing access rules (Kafka's CreateAcls and DeleteAcls)."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_address
from typing import Final

from metadata.cluster.access_rules import (
    WILDCARD,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    network_of,
)
from metadata.cluster.decisions.decision import Decision
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import ADDRESS_RANGES, SECURITY, require_level
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import Acl, AclSet

ACLS_MAX: Final = 10_000
"""Access rules of a cluster. Every broker has an index of them in memory."""
TEXT_CHARACTERS_MAX: Final = 1_000
"""Of a resource's name and of a principal."""
COMPARISONS_MAX: Final = 1_000_000
"""Rules times filters of one request, which takes a few tenths of a second on the event loop.
Filters for a single rule do not count."""
CLUSTER_NAME: Final = "kafka-cluster"


def create_acls(image: MetadataImage, rules: Sequence[Acl]) -> Decision[list[MetadataError | None]]:
    """Add the valid ones of `rules`, with one entry; the error of each. A rule that exists already
    is no error."""
    require_level(image, SECURITY, "access rules")
    added: dict[Acl, None] = {}
    errors: list[MetadataError | None] = []
    for rule in rules:
        try:
            _check(image, rule)
            if rule not in image.acls and rule not in added:
                if len(image.acls) + len(added) >= ACLS_MAX:
                    fault = f"a cluster has at most {ACLS_MAX} access rules: use prefixes"
                    raise MetadataError(ErrorCode.INVALID_REQUEST, fault)
                added[rule] = None
        except MetadataError as error:
            errors.append(error.with_traceback(None))  # it would hold the request
        else:
            errors.append(None)
    return Decision(tuple([AclSet(rule, exists=True) for rule in added]), errors)


def delete_acls(image: MetadataImage, filters: Sequence[AclFilter]) -> Decision[list[list[Acl]]]:
    """Remove the rules that the filters select, with one entry; the removed rules of each filter.
    A rule that several filters select belongs to the first one."""
    require_level(image, SECURITY, "access rules")
    scans = sum(not each.is_exact for each in filters)
    if scans * len(image.acls) > COMPARISONS_MAX:
        text = f"{scans} filters are too many for {len(image.acls)} rules: send several requests"
        raise MetadataError(ErrorCode.INVALID_REQUEST, text)
    removed: dict[Acl, None] = {}
    found: list[list[Acl]] = []
    for each in filters:
        found.append([rule for rule in each.select(image.acls) if rule not in removed])
        removed.update(dict.fromkeys(found[-1]))
    return Decision(tuple([AclSet(rule, exists=False) for rule in removed]), found)


def _check(image: MetadataImage, rule: Acl) -> None:
    fault = _fault(rule)
    if fault is not None:
        raise MetadataError(ErrorCode.INVALID_REQUEST, fault)
    if rule.host != WILDCARD and not _is_plain_address(rule.host):
        # Brokers of earlier releases would store such a rule, and never apply it.
        require_level(image, ADDRESS_RANGES, f"hosts such as {rule.host}")


def _fault(rule: Acl) -> str | None:
    """What is wrong with a new rule."""
    for name, value, allowed in (
        ("resource_type", rule.resource_type, tuple(ResourceType)),
        ("pattern_type", rule.pattern_type, tuple(PatternType)),
        ("operation", rule.operation, tuple(Operation)),
        ("permission_type", rule.permission, tuple(Permission)),
    ):
        if value not in allowed:
            return f"{name} {value} is not possible in a rule"
    for name, text in (("resource_name", rule.resource_name), ("principal", rule.principal)):
        if not 0 < len(text) <= TEXT_CHARACTERS_MAX:
            return f"{name} has {len(text)} characters, not 1 to {TEXT_CHARACTERS_MAX}"
    if rule.resource_type == ResourceType.CLUSTER and rule.resource_name != CLUSTER_NAME:
        return f"the only cluster is called {CLUSTER_NAME}"
    if ":" not in rule.principal:
        return f"principal {rule.principal[:80]!r} has no type: did you mean User:NAME?"
    if rule.host != WILDCARD and (len(rule.host) > 80 or network_of(rule.host) is None):
        return (
            f"host {rule.host[:80]!r} is neither an IP address nor {WILDCARD} nor a range such as "
            "10.0.0.0/8: the rule would never apply"
        )
    return None


def _is_plain_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True
