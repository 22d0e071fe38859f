"""Authentication, authorization, the audit log and quotas of Kafka clients.

- `authorizer` has principals, resources and the interface of authorizers. Its `AllowAll` serves
  clusters that only their network protects. `acls` implements Kafka's ACLs.
- `sasl` authenticates connections. `certificates` derives principals from client certificates.
- `ldap_server` and `kerberos` check credentials and block, so the broker runs them in threads. The
  other modules do no I/O. `ldap_accounts` tells a disabled account from a locked one.
- `audit` logs refusals, failed authentications and administrative requests.
- `quotas` throttles clients and new connections.

Every handler asks `partitions.broker.api.framework.authorization` once per resource, before it
accesses the resource; refusals are logged there. Lists leave out resources that the caller may not
describe, and other requests are refused with the resource's own error code.

Start reading at `authorizer.Authorizer`.
"""

from partitions.broker.security.acls import AclAuthorizer
from partitions.broker.security.audit import AuditLog
from partitions.broker.security.authorizer import (
    ANONYMOUS,
    CLUSTER,
    AllowAll,
    Authorizer,
    Caller,
    Operation,
    Principal,
    Resource,
    ResourceKind,
    group_resource,
    topic_resource,
    transaction_resource,
)

__all__ = [
    "ANONYMOUS",
    "CLUSTER",
    "AclAuthorizer",
    "AllowAll",
    "AuditLog",
    "Authorizer",
    "Caller",
    "Operation",
    "Principal",
    "Resource",
    "ResourceKind",
    "group_resource",
    "topic_resource",
    "transaction_resource",
]
