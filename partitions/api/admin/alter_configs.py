"""IncrementalAlterConfigs (44) and AlterConfigs (33): the controller decides.

Every broker accepts and forwards changes of every topic and broker; only a broker itself changes
the levels of its loggers. A resource is changed completely or not at all; the resources of one
request are independent of each other.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from metadata.cluster.decisions import ConfigOperation
from metadata.quorum.controller_operations import ALTER_CONFIGS
from partitions import wire
from partitions.api.admin.list_config_resources import ResourceKind
from partitions.api.admin.loggers import alter_loggers, check_this_broker
from partitions.api.admin.services import AdminServices
from partitions.api.framework.context import Answer, Body, RequestContext
from partitions.api.framework.controller_calls import Items
from partitions.api.framework.gather import TIMEOUT_MS_MAX
from partitions.errors import ErrorCode, KafkaError
from partitions.security import CLUSTER, Operation, group_resource, topic_resource

_OPERATIONS = {
    0: ConfigOperation.SET,
    1: ConfigOperation.DELETE,
    2: ConfigOperation.APPEND,
    3: ConfigOperation.SUBTRACT,
}
"""AlterConfigOp.OpType's numbers."""

_A = wire.messages(wire.ApiKey.ALTER_CONFIGS)
_I = wire.messages(wire.ApiKey.INCREMENTAL_ALTER_CONFIGS)


def incremental(services: AdminServices, context: RequestContext, request: Any) -> Answer:
    """Change only the named settings."""
    items = _items(services, context, request, _I, _operation, replace=False)
    body = _I.IncrementalAlterConfigsResponse(responses=items.answers)
    return _forward(services, context, request, items, body)


def replace(services: AdminServices, context: RequestContext, request: Any) -> Answer:
    """Replace all settings of a resource by these, as AlterConfigs is defined."""
    items = _items(services, context, request, _A, lambda _: ConfigOperation.SET, replace=True)
    body = _A.AlterConfigsResponse(responses=items.answers)
    return _forward(services, context, request, items, body)


def _items(
    services: AdminServices,
    context: RequestContext,
    request: Any,
    messages: Any,
    operation: Callable[[Any], ConfigOperation],
    *,
    replace: bool,
) -> Items:
    """One answer per resource, and the controller's items for the valid ones."""
    times = Counter((r.resource_type, r.resource_name) for r in request.resources)
    items = Items()
    for resource in request.resources:
        answer = _result(messages, resource, ErrorCode.NONE, None)
        kind, name = resource.resource_type, resource.resource_name
        try:
            if times[kind, name] > 1:
                raise KafkaError(
                    ErrorCode.INVALID_REQUEST,
                    f"resources: {name!r} is listed {times[kind, name]} times",
                )
            _check(services, context, kind, name, replace=replace)
            subject = _subject(kind, name, resource.configs)
            if kind == ResourceKind.BROKER_LOGGER:
                check_this_broker(services, name)
                levels = [(operation(c), c) for c in resource.configs]
                alter_loggers(services.configs.loggers, levels, validate_only=request.validate_only)
                if not request.validate_only:
                    services.access.audit.changed(context, [(subject, ErrorCode.NONE.name)])
                items.answers.append(answer)
                continue
            changes = [[operation(c).value, c.name, c.value] for c in resource.configs]
            item = {"type": kind, "name": name, "changes": changes, "replace": replace}
            items.ask(answer, item, subject)
        except KafkaError as error:
            items.refuse(answer, error.code, error.message)
    return items


def _subject(kind: int, name: str, configs: Sequence[Any]) -> str:
    """What is changed, for the audit log: without values, which may be secret."""
    keys = " ".join(config.name for config in configs)
    return f"{ResourceKind(kind).name.lower()}:{name} {keys}"


def _check(
    services: AdminServices, context: RequestContext, kind: int, name: str, *, replace: bool
) -> None:
    """Check that the resource exists and that the client may change it."""
    if kind == ResourceKind.TOPIC:
        services.access.require(context, Operation.ALTER_CONFIGS, topic_resource(name))
    elif kind == ResourceKind.GROUP:
        services.access.require(context, Operation.ALTER_CONFIGS, group_resource(name))
    elif kind == ResourceKind.BROKER or (kind == ResourceKind.BROKER_LOGGER and not replace):
        services.access.require(context, Operation.ALTER_CONFIGS, CLUSTER)
    else:
        missing = _MISSING.get(kind, "is unknown")
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"resource_type {kind} {missing}")


_MISSING: Mapping[int, str] = {
    ResourceKind.BROKER_LOGGER: "(broker logger): IncrementalAlterConfigs changes levels",
    ResourceKind.CLIENT_METRICS: "(client metrics): clients' metrics are not collected in this "
    "release",
}


def _operation(config: Any) -> ConfigOperation:
    operation = _OPERATIONS.get(config.config_operation)
    if operation is None:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"{config.name}: config_operation {config.config_operation} is none of set (0), "
            "delete (1), append (2) and subtract (3)",
        )
    return operation


def _forward(
    services: AdminServices, context: RequestContext, request: Any, items: Items, body: Body
) -> Answer:
    extra = {"validate_only": request.validate_only}
    return services.calls.forward(context, ALTER_CONFIGS, extra, items, body, TIMEOUT_MS_MAX)


def _result(messages: Any, resource: Any, code: ErrorCode, message: str | None) -> Any:
    return messages.AlterConfigsResourceResponse(
        error_code=code.value,
        error_message=message,
        resource_type=resource.resource_type,
        resource_name=resource.resource_name,
    )


def refuse_incremental(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for every resource."""
    return _I.IncrementalAlterConfigsResponse(
        responses=[_result(_I, r, error.code, error.message) for r in request.resources]
    )


def refuse_replace(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for every resource."""
    return _A.AlterConfigsResponse(
        responses=[_result(_A, r, error.code, error.message) for r in request.resources]
    )
