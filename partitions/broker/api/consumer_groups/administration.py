"""Handles ListGroups (16), DescribeGroups (15) and DeleteGroups (42), with which operators manage
groups.

Each broker answers for the groups that it coordinates, so a client that wants all groups asks all
brokers.
"""

from collections.abc import Callable
from functools import partial

from partitions.broker.api.consumer_groups.descriptions import describe_each
from partitions.broker.api.consumer_groups.offset_commit import TIMEOUT_US
from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.coroutines import run_part
from partitions.broker.api.framework.gather import Gather
from partitions.broker.api.framework.listings import Rows, answer_listing, working
from partitions.broker.api.framework.request_slices import ITEM_COST, RequestSlices
from partitions.broker.coordinators.groups.classic.messages import ClassicGroupState
from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.coordinators.groups.kinds import Classic, ShareGroupKind
from partitions.broker.coordinators.groups.unrecorded_queues import mark_deleted
from partitions.broker.coordinators.runtime.state import Done
from partitions.broker.security import CLUSTER, Operation, group_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import delete_groups, describe_groups
from partitions.protocol.wire import list_groups as listing
from raftlog.tasks import Call

UNKNOWN_GROUP_VERSION = 6
"""From this version, DescribeGroups returns GROUP_ID_NOT_FOUND. Earlier versions show an unknown
group as dead."""


def list_groups(
    services: GroupServices, context: RequestContext, request: listing.ListGroupsRequest
) -> Answer[listing.ListGroupsResponse]:
    """List the groups that this broker coordinates, that match the filters, and that the client may
    describe."""
    return answer_listing(
        services,
        services.listings,
        context,
        request,
        partial(_listed, services, context, request),
        lambda groups: listing.ListGroupsResponse(groups=groups),
    )


def _listed(
    services: GroupServices, context: RequestContext, request: listing.ListGroupsRequest
) -> Rows[listing.ListedGroup]:
    states = {state.strip().lower() for state in request.states_filter}
    types = {kind.lower() for kind in request.types_filter}
    everything = services.access.is_allowed(context, Operation.DESCRIBE, CLUSTER)
    allows = partial(services.access.is_allowed, context, Operation.DESCRIBE)
    for coordinator in working(services.groups):
        for group_id in sorted(coordinator.ids()):
            group = coordinator.find(group_id)
            if (
                group is None  # it was deleted during the listing
                or (types and group.name not in types)
                or (states and group.state.lower() not in states)
                or not (everything or allows(group_resource(group_id)))
            ):
                yield None
            else:
                yield listing.ListedGroup(
                    group_id=group_id,
                    protocol_type=group.protocol_type,
                    group_state=group.state,
                    group_type=group.name,
                )


def describe(
    services: GroupServices, context: RequestContext, request: describe_groups.DescribeGroupsRequest
) -> Answer[describe_groups.DescribeGroupsResponse]:
    """Describe classic groups, with their members' subscriptions and assignments."""

    def described(group_id: str) -> tuple[describe_groups.DescribedGroup, int]:
        group = _described(services, context, group_id)
        members = [len(one.member_metadata) + len(one.member_assignment) for one in group.members]
        return group, sum(members)

    return describe_each(
        services,
        context,
        request.groups,
        described,
        _not_described,
        lambda groups: describe_groups.DescribeGroupsResponse(groups=groups),
        operations=request.include_authorized_operations,
        may_be_unnamed=True,
    )


def _described(
    services: GroupServices, context: RequestContext, group_id: str
) -> describe_groups.DescribedGroup:
    found = services.groups.find(group_id).get(group_id, Classic)
    if found is None:
        if context.api_version >= UNKNOWN_GROUP_VERSION:
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"there is no group {group_id}")
        return describe_groups.DescribedGroup(
            group_id=group_id, group_state=ClassicGroupState.DEAD.value
        )
    group = found.machine.describe()
    return describe_groups.DescribedGroup(
        group_id=group_id,
        group_state=group.state.value,
        protocol_type=group.protocol_type,
        protocol_data=group.protocol,
        members=[
            describe_groups.DescribedGroupMember(
                member_id=member.member_id,
                group_instance_id=member.group_instance_id,
                client_id=member.client_id,
                client_host=member.client_host,
                member_metadata=member.subscription,
                member_assignment=member.assignment,
            )
            for member in group.members
        ],
    )


