"""Permission checks: every handler calls them before it accesses a resource."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from partitions.api.framework.context import RequestContext
from partitions.errors import ErrorCode, KafkaError
from partitions.security import (
    CLUSTER,
    AuditLog,
    Authorizer,
    Operation,
    Resource,
    group_resource,
    topic_resource,
)
from partitions.security.authorizer import ResourceKind
from raftlog.boundary import Boundary

REFUSALS: Final[Mapping[ResourceKind, ErrorCode]] = {
    ResourceKind.TOPIC: ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ResourceKind.GROUP: ErrorCode.GROUP_AUTHORIZATION_FAILED,
    ResourceKind.TRANSACTIONAL_ID: ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    ResourceKind.CLUSTER: ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
}
PLACE: Final = "check of rights"
NOT_ASKED = -(2**31)
"""In place of authorized operations."""

_CLUSTER_OPERATIONS = (
    Operation.CREATE,
    Operation.ALTER,
    Operation.DESCRIBE,
    Operation.CLUSTER_ACTION,
    Operation.DESCRIBE_CONFIGS,
    Operation.ALTER_CONFIGS,
    Operation.IDEMPOTENT_WRITE,
)
_TOPIC_OPERATIONS = (
    Operation.READ,
    Operation.WRITE,
    Operation.CREATE,
    Operation.DELETE,
    Operation.ALTER,
    Operation.DESCRIBE,
    Operation.DESCRIBE_CONFIGS,
    Operation.ALTER_CONFIGS,
)
_GROUP_OPERATIONS = (
    Operation.READ,
    Operation.DELETE,
    Operation.DESCRIBE,
    Operation.DESCRIBE_CONFIGS,
    Operation.ALTER_CONFIGS,
)


@dataclass(slots=True)
class Access:
    """Asks the authorizer, and records refusals in the audit log. A check that fails denies."""

    authorizer: Authorizer
    audit: AuditLog
    boundary: Boundary

    def is_allowed(self, context: RequestContext, operation: Operation, resource: Resource) -> bool:
        """For responses that omit resources without permission, and for authorized operations."""
        try:
            return self.authorizer.authorize(context, operation, resource)
        except Exception as error:
            self.boundary.contain(PLACE, error)
            return False

    def is_any_allowed(
        self, context: RequestContext, operation: Operation, kind: ResourceKind
    ) -> bool:
        """Is the operation allowed on some resource of this kind?"""
        try:
            return self.authorizer.authorize_any(context, operation, kind)
        except Exception as error:
            self.boundary.contain(PLACE, error)
            return False

    def may_access(self, context: RequestContext, operation: Operation, resource: Resource) -> bool:
        """For a resource that the client names: a refusal is logged."""
        allowed = self.is_allowed(context, operation, resource)
        if not allowed:
            self.audit.refused(context, operation, resource)
        return allowed

    def require(self, context: RequestContext, operation: Operation, *resources: Resource) -> None:
        """Raise the last resource's KafkaError unless the operation is allowed on one of them. The
        refusal is logged."""
        for each in resources:
            if self.is_allowed(context, operation, each):
                return
        self.audit.refused(context, operation, resources[-1])
        raise refusal(operation, resources[-1])

    def operations_on_cluster(self, context: RequestContext) -> int:
        """The allowed operations as a bit field (KIP-430); 0 if the caller may not describe it."""
        if not self.is_allowed(context, Operation.DESCRIBE, CLUSTER):
            return 0
        return self._bits(context, CLUSTER, _CLUSTER_OPERATIONS)

    def operations_on_topic(self, context: RequestContext, name: str) -> int:
        """The same for a topic."""
        return self._bits(context, topic_resource(name), _TOPIC_OPERATIONS)

    def operations_on_group(self, context: RequestContext, group_id: str) -> int:
        """The same for a group."""
        return self._bits(context, group_resource(group_id), _GROUP_OPERATIONS)

    def _bits(
        self, context: RequestContext, resource: Resource, operations: Iterable[Operation]
    ) -> int:
        allowed = [each for each in operations if self.is_allowed(context, each, resource)]
        return sum(1 << each for each in allowed)


def refusal(operation: Operation, resource: Resource) -> KafkaError:
    """The error of a client without permission."""
    kind = resource.kind
    # without its name: a client that uses the id may not know it
    text = f"{operation.name} on this {kind.name.lower()} is not allowed"
    return KafkaError(REFUSALS[kind], text)
