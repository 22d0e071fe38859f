"""Handles JoinGroup (11), Heartbeat (12), LeaveGroup (13) and SyncGroup (14), the classic protocol
of consumer groups.

These handlers only translate; `partitions.broker.coordinators.groups` decides.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Self
from uuid import UUID

from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.framework.context import Answer, CancellablePending, RequestContext
from partitions.broker.api.framework.topic_patterns import matching
from partitions.broker.coordinators.groups.classic.messages import (
    HeartbeatRequest,
    JoinAnswer,
    JoinRequest,
    LeaveRequest,
    SyncAnswer,
    SyncRequest,
)
from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.security import Operation, group_resource, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import heartbeat as heartbeats
from partitions.protocol.wire import join_group, leave_group, sync_group

NAME_BYTES_MAX = 4096
"""The limit for instance ids, protocol types and protocol names."""
CLIENT_ID_CHARACTERS_MAX = 255
"""A group truncates its members' client ids to this length."""
MEMBER_ID_REQUIRED_VERSION = 4
SKIP_ASSIGNMENT_VERSION = 9
NULL_PROTOCOL_VERSION = 7
"""From this version, the protocol name in a JoinGroup response may be null."""
SYNC_PROTOCOL_VERSION = 5
"""From this version, SyncGroup names the protocol (KIP-559)."""
MEMBERS_VERSION = 3
"""From this version, LeaveGroup can name several members."""


class VisibleTopics:
    """The cluster's topics, as a group coordinator sees them during one client's request.

    A subscription by regular expression matches only the topics that this client may describe.
    """

    def __init__(self, services: GroupServices, context: RequestContext) -> None:
        self._access = services.access
        self._context = context
        self._image = services.image()
        self.image = self._image.position.index
        self.time_ms = services.reactor.wall_ms()
        self.ids: Mapping[str, bytes] = self._image.topic_ids

    def size(self, topic_id: bytes) -> int:
        return len(self._image.topics[topic_id].partitions)

    def matching(self, pattern: str) -> frozenset[str]:
        allows = partial(self._access.is_allowed, self._context, Operation.DESCRIBE)
        found = matching(pattern, self.ids)
        return frozenset([name for name in found if allows(topic_resource(name))])


class _Waiting[A, R](CancellablePending[R]):
    """The pending response to a JoinGroup or SyncGroup, which the group completes later."""

    __slots__ = ("_coordinator", "_group_id", "_respond")

    def __init__(
        self, coordinator: GroupCoordinator, group_id: str, respond: Callable[[A], R]
    ) -> None:
        super().__init__()
        self._coordinator = coordinator
        self._group_id = group_id
        self._respond = respond

    def or_if_failed(self, refusal: A) -> Self:
        """Respond with `refusal` if the coordinator fails before it answers."""
        if not self.done:
            self._coordinator.guard.add_waiting(self, partial(self.answered, refusal))
        return self

    def answered(self, answer: A) -> None:
        """Respond with the coordinator's `answer`, unless the client has disconnected."""
        self._coordinator.guard.remove_waiting(self)
        if not self.done:
            self.resolve_with(lambda: self._respond(answer))

    def cancel(self) -> None:
        """Forget the request, because the client has disconnected. Its member stays until the
        session expires."""
        if not self.done:
            self.done = True
            self._coordinator.guard.remove_waiting(self)
            if group := self._coordinator.groups.get(self._group_id):
                self._coordinator.guard.run(group.forget, self)


def find_coordinator(
    services: GroupServices, context: RequestContext, group_id: str, operation: Operation
) -> GroupCoordinator:
    """Return the group's coordinator on this broker. Raise KafkaError if there is none, or if the
    client may not perform `operation` on the group."""
    services.access.require(context, operation, group_resource(group_id))
    if not group_id:
        raise KafkaError(ErrorCode.INVALID_GROUP_ID, "group_id: empty")
    return services.groups.find(group_id)


def client_of(context: RequestContext) -> tuple[str, str]:
    """Return the client's id and host, in the form in which groups record them."""
    client_id = (context.client_id or "")[:CLIENT_ID_CHARACTERS_MAX]
    return client_id, "/" + context.peer.rpartition(":")[0]


def unique_id(services: GroupServices) -> str:
    return str(UUID(int=services.reactor.random.getrandbits(128), version=4))


def check_names(*names: str | None) -> None:
    """Raise INVALID_REQUEST if any name is longer than `NAME_BYTES_MAX`."""
    for name in names:
        if name is not None and len(name.encode()) > NAME_BYTES_MAX:
            raise KafkaError(
                ErrorCode.INVALID_REQUEST, f"a name has more than {NAME_BYTES_MAX} bytes"
            )


# --- join


def join(
    services: GroupServices, context: RequestContext, request: join_group.JoinGroupRequest
) -> Answer[join_group.JoinGroupResponse]:
    """Handle JoinGroup, and respond when the join phase of the rebalance is over."""
    coordinator = find_coordinator(services, context, request.group_id, Operation.READ)
    instance = request.group_instance_id
    check_names(instance, request.protocol_type, *[p.name for p in request.protocols])
    rebalance_ms = request.rebalance_timeout
    client_id, client_host = client_of(context)
    ask = JoinRequest(
        member_id=request.member_id,
        new_member_id=f"{instance or client_id}-{unique_id(services)}",
        group_instance_id=instance,
        client_id=client_id,
        client_host=client_host,
        reason=request.reason or "",
        session_timeout_ms=request.session_timeout,
        rebalance_timeout_ms=request.session_timeout if rebalance_ms < 0 else rebalance_ms,
        protocol_type=request.protocol_type,
        protocols=tuple([(p.name, bytes(p.metadata)) for p in request.protocols]),
        requires_known_member_id=context.api_version >= MEMBER_ID_REQUIRED_VERSION,
        can_skip_assignment=context.api_version >= SKIP_ASSIGNMENT_VERSION,
    )
    member_id = ask.member_id or ask.new_member_id
    services.connections.add(context.connection_id, request.group_id, member_id)
    waiting = _Waiting(coordinator, request.group_id, partial(_joined, context))
    topics = VisibleTopics(services, context)
    error = coordinator.guard.request(
        partial(coordinator.join, request.group_id, waiting, ask, topics)
    )
    if error is not ErrorCode.NONE:
        return _not_joined(context, error, request.member_id)
    return waiting.or_if_failed(JoinAnswer(waiting, ErrorCode.NOT_COORDINATOR, request.member_id))