def _not_described(group_id: str, error: KafkaError) -> describe_groups.DescribedGroup:
    dead = error.code is ErrorCode.GROUP_ID_NOT_FOUND
    return describe_groups.DescribedGroup(
        error_code=error.code.value,
        error_message=error.message,
        group_id=group_id,
        group_state=ClassicGroupState.DEAD.value if dead else "",
    )


def refuse_describe(
    context: RequestContext, request: describe_groups.DescribeGroupsRequest, error: KafkaError
) -> describe_groups.DescribeGroupsResponse:
    """Build a response in which every requested group has this error."""
    return describe_groups.DescribeGroupsResponse(
        groups=[_not_described(group_id, error) for group_id in request.groups]
    )


def delete(
    services: GroupServices, context: RequestContext, request: delete_groups.DeleteGroupsRequest
) -> Answer[delete_groups.DeleteGroupsResponse]:
    """Delete groups that have no members, with their offsets, and respond once the deletion is
    committed."""
    gather = Gather[delete_groups.DeleteGroupsResponse]()
    slices = RequestSlices(services.groups.request_slices, context, gather)

    def is_awaited() -> bool:
        return not gather.done

    def begin(result: delete_groups.DeletableGroupResult) -> None:
        try:
            services.access.require(context, Operation.DELETE, group_resource(result.group_id))
            coordinator = services.groups.find(result.group_id)
        except KafkaError as error:
            result.error_code, result.error_message = error.code.value, error.message
            return
        slices.spent += len(coordinator.offsets(result.group_id))
        run_part(context, gather, _delete(services, context, coordinator, result, is_awaited))

    results = [
        delete_groups.DeletableGroupResult(
            group_id=group_id, error_code=ErrorCode.COORDINATOR_NOT_AVAILABLE.value
        )
        for group_id in dict.fromkeys(request.groups_names)
    ]
    for result in results:
        slices.run(ITEM_COST, partial(begin, result))
    body = delete_groups.DeleteGroupsResponse(results=results)
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)


async def _delete(
    services: GroupServices,
    context: RequestContext,
    coordinator: GroupCoordinator,
    result: delete_groups.DeletableGroupResult,
    is_awaited: Callable[[], bool],
) -> None:
    """Delete one group. No step begins after the response, when the group may be in use again."""
    group_id = result.group_id

    def delete(done: Done) -> None:
        if refusal := coordinator.delete(group_id, done):
            done(refusal)

    is_share = coordinator.get(group_id, ShareGroupKind) is not None
    error = await _delete_share_states(services, coordinator, group_id, is_awaited)
    if not error:
        error = await Call[ErrorCode](delete) if is_awaited() else ErrorCode.REQUEST_TIMED_OUT
    # A queue has no group before its first worker, or after a deletion that failed at this step.
    queues = services.queue_reports
    is_idle_queue = error is ErrorCode.GROUP_ID_NOT_FOUND and queues.has_topics(group_id)
    if is_idle_queue or (is_share and not error):
        error = await queues.end(group_id)
    services.access.audit.changed(context, [(f"group:{group_id}", error.name)])
    result.error_code = error.value


async def _delete_share_states(
    services: GroupServices,
    coordinator: GroupCoordinator,
    group_id: str,
    is_awaited: Callable[[], bool],
) -> ErrorCode:
    """Delete the per-partition state of the group, if it is a share group without members.

    The state goes before the group, or a new group of the same name would continue from it.
    """
    group = coordinator.get(group_id, ShareGroupKind)
    if group is None or group.machine.members:
        return ErrorCode.NONE
    # Outdated metadata might lack `__share_group_state`, which holds the state.
    if not await Call[bool](services.catch_up):
        return ErrorCode.COORDINATOR_NOT_AVAILABLE
    group = coordinator.get(group_id, ShareGroupKind)
    if group is None or group.machine.members:
        return ErrorCode.NON_EMPTY_GROUP if group else ErrorCode.NOT_COORDINATOR
    states = services.share_groups.states
    error = await Call[ErrorCode](partial(states.delete_all, group_id, is_wanted=is_awaited))
    return error or await mark_deleted(services.image(), states, group_id)


def refuse_delete(
    context: RequestContext, request: delete_groups.DeleteGroupsRequest, error: KafkaError
) -> delete_groups.DeleteGroupsResponse:
    """Build a response in which every requested group has this error."""
    return delete_groups.DeleteGroupsResponse(
        results=[
            delete_groups.DeletableGroupResult(
                group_id=group_id, error_code=error.code.value, error_message=error.message
            )
            for group_id in dict.fromkeys(request.groups_names)
        ]
    )
