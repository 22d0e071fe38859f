"""Principals, authorizers, authentication (`sasl`), names from certificates, and quotas.

Every handler asks `partitions.api.framework.authorization` once per resource, before it accesses
it: refusals are logged there. Lists leave out resources that the caller may not describe; other
requests are refused with the resource's own error code. `AllowAll` is the authorizer of clusters
that only their network protects, and `AclAuthorizer` has Kafka's ACLs. `AuditLog` records
refusals, failed authentications and administrative requests. `ldap_server` and `kerberos` check
authentication and block, so the host runs them in threads; the others do no I/O. Start reading at
`authorizer.Authorizer`.
"""

from __future__ import annotations

from partitions.security.acls import AclAuthorizer
from partitions.security.audit import AuditLog
from partitions.security.authorizer import (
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
