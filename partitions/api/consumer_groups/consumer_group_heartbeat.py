"""ConsumerGroupHeartbeat (68): members of consumer groups whose partitions the broker assigns.

`partitions.coordinators.groups.consumer` decides; this handler checks and translates.
"""

from __future__ import annotations

from functools import partial
from typing import Any
from uuid import UUID

from partitions import wire
from partitions.api.consumer_groups.heartbeats import (
    answer_heartbeat,
    client_of,
    heartbeat_response,
    refuse_faults,
    require_access,
)
from partitions.api.consumer_groups.membership import check_names
from partitions.api.consumer_groups.services import GroupServices
from partitions.api.framework.context import Answer, Body, RequestContext
from partitions.coordinators.groups.assigned.requests import JOINS, LEAVES_FOR_NOW, Heartbeat
from partitions.errors import ErrorCode, KafkaError

OWN_ID_VERSION = 1
"""First version in which clients choose their member ids."""

_M = wire.messages(wire.ApiKey.CONSUMER_GROUP_HEARTBEAT)


def handle(services: GroupServices, context: RequestContext, request: Any) -> Answer:
    """Answered at once if nothing has changed."""
    require_access(services, context, request.group_id, request.subscribed_topic_names or ())
    coordinator = services.groups.find(request.group_id)
    _check(context, request, services.groups.assignors)
    heartbeat = _heartbeat(services, context, request)
    return answer_heartbeat(
        services,
        context,
        coordinator.consumer_heartbeat,
        request.group_id,
        heartbeat,
        partial(heartbeat_response, _M, _M.ConsumerGroupHeartbeatResponse),
    )


def _check(context: RequestContext, request: Any, assignors: tuple[str, ...]) -> None:
    """What Kafka checks, and limits of names."""
    joins = request.member_epoch == JOINS
    makes_id = joins and context.api_version < OWN_ID_VERSION
    subscribes = (
        request.subscribed_topic_names is not None or request.subscribed_topic_regex is not None
    )
    refuse_faults(
        {
            "group_id: empty": not request.group_id,
            "member_id: empty": not request.member_id and not makes_id,
            "instance_id: empty": request.instance_id == "",
            "rack_id: empty": request.rack_id == "",
            "member_epoch: less than -2": request.member_epoch < LEAVES_FOR_NOW,
            "instance_id: only static members can leave for now": request.instance_id is None
            and request.member_epoch == LEAVES_FOR_NOW,
            "rebalance_timeout_ms: missing": joins and request.rebalance_timeout == -1,
            "topic_partitions: a member that joins has none": joins
            and request.topic_partitions != [],
            "subscribed_topic_names and subscribed_topic_regex: missing": joins and not subscribes,
        }
    )
    check_names(request.member_id, request.instance_id, request.rack_id)
    for name in request.subscribed_topic_names or ():
        if not name.isascii():  # no topic has such a name, and it would take more bytes
            raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, "subscribed_topic_names: not ASCII")
    if request.server_assignor is not None and request.server_assignor not in assignors:
        text = f"server_assignor: this broker has {', '.join(assignors)}"
        raise KafkaError(ErrorCode.UNSUPPORTED_ASSIGNOR, text)


def _new_id(services: GroupServices) -> str:
    return str(UUID(int=services.reactor.random.getrandbits(128), version=4))


def _heartbeat(services: GroupServices, context: RequestContext, request: Any) -> Heartbeat:
    names, owned = request.subscribed_topic_names, request.topic_partitions
    return Heartbeat(
        member_id=request.member_id or _new_id(services),
        epoch=request.member_epoch,
        instance_id=request.instance_id,
        rack_id=request.rack_id,
        **client_of(context),
        topics=None if names is None else tuple(names),
        pattern=request.subscribed_topic_regex,
        rebalance_timeout_ms=request.rebalance_timeout,
        assignor=request.server_assignor,
        owned=None
        if owned is None
        else frozenset([(topic.topic_id, n) for topic in owned for n in topic.partitions]),
    )


def refuse(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for the whole request."""
    return _M.ConsumerGroupHeartbeatResponse(
        error_code=error.code.value, error_message=error.message, assignment=None
    )
