"""Checks permissions. Every handler calls these checks before it accesses a resource."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from metadata.cluster.acls import OPERATIONS_ON
from partitions.broker.api.framework.context import RequestContext
from partitions.broker.security import (
    CLUSTER,
    AuditLog,
    Authorizer,
    Operation,
    Resource,
    group_resource,
    topic_resource,
)
from partitions.broker.security.authorizer import ResourceKind
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.boundary import Boundary

REFUSALS: Final[Mapping[ResourceKind, ErrorCode]] = {
    ResourceKind.TOPIC: ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ResourceKind.GROUP: ErrorCode.GROUP_AUTHORIZATION_FAILED,
    ResourceKind.TRANSACTIONAL_ID: ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    ResourceKind.CLUSTER: ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
}
PLACE: Final = "check of rights"
NOT_ASKED = -(2**31)
"""A response has this value in place of the authorized operations if the client did not request
them."""


@dataclass(slots=True)
class Access:
    """Asks the authorizer, and records refusals in the audit log. A check that raises denies."""

    authorizer: Authorizer
    audit: AuditLog
    boundary: Boundary

    def is_allowed(self, context: RequestContext, operation: Operation, resource: Resource) -> bool:
        """Check a permission without logging a refusal, for lists and authorized operations."""
        try:
            return self.authorizer.authorize(context, operation, resource)
        except Exception as error:
            self.boundary.contain(PLACE, error)
            return False

    def is_any_allowed(
        self, context: RequestContext, operation: Operation, kind: ResourceKind
    ) -> bool:
        """Return whether the client may perform the operation on at least one resource of this
        kind."""
        try:
            return self.authorizer.authorize_any(context, operation, kind)
        except Exception as error:
            self.boundary.contain(PLACE, error)
            return False

    def may_access(self, context: RequestContext, operation: Operation, resource: Resource) -> bool:
        """Check a permission on a resource that the client has named, and record a refusal in the
        audit log."""
        allowed = self.is_allowed(context, operation, resource)
        if not allowed:
            self.audit.refused(context, operation, resource)
        return allowed

    def require(self, context: RequestContext, operation: Operation, *resources: Resource) -> None:
        """Raise KafkaError unless the operation is allowed on at least one of the resources. The
        error and the audit log refer to the last one."""
        for each in resources:
            if self.is_allowed(context, operation, each):
                return
        self.audit.refused(context, operation, resources[-1])
        raise refusal(operation, resources[-1])

    def operations_on_cluster(self, context: RequestContext) -> int:
        """Return the client's allowed operations on the cluster as a bit field (KIP-430), or 0 if
        it may not describe the cluster."""
        if not self.is_allowed(context, Operation.DESCRIBE, CLUSTER):
            return 0
        return self._bits(context, CLUSTER)

    def operations_on_topic(self, context: RequestContext, name: str) -> int:
        """Return the client's allowed operations on a topic as a bit field (KIP-430)."""
        return self._bits(context, topic_resource(name))

    def operations_on_group(self, context: RequestContext, group_id: str) -> int:
        """Return the client's allowed operations on a group as a bit field (KIP-430)."""
        return self._bits(context, group_resource(group_id))

    def _bits(self, context: RequestContext, resource: Resource) -> int:
        operations = OPERATIONS_ON[resource.kind]
        allowed = [each for each in operations if self.is_allowed(context, each, resource)]
        return sum(1 << each for each in allowed)


def refusal(operation: Operation, resource: Resource) -> KafkaError:
    """Build the authorization error for a client that may not perform the operation on the
    resource."""
    kind = resource.kind
    # Leave out the resource's name: a client that used the topic's id may not know it.
    text = f"{operation.name} on this {kind.name.lower()} is not allowed"
    return KafkaError(REFUSALS[kind], text)