def _joined(context: RequestContext, answer: JoinAnswer) -> join_group.JoinGroupResponse:
    if answer.error is not ErrorCode.NONE:
        return _not_joined(context, answer.error, answer.member_id)
    return join_group.JoinGroupResponse(
        generation_id=answer.generation_id,
        protocol_type=answer.protocol_type,
        protocol_name=answer.protocol_name or _no_protocol(context),
        leader=answer.leader,
        skip_assignment=answer.skip_assignment,
        member_id=answer.member_id,
        members=[
            join_group.JoinGroupResponseMember(
                member_id=member.member_id,
                group_instance_id=member.group_instance_id,
                metadata=member.subscription,
            )
            for member in answer.members
        ],
    )


def _no_protocol(context: RequestContext) -> str | None:
    return None if context.api_version >= NULL_PROTOCOL_VERSION else ""


def _not_joined(
    context: RequestContext, error: ErrorCode, member_id: str
) -> join_group.JoinGroupResponse:
    return join_group.JoinGroupResponse(
        error_code=error.value, protocol_name=_no_protocol(context), member_id=member_id
    )


def refuse_join(
    context: RequestContext, request: join_group.JoinGroupRequest, error: KafkaError
) -> join_group.JoinGroupResponse:
    """Build a JoinGroup response with the error's code. The response has no field for the
    message."""
    is_allowed = error.code is not ErrorCode.GROUP_AUTHORIZATION_FAILED
    return _not_joined(context, error.code, request.member_id if is_allowed else "")


# --- sync


def sync(
    services: GroupServices, context: RequestContext, request: sync_group.SyncGroupRequest
) -> Answer[sync_group.SyncGroupResponse]:
    """Handle SyncGroup, and respond once the group leader's assignments are committed."""
    protocol = request.protocol_type, request.protocol_name
    if context.api_version >= SYNC_PROTOCOL_VERSION and None in protocol:
        text = "protocol_type and protocol_name are required"
        raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, text)
    coordinator = find_coordinator(services, context, request.group_id, Operation.READ)
    ask = SyncRequest(
        generation_id=request.generation_id,
        member_id=request.member_id,
        group_instance_id=request.group_instance_id,
        protocol_type=request.protocol_type,
        protocol_name=request.protocol_name,
        assignments={a.member_id: bytes(a.assignment) for a in request.assignments},
    )
    waiting = _Waiting(coordinator, request.group_id, _synced)
    error = coordinator.guard.request(
        lambda: coordinator.or_empty(request.group_id).sync(waiting, ask)
    )
    if error is not ErrorCode.NONE:
        return sync_group.SyncGroupResponse(error_code=error.value)
    return waiting.or_if_failed(SyncAnswer(waiting, ErrorCode.NOT_COORDINATOR))


def _synced(answer: SyncAnswer) -> sync_group.SyncGroupResponse:
    return sync_group.SyncGroupResponse(
        error_code=answer.error.value,
        protocol_type=answer.protocol_type,
        protocol_name=answer.protocol_name,
        assignment=answer.assignment,
    )


# --- heartbeat


def heartbeat(
    services: GroupServices, context: RequestContext, request: heartbeats.HeartbeatRequest
) -> Answer[heartbeats.HeartbeatResponse]:
    """Handle Heartbeat, which keeps a member of a classic consumer group from timing out. The
    response's error code tells the member to rejoin if necessary."""
    coordinator = find_coordinator(services, context, request.group_id, Operation.READ)
    services.connections.add(context.connection_id, request.group_id, request.member_id)
    ask = HeartbeatRequest(request.member_id, request.generation_id, request.group_instance_id)
    error = coordinator.guard.request(lambda: coordinator.or_empty(request.group_id).heartbeat(ask))
    return heartbeats.HeartbeatResponse(error_code=error.value)


# --- leave


def leave(
    services: GroupServices, context: RequestContext, request: leave_group.LeaveGroupRequest
) -> Answer[leave_group.LeaveGroupResponse]:
    """Handle LeaveGroup, with one result for each member. Before version 3 there is only one
    member, and its error is that of the whole response."""
    coordinator = find_coordinator(services, context, request.group_id, Operation.READ)

    def let_go(asks: list[LeaveRequest]) -> list[ErrorCode]:
        return coordinator.guard.request(lambda: coordinator.or_empty(request.group_id).leave(asks))

    if context.api_version < MEMBERS_VERSION:
        (error,) = let_go([LeaveRequest(request.member_id)])
        return leave_group.LeaveGroupResponse(error_code=error.value)
    asks = [LeaveRequest(m.member_id, m.group_instance_id, m.reason or "") for m in request.members]
    errors = let_go(asks)
    return leave_group.LeaveGroupResponse(
        members=[
            leave_group.MemberResponse(
                member_id=ask.member_id,
                group_instance_id=ask.group_instance_id,
                error_code=error.value,
            )
            for ask, error in zip(asks, errors, strict=True)
        ],
    )
