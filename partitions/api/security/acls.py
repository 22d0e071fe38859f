"""CreateAcls (30), DescribeAcls (29) and DeleteAcls (31): access rules.

The controller decides on changes, and an item that is listed twice is asked once. Without an
authorizer all three answer SECURITY_DISABLED: rules that do not apply would be misleading.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from metadata.cluster.access_rules import AclFilter, rule_text
from metadata.cluster.records import Acl
from metadata.quorum.controller_operations import CREATE_ACLS, DELETE_ACLS
from partitions import wire
from partitions.api.framework.context import Answer, Body, RequestContext
from partitions.api.framework.controller_calls import Items, fail
from partitions.api.framework.gather import TIMEOUT_MS_MAX
from partitions.api.security.services import SecurityServices
from partitions.errors import ErrorCode, KafkaError
from partitions.security import CLUSTER, Operation

_C = wire.messages(wire.ApiKey.CREATE_ACLS)
_D = wire.messages(wire.ApiKey.DESCRIBE_ACLS)
_X = wire.messages(wire.ApiKey.DELETE_ACLS)


def _require_rules(services: SecurityServices) -> None:
    if not services.access.authorizer.has_rules:
        raise KafkaError(
            ErrorCode.SECURITY_DISABLED,
            "no authorizer is configured: set authorizer.class.name to "
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer on all brokers",
        )


def create(services: SecurityServices, context: RequestContext, request: Any) -> Answer:
    """Add rules; those that exist already are no error."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    _require_rules(services)
    items, answers = Items(), dict[Acl, Any]()
    results = []
    for each in request.creations:
        rule = Acl(
            each.resource_type,
            each.resource_name,
            each.resource_pattern_type,
            each.principal,
            each.host,
            each.operation,
            each.permission_type,
        )
        if rule not in answers:
            answers[rule] = _C.AclCreationResult(error_code=0)
            items.ask(answers[rule], {"acl": list(rule)}, rule_text(rule))
        results.append(answers[rule])
    body = _C.CreateAclsResponse(results=results)
    return services.calls.forward(context, CREATE_ACLS, {}, items, body, TIMEOUT_MS_MAX)


def refuse_create(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for every rule."""
    return _C.CreateAclsResponse(
        results=[
            _C.AclCreationResult(error_code=error.code.value, error_message=error.message)
            for _ in request.creations
        ]
    )


def _filter(request: Any) -> AclFilter:
    """The filter in a request; raises KafkaError."""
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


def describe(services: SecurityServices, context: RequestContext, request: Any) -> Answer:
    """The rules that match a filter, by resource pattern."""
    services.access.require(context, Operation.DESCRIBE, CLUSTER)
    _require_rules(services)
    found: dict[tuple[int, str, int], list[Any]] = {}
    for rule in sorted(_filter(request).select(services.image().acls)):
        shown = _D.AclDescription(
            principal=rule.principal,
            host=rule.host,
            operation=rule.operation,
            permission_type=rule.permission,
        )
        pattern = (rule.resource_type, rule.resource_name, rule.pattern_type)
        found.setdefault(pattern, []).append(shown)
    resources = [
        _D.DescribeAclsResource(
            resource_type=kind, resource_name=name, pattern_type=pattern_type, acls=acls
        )
        for (kind, name, pattern_type), acls in found.items()
    ]
    return _D.DescribeAclsResponse(error_code=0, error_message=None, resources=resources)


def refuse_describe(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error, without rules."""
    return _D.DescribeAclsResponse(
        error_code=error.code.value, error_message=error.message, resources=[]
    )


def delete(services: SecurityServices, context: RequestContext, request: Any) -> Answer:
    """Remove the rules that match each filter, and return them."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    _require_rules(services)
    items, answers = Items(), dict[AclFilter, Any]()
    results = []
    for each in request.filters:
        answer = _X.DeleteAclsFilterResult(error_code=0, error_message=None, matching_acls=[])
        try:
            wanted = _filter(each)
            if wanted not in answers:
                answers[wanted] = answer
                items.ask(answer, {"filter": list(wanted)}, rule_text(wanted))
            results.append(answers[wanted])
        except KafkaError as error:
            fail(answer, error.code, error.message)
            results.append(answer)
    body = _X.DeleteAclsResponse(filter_results=results)
    return services.calls.forward(
        context, DELETE_ACLS, {}, items, body, TIMEOUT_MS_MAX, _show_removed
    )


def _show_removed(answer: Any, values: Mapping[str, Any]) -> None:
    answer.matching_acls = [
        _X.DeleteAclsMatchingAcl(
            error_code=0,
            error_message=None,
            resource_type=rule.resource_type,
            resource_name=rule.resource_name,
            pattern_type=rule.pattern_type,
            principal=rule.principal,
            host=rule.host,
            operation=rule.operation,
            permission_type=rule.permission,
        )
        for rule in (Acl(*fields) for fields in values.get("removed", ()))
    ]


def refuse_delete(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for every filter."""
    return _X.DeleteAclsResponse(
        filter_results=[
            _X.DeleteAclsFilterResult(
                error_code=error.code.value, error_message=error.message, matching_acls=[]
            )
            for _ in request.filters
        ]
    )
