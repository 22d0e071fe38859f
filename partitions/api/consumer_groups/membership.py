"""JoinGroup (11), Heartbeat (12), LeaveGroup (13) and SyncGroup (14): members of consumer groups.

These handlers only translate; `partitions.coordinators.groups` decides.
"""

from __future__ import annotations

from typing import Any
from uuid import UUID

from partitions import wire
from partitions.api.consumer_groups.services import GroupServices
from partitions.api.consumer_groups.visible_topics import VisibleTopics
from partitions.api.framework.context import Answer, Body, CancellablePending, RequestContext
from partitions.coordinators.groups.classic.messages import (
    HeartbeatRequest,
    JoinAnswer,
    JoinRequest,
    LeaveRequest,
    SyncAnswer,
    SyncRequest,
)
from partitions.coordinators.groups.clients import GroupAnswer
from partitions.coordinators.groups.coordinator import Coordinator
from partitions.errors import ErrorCode, KafkaError
from partitions.security import Operation, group_resource

NAME_BYTES_MAX = 4096
"""Limit of instance ids, protocol types and protocol names."""
CLIENT_ID_CHARACTERS_MAX = 255
"""Longer client ids are cut to this."""
MEMBER_ID_REQUIRED_VERSION = 4
SKIP_ASSIGNMENT_VERSION = 9
NULL_PROTOCOL_VERSION = 7
"""First version whose JoinGroup response may omit the protocol's name."""
SYNC_PROTOCOL_VERSION = 5
"""First version of SyncGroup that names the protocol (KIP-559)."""
MEMBERS_VERSION = 3
"""First version of LeaveGroup with several members."""

_J = wire.messages(wire.ApiKey.JOIN_GROUP)
_S = wire.messages(wire.ApiKey.SYNC_GROUP)
_H = wire.messages(wire.ApiKey.HEARTBEAT)
_L = wire.messages(wire.ApiKey.LEAVE_GROUP)


class _Waiting(CancellablePending):
    """A JoinGroup or SyncGroup that the group answers later."""

    __slots__ = ("_context", "_coordinator", "_group_id")

    def __init__(self, context: RequestContext, coordinator: Coordinator, group_id: str) -> None:
        super().__init__()
        self._context = context
        self._coordinator = coordinator
        self._group_id = group_id

    def answered(self, answer: GroupAnswer) -> None:
        """The group's answer has arrived."""
        if self.done:
            return
        if isinstance(answer, JoinAnswer):
            self.resolve_with(lambda: _joined(self._context, answer))
        else:
            self.resolve_with(lambda: _synced(answer))

    def cancel(self) -> None:
        """The client has left: its member stays until its session expires."""
        if not self.done:
            self.done = True
            self._coordinator.forget(self._group_id, self)


def _coordinator(services: GroupServices, context: RequestContext, group_id: str) -> Coordinator:
    services.access.require(context, Operation.READ, group_resource(group_id))
    if not group_id:
        raise KafkaError(ErrorCode.INVALID_GROUP_ID, "group_id: empty")
    return services.groups.find(group_id)


def check_names(*names: str | None) -> None:
    """Raise KafkaError if one is too long."""
    for name in names:
        if name is not None and len(name.encode()) > NAME_BYTES_MAX:
            raise KafkaError(
                ErrorCode.INVALID_REQUEST, f"a name has more than {NAME_BYTES_MAX} bytes"
            )


# --- join


def join(services: GroupServices, context: RequestContext, request: Any) -> Answer:
    """Answered when the join phase ends."""
    coordinator = _coordinator(services, context, request.group_id)
    instance = request.group_instance_id
    check_names(instance, request.protocol_type, *[p.name for p in request.protocols])
    rebalance_ms = request.rebalance_timeout
    client_id = (context.client_id or "")[:CLIENT_ID_CHARACTERS_MAX]
    unique = UUID(int=services.reactor.random.getrandbits(128), version=4)
    ask = JoinRequest(
        member_id=request.member_id,
        new_member_id=f"{instance or client_id}-{unique}",
        group_instance_id=instance,
        client_id=client_id,
        client_host="/" + context.peer.rpartition(":")[0],
        session_timeout_ms=request.session_timeout,
        rebalance_timeout_ms=request.session_timeout if rebalance_ms < 0 else rebalance_ms,
        protocol_type=request.protocol_type,
        protocols=tuple([(p.name, bytes(p.metadata)) for p in request.protocols]),
        reason=request.reason,
        requires_known_member_id=context.api_version >= MEMBER_ID_REQUIRED_VERSION,
        can_skip_assignment=context.api_version >= SKIP_ASSIGNMENT_VERSION,
    )
    waiting = _Waiting(context, coordinator, request.group_id)
    topics = VisibleTopics(services, context)
    error = coordinator.join(request.group_id, waiting, ask, topics)
    if error is not ErrorCode.NONE:
        return _not_joined(context, error, request.member_id)
    return waiting


