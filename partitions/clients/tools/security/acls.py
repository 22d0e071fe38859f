"""Lists, adds and removes ACLs, and formats them for `quorate acl`."""

from collections.abc import Iterable
from contextlib import suppress
from enum import IntEnum
from typing import Final

from metadata.cluster.acls import (
    Acl,
    AclFilter,
    AclOperation,
    AclPermission,
    AclResourceType,
    PatternType,
)
from metadata.cluster.settings.security import AUTHORIZER
from partitions.clients.kafka import ANY, CONTROLLER, Client, ClientError
from partitions.clients.kafka.acls import create_request, delete_request, describe_request
from partitions.clients.tools.admin.connecting import doing
from partitions.clients.tools.errors import Denied, Failed
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

STANDARD: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
_NOT_LISTED: Final[dict[int, str]] = {
    ErrorCode.SECURITY_DISABLED: f"ACLs are off: set {AUTHORIZER} on all brokers to {STANDARD}",
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: "listing the ACLs: you may not describe the cluster; "
    "that takes the permission DESCRIBE on it",
}


class AclsAreOff(Failed):
    """The cluster has no authorizer."""


async def listed(client: Client, wanted: AclFilter) -> list[Acl]:
    """Return the ACLs that match a filter. Raises AclsAreOff if the cluster has no authorizer."""
    with doing("listing the ACLs", takes="a broker that serves clients"):
        response = await client.request(ANY, describe_request(wanted), accept=_NOT_LISTED)
    if code := response.error_code:
        raise (AclsAreOff if code == ErrorCode.SECURITY_DISABLED else Denied)(_NOT_LISTED[code])
    return [_acl(resource, each) for resource in response.resources for each in resource.acls]


async def matching(client: Client, wanted: Iterable[AclFilter]) -> list[Acl]:
    """Return the ACLs that match any of the filters, without duplicates."""
    return list(dict.fromkeys([acl for each in wanted for acl in await listed(client, each)]))


async def count_of_user(client: Client, user: str) -> int:
    """Return how many ACLs name a user. It follows a change that has succeeded, so the result is 0
    if they cannot be listed."""
    with suppress(ClientError, Failed):
        return len(await listed(client, AclFilter(principal=f"User:{user}")))
    return 0


async def add(client: Client, acls: list[Acl]) -> None:
    """Add ACLs of one principal."""
    with doing(f"adding an ACL for {acls[0].principal}"):
        await client.request(CONTROLLER, create_request(acls), idempotent=True)


async def remove(client: Client, principal: str, wanted: Iterable[AclFilter]) -> list[Acl]:
    """Remove the ACLs that the filters select, and return them."""
    with doing(f"removing ACLs of {principal}"):
        response = await client.request(CONTROLLER, delete_request(wanted))
    return [_acl(each, each) for some in response.filter_results for each in some.matching_acls]


def _acl(
    on: wire.describe_acls.DescribeAclsResource | wire.delete_acls.DeleteAclsMatchingAcl,
    of: wire.describe_acls.AclDescription | wire.delete_acls.DeleteAclsMatchingAcl,
) -> Acl:
    resource = on.resource_type, on.resource_name, on.pattern_type
    return Acl(*resource, of.principal, of.host, of.operation, of.permission_type)


def described(acl: Acl) -> dict[str, str]:
    """Format an ACL as a row of `quorate acl list`."""
    return {
        "principal": acl.principal,
        "permission": word(AclPermission, acl.permission),
        "operation": word(AclOperation, acl.operation),
        "resource": word(AclResourceType, acl.resource_type),
        "name": acl.resource_name,
        "pattern": word(PatternType, acl.pattern_type),
        "host": acl.host,
    }


def word(kind: type[IntEnum], number: int) -> str:
    """Spell one of Kafka's codes as the commands do, such as `describe-configs`."""
    return next((x.name.lower().replace("_", "-") for x in kind if x == number), "unknown")
