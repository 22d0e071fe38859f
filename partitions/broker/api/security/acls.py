"""Handles CreateAcls (30), DescribeAcls (29) and DeleteAcls (31).

The controller decides on changes, and an item that is listed twice is forwarded once. Without an
authorizer all three return SECURITY_DISABLED, because ACLs that are not enforced would be
misleading.
"""

from collections.abc import Mapping
from functools import partial
from typing import Any

from metadata.cluster.acls import Acl, AclFilter, acl_text
from metadata.cluster.quorum.controller_operations import CREATE_ACLS, DELETE_ACLS
from partitions.broker.api.framework.context import (
    Answer,
    CancellablePending,
    RequestContext,
    guarded,
)
from partitions.broker.api.framework.controller_calls import RequestItems, fail
from partitions.broker.api.framework.gather import TIMEOUT_MS_MAX
from partitions.broker.api.security.services import SecurityServices
from partitions.broker.pending import Pending
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import create_acls, delete_acls, describe_acls


def _require_acls(services: SecurityServices) -> None:
    if not services.access.authorizer.has_acls:
        raise KafkaError(
            ErrorCode.SECURITY_DISABLED,
            "no authorizer is configured: set authorizer.class.name to "
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer on all brokers",
        )


def create(
    services: SecurityServices, context: RequestContext, request: create_acls.CreateAclsRequest
) -> Answer[create_acls.CreateAclsResponse]:
    """Add the requested ACLs. An ACL that already exists is not an error."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    _require_acls(services)
    items = RequestItems[create_acls.AclCreationResult]()
    answers: dict[Acl, create_acls.AclCreationResult] = {}
    results = []
    for each in request.creations:
        acl = Acl(
            each.resource_type,
            each.resource_name,
            each.resource_pattern_type,
            each.principal,
            each.host,
            each.operation,
            each.permission_type,
        )
        if acl not in answers:
            answers[acl] = create_acls.AclCreationResult(error_code=0)
            items.ask(answers[acl], {"acl": list(acl)}, acl_text(acl))
        results.append(answers[acl])
    body = create_acls.CreateAclsResponse(results=results)
    forward = partial(services.calls.forward, context, CREATE_ACLS, {}, items, body, TIMEOUT_MS_MAX)
    if services.image().acls:
        return forward()
    pending = CancellablePending[create_acls.CreateAclsResponse]()

    def found(nodes: list[int]) -> None:
        if nodes:
            text = (
                f"authorizer.class.name is not set on broker {', '.join(map(str, nodes))}: set it "
                "on all brokers before you create the first ACL"
            )
            items.refuse_after(0, ErrorCode.SECURITY_DISABLED, text)
        answer = forward()
        if isinstance(answer, Pending):
            answer.then(pending.resolve)
        else:
            pending.resolve(body)

    services.missing_authorizers.find(guarded(context, found))
    return pending


def refuse_create(
    context: RequestContext, request: create_acls.CreateAclsRequest, error: KafkaError
) -> create_acls.CreateAclsResponse:
    """Build a response in which every requested ACL has this error."""
    return create_acls.CreateAclsResponse(
        results=[
            create_acls.AclCreationResult(error_code=error.code.value, error_message=error.message)
            for _ in request.creations
        ]
    )


def _filter(request: describe_acls.DescribeAclsRequest | delete_acls.DeleteAclsFilter) -> AclFilter:
    """Convert a request's ACL filter, or raise INVALID_REQUEST if it is malformed."""
    wanted = AclFilter(
        request.resource_type_filter,
        request.resource_name_filter,
        request.pattern_type_filter,
        request.principal_filter,
        request.host_filter,
        request.operation,
        request.permission_type,
    )
    if wanted.fault is not None:
        raise KafkaError(ErrorCode.INVALID_REQUEST, wanted.fault)
    return wanted


def describe(
    services: SecurityServices, context: RequestContext, request: describe_acls.DescribeAclsRequest
) -> Answer[describe_acls.DescribeAclsResponse]:
    """List the ACLs that match the request's filter, grouped by resource pattern."""
    services.access.require(context, Operation.DESCRIBE, CLUSTER)
    _require_acls(services)
    found: dict[tuple[int, str, int], list[describe_acls.AclDescription]] = {}
    for acl in sorted(_filter(request).select(services.image().acls)):
        shown = describe_acls.AclDescription(
            principal=acl.principal,
            host=acl.host,
            operation=acl.operation,
            permission_type=acl.permission,
        )
        pattern = (acl.resource_type, acl.resource_name, acl.pattern_type)
        found.setdefault(pattern, []).append(shown)
    resources = [
        describe_acls.DescribeAclsResource(
            resource_type=kind, resource_name=name, pattern_type=pattern_type, acls=acls
        )
        for (kind, name, pattern_type), acls in found.items()
    ]
    return describe_acls.DescribeAclsResponse(error_code=0, error_message=None, resources=resources)


def delete(
    services: SecurityServices, context: RequestContext, request: delete_acls.DeleteAclsRequest
) -> Answer[delete_acls.DeleteAclsResponse]:
    """Remove the ACLs that match each filter, and return them."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    _require_acls(services)
    items = RequestItems[delete_acls.DeleteAclsFilterResult]()
    answers: dict[AclFilter, delete_acls.DeleteAclsFilterResult] = {}
    results = []
    for each in request.filters:
        answer = delete_acls.DeleteAclsFilterResult(
            error_code=0, error_message=None, matching_acls=[]
        )
        try:
            wanted = _filter(each)
            if wanted not in answers:
                answers[wanted] = answer
                items.ask(answer, {"filter": list(wanted)}, acl_text(wanted))
            results.append(answers[wanted])
        except KafkaError as error:
            fail(answer, error.code, error.message)
            results.append(answer)
    body = delete_acls.DeleteAclsResponse(filter_results=results)
    return services.calls.forward(
        context, DELETE_ACLS, {}, items, body, TIMEOUT_MS_MAX, _show_removed
    )


def _show_removed(answer: delete_acls.DeleteAclsFilterResult, values: Mapping[str, Any]) -> None:
    answer.matching_acls = [
        delete_acls.DeleteAclsMatchingAcl(
            error_code=0,
            error_message=None,
            resource_type=acl.resource_type,
            resource_name=acl.resource_name,
            pattern_type=acl.pattern_type,
            principal=acl.principal,
            host=acl.host,
            operation=acl.operation,
            permission_type=acl.permission,
        )
        for acl in (Acl(*fields) for fields in values.get("removed", ()))
    ]


def refuse_delete(
    context: RequestContext, request: delete_acls.DeleteAclsRequest, error: KafkaError
) -> delete_acls.DeleteAclsResponse:
    """Build a response in which every requested filter has this error."""
    return delete_acls.DeleteAclsResponse(
        filter_results=[
            delete_acls.DeleteAclsFilterResult(
                error_code=error.code.value, error_message=error.message, matching_acls=[]
            )
            for _ in request.filters
        ]
    )