def _joined(context: RequestContext, answer: JoinAnswer) -> Body:
    if answer.error is not ErrorCode.NONE:
        return _not_joined(context, answer.error, answer.member_id)
    return _J.JoinGroupResponse(
        error_code=0,
        generation_id=answer.generation_id,
        protocol_type=answer.protocol_type,
        protocol_name=answer.protocol_name or _no_protocol(context),
        leader=answer.leader,
        skip_assignment=answer.skip_assignment,
        member_id=answer.member_id,
        members=[
            _J.JoinGroupResponseMember(
                member_id=member.member_id,
                group_instance_id=member.group_instance_id,
                metadata=member.metadata,
            )
            for member in answer.members
        ],
    )


def _no_protocol(context: RequestContext) -> str | None:
    return None if context.api_version >= NULL_PROTOCOL_VERSION else ""


def _not_joined(context: RequestContext, error: ErrorCode, member_id: str) -> Body:
    return _J.JoinGroupResponse(
        error_code=error.value, protocol_name=_no_protocol(context), member_id=member_id
    )


def refuse_join(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error code; the response has no field for the text."""
    is_allowed = error.code is not ErrorCode.GROUP_AUTHORIZATION_FAILED
    return _not_joined(context, error.code, request.member_id if is_allowed else "")


# --- sync


def sync(services: GroupServices, context: RequestContext, request: Any) -> Answer:
    """Answered when the leader's assignments are committed."""
    protocol = request.protocol_type, request.protocol_name
    if context.api_version >= SYNC_PROTOCOL_VERSION and None in protocol:
        text = "protocol_type and protocol_name are required"
        raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, text)
    coordinator = _coordinator(services, context, request.group_id)
    ask = SyncRequest(
        generation_id=request.generation_id,
        member_id=request.member_id,
        group_instance_id=request.group_instance_id,
        protocol_type=request.protocol_type,
        protocol_name=request.protocol_name,
        assignments={a.member_id: bytes(a.assignment) for a in request.assignments},
    )
    waiting = _Waiting(context, coordinator, request.group_id)
    error = coordinator.sync(request.group_id, waiting, ask)
    if error is not ErrorCode.NONE:
        return _S.SyncGroupResponse(error_code=error.value)
    return waiting


def _synced(answer: SyncAnswer) -> Body:
    return _S.SyncGroupResponse(
        error_code=answer.error.value,
        protocol_type=answer.protocol_type,
        protocol_name=answer.protocol_name,
        assignment=answer.assignment,
    )


def refuse_sync(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error code; the response has no field for the text."""
    return _S.SyncGroupResponse(error_code=error.code.value)


# --- heartbeat


def heartbeat(services: GroupServices, context: RequestContext, request: Any) -> Answer:
    """Extend the member's session; the answer tells the member to rejoin if necessary."""
    coordinator = _coordinator(services, context, request.group_id)
    ask = HeartbeatRequest(request.member_id, request.generation_id, request.group_instance_id)
    error = coordinator.heartbeat(request.group_id, ask)
    return _H.HeartbeatResponse(error_code=error.value)


def refuse_heartbeat(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error code; the response has no field for the text."""
    return _H.HeartbeatResponse(error_code=error.code.value)


# --- leave


def leave(services: GroupServices, context: RequestContext, request: Any) -> Answer:
    """One result per member; before version 3 one member, whose error is the response's."""
    coordinator = _coordinator(services, context, request.group_id)
    if context.api_version < MEMBERS_VERSION:
        (error,) = coordinator.leave(request.group_id, [LeaveRequest(request.member_id)])
        return _L.LeaveGroupResponse(error_code=error.value)
    asks = [LeaveRequest(m.member_id, m.group_instance_id, m.reason) for m in request.members]
    errors = coordinator.leave(request.group_id, asks)
    return _L.LeaveGroupResponse(
        error_code=0,
        members=[
            _L.MemberResponse(
                member_id=ask.member_id,
                group_instance_id=ask.group_instance_id,
                error_code=error.value,
            )
            for ask, error in zip(asks, errors, strict=True)
        ],
    )


def refuse_leave(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for the whole request."""
    return _L.LeaveGroupResponse(error_code=error.code.value, members=[])
