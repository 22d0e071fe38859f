"""Lists, adds and removes access rules, and puts them in the words of `quorate acl`."""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import Final

from metadata.cluster.access_rules import (
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
)
from metadata.cluster.records import Acl
from partitions import wire
from partitions.client import ANY, CONTROLLER, Client
from partitions.errors import ErrorCode
from partitions.tools.admin.connecting import doing
from partitions.tools.errors import Denied, Failed

AUTHORIZER: Final = "authorizer.class.name"
STANDARD: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
_NOT_LISTED: Final[dict[int, str]] = {
    ErrorCode.SECURITY_DISABLED: f"access rules are off: set {AUTHORIZER} on all brokers to "
    f"{STANDARD}",
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: "listing the rules: you may not describe the cluster",
}


class RulesAreOff(Failed):
    """The cluster has no authorizer."""


async def listed(client: Client, wanted: AclFilter) -> list[Acl]:
    """The rules that a filter selects."""
    request = wire.describe_acls.DescribeAclsRequest(
        resource_type_filter=wanted.resource_type,
        resource_name_filter=wanted.resource_name,
        pattern_type_filter=wanted.pattern_type,
        principal_filter=wanted.principal,
        host_filter=wanted.host,
        operation=wanted.operation,
        permission_type=wanted.permission,
    )
    with doing("listing the rules", takes="a broker that serves clients"):
        response = await client.request(ANY, request, accept=_NOT_LISTED)
    if code := response.error_code:
        raise (RulesAreOff if code == ErrorCode.SECURITY_DISABLED else Denied)(_NOT_LISTED[code])
    return [_rule(resource, each) for resource in response.resources for each in resource.acls]


async def matching(client: Client, wanted: Iterable[AclFilter]) -> list[Acl]:
    """The rules that any of the filters selects."""
    return list(dict.fromkeys([rule for each in wanted for rule in await listed(client, each)]))


async def add(client: Client, rules: list[Acl]) -> None:
    """Add rules of one principal."""
    creations = [
        wire.create_acls.AclCreation(
            resource_type=each.resource_type,
            resource_name=each.resource_name,
            resource_pattern_type=each.pattern_type,
            principal=each.principal,
            host=each.host,
            operation=each.operation,
            permission_type=each.permission,
        )
        for each in rules
    ]
    request = wire.create_acls.CreateAclsRequest(creations=creations)
    with doing(f"adding a rule for {rules[0].principal}"):
        await client.request(CONTROLLER, request, idempotent=True)


async def remove(client: Client, principal: str, wanted: Iterable[AclFilter]) -> list[Acl]:
    """Remove the rules that the filters select, and return them."""
    filters = [
        wire.delete_acls.DeleteAclsFilter(
            resource_type_filter=each.resource_type,
            resource_name_filter=each.resource_name,
            pattern_type_filter=each.pattern_type,
            principal_filter=each.principal,
            host_filter=each.host,
            operation=each.operation,
            permission_type=each.permission,
        )
        for each in wanted
    ]
    with doing(f"removing rules of {principal}"):
        response = await client.request(
            CONTROLLER, wire.delete_acls.DeleteAclsRequest(filters=filters)
        )
    return [_rule(each, each) for some in response.filter_results for each in some.matching_acls]


def _rule(
    on: wire.describe_acls.DescribeAclsResource | wire.delete_acls.DeleteAclsMatchingAcl,
    of: wire.describe_acls.AclDescription | wire.delete_acls.DeleteAclsMatchingAcl,
) -> Acl:
    resource = on.resource_type, on.resource_name, on.pattern_type
    return Acl(*resource, of.principal, of.host, of.operation, of.permission_type)


def described(rule: Acl) -> dict[str, str]:
    """A rule as a row of `quorate acl list`."""
    return {
        "principal": rule.principal,
        "permission": _word(Permission, rule.permission),
        "operation": _word(Operation, rule.operation),
        "resource": _word(ResourceType, rule.resource_type),
        "name": rule.resource_name,
        "pattern": _word(PatternType, rule.pattern_type),
        "host": rule.host,
    }


def _word(kind: type[IntEnum], number: int) -> str:
    return next((x.name.lower().replace("_", "-") for x in kind if x == number), "unknown")
