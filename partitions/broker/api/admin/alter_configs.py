"""Handles IncrementalAlterConfigs (44) and AlterConfigs (33), which change settings.

Any broker accepts changes for any topic, group or broker, and forwards them to the controller. Only
the levels of loggers are changed by their own broker. A resource is changed completely or not at
all, and the resources of one request are independent of each other.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from metadata.cluster.decisions import ConfigOperation
from metadata.cluster.quorum.controller_operations import ALTER_CONFIGS
from metadata.cluster.settings.delays import DELAY_TARGET
from partitions.broker.api.admin import dead_letter_permissions
from partitions.broker.api.admin.list_config_resources import ResourceKind
from partitions.broker.api.admin.loggers import Config, alter_loggers, check_this_broker
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import (
    Answer,
    CancellablePending,
    RequestContext,
    guarded,
)
from partitions.broker.api.framework.controller_calls import RequestItems, fail
from partitions.broker.api.framework.dead_letter_owners import as_owner
from partitions.broker.api.framework.gather import TIMEOUT_MS_MAX
from partitions.broker.api.framework.setting_permissions import require_setting_permissions
from partitions.broker.pending import Pending
from partitions.broker.security import CLUSTER, Operation, group_resource, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import alter_configs, incremental_alter_configs

_OPERATIONS = {
    0: ConfigOperation.SET,
    1: ConfigOperation.DELETE,
    2: ConfigOperation.APPEND,
    3: ConfigOperation.SUBTRACT,
}
"""The keys are the numbers of Kafka's `AlterConfigOp.OpType`."""

_Request = (
    alter_configs.AlterConfigsRequest | incremental_alter_configs.IncrementalAlterConfigsRequest
)
_Resource = alter_configs.AlterConfigsResource | incremental_alter_configs.AlterConfigsResource
_Replaced = alter_configs.AlterConfigsResourceResponse
_Incremental = incremental_alter_configs.AlterConfigsResourceResponse


def incremental(
    services: AdminServices,
    context: RequestContext,
    request: incremental_alter_configs.IncrementalAlterConfigsRequest,
) -> Answer[incremental_alter_configs.IncrementalAlterConfigsResponse]:
    """Handle IncrementalAlterConfigs, which changes only the named settings."""
    items = _items(services, context, request, _Incremental, replace=False)
    body = incremental_alter_configs.IncrementalAlterConfigsResponse(responses=items.answers)
    return _forward(services, context, request, items, body)


def replace(
    services: AdminServices, context: RequestContext, request: alter_configs.AlterConfigsRequest
) -> Answer[alter_configs.AlterConfigsResponse]:
    """Handle AlterConfigs, which replaces all settings of a resource with those in the request."""
    items = _items(services, context, request, _Replaced, replace=True)
    body = alter_configs.AlterConfigsResponse(responses=items.answers)
    return _forward(services, context, request, items, body)


def _items[A: (_Replaced, _Incremental)](
    services: AdminServices,
    context: RequestContext,
    request: _Request,
    result: type[A],
    *,
    replace: bool,
) -> RequestItems[A]:
    """Build one result for each resource, and collect the valid changes for the controller.

    Changes of log levels are carried out at once.
    """
    times = Counter((r.resource_type, r.resource_name) for r in request.resources)
    items = RequestItems[A]()
    for resource in request.resources:
        answer = _result(result, resource, ErrorCode.NONE, None)
        kind, name = resource.resource_type, resource.resource_name
        try:
            if times[kind, name] > 1:
                raise KafkaError(
                    ErrorCode.INVALID_REQUEST,
                    f"resources: {name!r} is listed {times[kind, name]} times",
                )
            _check(services, context, resource, replace=replace)
            subject = _subject(kind, name, resource.configs)
            if kind == ResourceKind.BROKER_LOGGER:
                check_this_broker(services, name)
                levels = [(_operation(c), c) for c in resource.configs]
                alter_loggers(services.configs.loggers, levels, validate_only=request.validate_only)
                if not request.validate_only:
                    services.access.audit.changed(context, [(subject, ErrorCode.NONE.name)])
                items.answers.append(answer)
                continue
            changes = [[_operation(c).value, c.name, c.value] for c in resource.configs]
            item = {"type": kind, "name": name, "changes": changes, "replace": replace}
            if kind == ResourceKind.GROUP and (client := as_owner(services, context)):
                item["client"] = client
            items.ask(answer, item, subject)
        except KafkaError as error:
            items.refuse(answer, error.code, error.message)
    return items


def _given(configs: Sequence[Config]) -> list[tuple[str, str | None]]:
    return [(c.name, c.value) for c in configs if _operation(c) is not ConfigOperation.DELETE]


def _subject(kind: int, name: str, configs: Sequence[Config]) -> str:
    """Describe a change of one resource's settings for the audit log. Only the settings' names are
    included, because their values may be secret."""
    keys = " ".join(config.name for config in configs)
    return f"{ResourceKind(kind).name.lower()}:{name} {keys}"


