"""Builds the requests that list, add and remove ACLs."""

from collections.abc import Iterable

from metadata.cluster.acls import Acl, AclFilter
from partitions.protocol import wire


def describe_request(wanted: AclFilter) -> wire.describe_acls.DescribeAclsRequest:
    return wire.describe_acls.DescribeAclsRequest(
        resource_type_filter=wanted.resource_type,
        resource_name_filter=wanted.resource_name,
        pattern_type_filter=wanted.pattern_type,
        principal_filter=wanted.principal,
        host_filter=wanted.host,
        operation=wanted.operation,
        permission_type=wanted.permission,
    )


def create_request(acls: Iterable[Acl]) -> wire.create_acls.CreateAclsRequest:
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
        for each in acls
    ]
    return wire.create_acls.CreateAclsRequest(creations=creations)


def delete_request(wanted: Iterable[AclFilter]) -> wire.delete_acls.DeleteAclsRequest:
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
    return wire.delete_acls.DeleteAclsRequest(filters=filters)
