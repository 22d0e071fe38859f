"""ListGroups (16), DescribeGroups (15) and DeleteGroups (42): groups for operators.

Each broker answers for the groups that it coordinates: a client that wants all groups asks all
brokers.
"""

from __future__ import annotations

from typing import Any

from partitions import wire
from partitions.api.consumer_groups.descriptions import Described, describe_each
from partitions.api.consumer_groups.offset_commit import TIMEOUT_US
from partitions.api.consumer_groups.services import GroupServices
from partitions.api.framework.authorization import NOT_ASKED
from partitions.api.framework.context import Answer, Body, RequestContext
from partitions.api.framework.gather import Gather
from partitions.coordinators.groups.classic.messages import GroupDescription, GroupState
from partitions.coordinators.groups.coordinator import Coordinator
from partitions.errors import ErrorCode, KafkaError
from partitions.security import CLUSTER, Operation, group_resource

CLASSIC = "classic"
"""The type of groups that assign their partitions themselves."""
UNKNOWN_GROUP_VERSION = 6
"""First version of DescribeGroups with GROUP_ID_NOT_FOUND; before, an unknown group is a dead
one."""

_L = wire.messages(wire.ApiKey.LIST_GROUPS)
_D = wire.messages(wire.ApiKey.DESCRIBE_GROUPS)
_X = wire.messages(wire.ApiKey.DELETE_GROUPS)


def list_groups(services: GroupServices, context: RequestContext, request: Any) -> Answer:
    """Every group here that matches the filters and that the client may describe."""
    states = {state.strip().lower() for state in request.states_filter}
    types = {kind.lower() for kind in request.types_filter}
    everything = services.access.is_allowed(context, Operation.DESCRIBE, CLUSTER)
    groups = []
    for coordinator in services.groups.all():
        for group_id in sorted(coordinator.ids()):
            group = _listed(coordinator, group_id)
            if types and group.group_type not in types:
                continue
            if states and group.group_state.lower() not in states:
                continue
            resource = group_resource(group_id)
            if everything or services.access.is_allowed(context, Operation.DESCRIBE, resource):
                groups.append(group)
    return _L.ListGroupsResponse(error_code=0, groups=groups)


def _listed(coordinator: Coordinator, group_id: str) -> Any:
    for kind, groups in coordinator.assigned.by_type.items():
        assigned = groups.get(group_id)
        if assigned is not None:
            return _L.ListedGroup(
                group_id=group_id,
                protocol_type=kind,
                group_state=assigned.state,
                group_type=kind,
            )
    group = coordinator.describe(group_id) or _dead(group_id)
    return _L.ListedGroup(
        group_id=group_id,
        protocol_type=group.protocol_type,
        group_state=group.state.value,
        group_type=CLASSIC,
    )


def refuse_list(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for the whole request."""
    return _L.ListGroupsResponse(error_code=error.code.value, groups=[])


def describe(services: GroupServices, context: RequestContext, request: Any) -> Answer:
    """Members, their subscriptions and assignments."""

    def described(group_id: str) -> Described:
        group = _described(services, context, group_id)
        members = [len(one.member_metadata) + len(one.member_assignment) for one in group.members]
        return group, sum(members)

    groups = describe_each(
        services,
        context,
        request.groups,
        described,
        _not_described,
        operations=request.include_authorized_operations,
        may_be_unnamed=True,
    )
    return _D.DescribeGroupsResponse(groups=groups)


def _described(services: GroupServices, context: RequestContext, group_id: str) -> Any:
    group = services.groups.find(group_id).describe(group_id)
    if group is None and context.api_version >= UNKNOWN_GROUP_VERSION:
        raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"there is no group {group_id}")
    if group is None:
        group = _dead(group_id)
    return _D.DescribedGroup(
        error_code=0,
        group_id=group_id,
        group_state=group.state.value,
        protocol_type=group.protocol_type,
        protocol_data=group.protocol,
        members=[
            _D.DescribedGroupMember(
                member_id=member.member_id,
                group_instance_id=member.group_instance_id,
                client_id=member.client_id,
                client_host=member.client_host,
                member_metadata=member.metadata,
                member_assignment=member.assignment,
            )
            for member in group.members
        ],
        authorized_operations=NOT_ASKED,
    )


def _dead(group_id: str) -> GroupDescription:
    return GroupDescription(group_id, GroupState.DEAD, "", "", ())


def _not_described(group_id: str, error: KafkaError) -> Any:
    dead = error.code is ErrorCode.GROUP_ID_NOT_FOUND
    return _D.DescribedGroup(
        error_code=error.code.value,
        error_message=error.message,
        group_id=group_id,
        group_state=GroupState.DEAD.value if dead else "",
        members=[],
    )


def refuse_describe(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for every group."""
    return _D.DescribeGroupsResponse(
        groups=[_not_described(group_id, error) for group_id in request.groups]
    )


def delete(services: GroupServices, context: RequestContext, request: Any) -> Answer:
    """Delete groups without members, with their offsets; answered when the deletion is
    committed."""
    gather, results = Gather(), []
    for group_id in dict.fromkeys(request.groups_names):
        result = _X.DeletableGroupResult(
            group_id=group_id, error_code=ErrorCode.COORDINATOR_NOT_AVAILABLE.value
        )
        results.append(result)
        try:
            services.access.require(context, Operation.DELETE, group_resource(group_id))
            _Deletion(gather, result, context).start(services, group_id)
        except KafkaError as error:
            result.error_code, result.error_message = error.code.value, error.message
    body = _X.DeleteGroupsResponse(results=results)
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)


class _Deletion:
    """The deletion of one group."""

    __slots__ = ("_context", "_gather", "_result")

    def __init__(self, gather: Gather, result: Any, context: RequestContext) -> None:
        self._gather = gather
        self._result = result
        self._context = context

    def start(self, services: GroupServices, group_id: str) -> None:
        """Raises KafkaError."""
        coordinator = services.groups.find(group_id)
        self._gather.expect()

        def done(error: ErrorCode) -> None:
            services.access.audit.changed(self._context, [(f"group:{group_id}", error.name)])
            self._result.error_code = error.value
            self._gather.arrived()

        def delete(error: ErrorCode = ErrorCode.NONE) -> None:
            error = error or coordinator.delete(group_id, done)
            if error is not ErrorCode.NONE:
                done(error)

        def caught_up(sure: bool) -> None:
            """The states first: otherwise a new group with this name would continue there. An
            outdated image may not have their topic."""
            group = coordinator.share_groups.get(group_id)
            if not sure:
                done(ErrorCode.COORDINATOR_NOT_AVAILABLE)
            elif group is None or group.members:
                done(ErrorCode.NON_EMPTY_GROUP if group else ErrorCode.NOT_COORDINATOR)
            else:
                services.share_groups.states.delete_all(group_id, delete)

        group = coordinator.share_groups.get(group_id)
        if group is None or group.members:
            delete()
        else:
            services.catch_up(caught_up)


def refuse_delete(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for every group."""
    return _X.DeleteGroupsResponse(
        results=[
            _X.DeletableGroupResult(
                group_id=group_id, error_code=error.code.value, error_message=error.message
            )
            for group_id in dict.fromkeys(request.groups_names)
        ]
    )