def _check(
    services: AdminServices, context: RequestContext, resource: _Resource, *, replace: bool
) -> None:
    """Check that this kind of resource has settings, and that the client may make the changes."""
    kind, name = resource.resource_type, resource.resource_name
    if kind in (ResourceKind.TOPIC, ResourceKind.GROUP):
        owner = topic_resource(name) if kind == ResourceKind.TOPIC else group_resource(name)
        services.access.require(context, Operation.ALTER_CONFIGS, owner)
        given = _given(resource.configs)
        require_setting_permissions(services, context, owner, given, is_new=False)
    elif kind == ResourceKind.BROKER or (kind == ResourceKind.BROKER_LOGGER and not replace):
        services.access.require(context, Operation.ALTER_CONFIGS, CLUSTER)
        if kind == ResourceKind.BROKER:
            given = _given(resource.configs)
            require_setting_permissions(services, context, CLUSTER, given, is_new=False)
    else:
        missing = _MISSING.get(kind, "is unknown")
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"resource_type {kind} {missing}")


_MISSING: Mapping[int, str] = {
    ResourceKind.BROKER_LOGGER: "(broker logger): IncrementalAlterConfigs changes levels",
    ResourceKind.CLIENT_METRICS: "(client metrics): clients' metrics are not collected in this "
    "release",
}


def _operation(config: Config) -> ConfigOperation:
    if isinstance(config, alter_configs.AlterableConfig):
        return ConfigOperation.SET
    operation = _OPERATIONS.get(config.config_operation)
    if operation is None:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"{config.name}: config_operation {config.config_operation} is not one of set (0), "
            "delete (1), append (2) and subtract (3)",
        )
    return operation


def _forward[A: (_Replaced, _Incremental), R](
    services: AdminServices,
    context: RequestContext,
    request: _Request,
    items: RequestItems[A],
    body: R,
) -> Answer[R]:
    """Forward the validated changes of settings to the controller, once other brokers have
    answered the checks that some of them need."""
    extra = {"validate_only": request.validate_only}
    forward = partial(
        services.calls.forward, context, ALTER_CONFIGS, extra, items, body, TIMEOUT_MS_MAX
    )
    checks = {
        id(item): check
        for item in items.asked
        if (check := _remote_check(services, context, item, is_trial=request.validate_only))
    }
    if not checks:
        return forward()
    unchecked = set(checks)
    pending = CancellablePending[R]()

    def checked(item_id: int, error: KafkaError | None) -> None:
        unchecked.remove(item_id)
        if error is not None:
            at = [id(item) for item in items.asked].index(item_id)
            fail(items.open[at], error.code, error.message)
            # The three lists are parallel. An item that leaves them is not forwarded.
            del items.open[at], items.asked[at], items.subjects[at]
        if not unchecked and not pending.done:
            answer = forward()
            if isinstance(answer, Pending):
                answer.then(pending.resolve)
            else:
                pending.resolve(body)

    for item_id, check in checks.items():
        check(guarded(context, partial(checked, item_id)))
    return pending


def _remote_check(
    services: AdminServices, context: RequestContext, item: Mapping[str, Any], *, is_trial: bool
) -> Callable[[Callable[[KafkaError | None], None]], None] | None:
    """Return the check of one resource's changes that has to ask other brokers, if there is one.

    `delay.target.topic` turns its topic into a delay topic, so the topic's leaders have to confirm
    that it is empty. A change of a group's dead letters depends on the topics that the group reads.
    """
    name, changes = item["name"], item["changes"]
    given = {key: value for how, key, value in changes if how == ConfigOperation.SET.value}
    if item["type"] == ResourceKind.TOPIC and (given.get(DELAY_TARGET) or "").strip():
        return partial(services.new_delay_topics.check, name, not is_trial)
    is_group = item["type"] == ResourceKind.GROUP
    if is_group and dead_letter_permissions.needs_check(services, context, name, given):
        return partial(dead_letter_permissions.check, services, context, name)
    return None


def _result[A: (_Replaced, _Incremental)](
    result: type[A], resource: _Resource, code: ErrorCode, message: str | None
) -> A:
    return result(
        error_code=code.value,
        error_message=message,
        resource_type=resource.resource_type,
        resource_name=resource.resource_name,
    )


def refuse_incremental(
    context: RequestContext,
    request: incremental_alter_configs.IncrementalAlterConfigsRequest,
    error: KafkaError,
) -> incremental_alter_configs.IncrementalAlterConfigsResponse:
    """Build a response in which every requested resource has this error."""
    return incremental_alter_configs.IncrementalAlterConfigsResponse(
        responses=[_result(_Incremental, r, error.code, error.message) for r in request.resources]
    )


def refuse_replace(
    context: RequestContext, request: alter_configs.AlterConfigsRequest, error: KafkaError
) -> alter_configs.AlterConfigsResponse:
    """Build a response in which every requested resource has this error."""
    return alter_configs.AlterConfigsResponse(
        responses=[_result(_Replaced, r, error.code, error.message) for r in request.resources]
    )
