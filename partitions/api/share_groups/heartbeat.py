"""ShareGroupHeartbeat (key 76): members of share groups, and the partitions that they read."""

from __future__ import annotations

from functools import partial
from typing import Any

from partitions import wire
from partitions.api.consumer_groups.heartbeats import (
    answer_heartbeat,
    client_of,
    heartbeat_response,
    refuse_faults,
    require_access,
)
from partitions.api.consumer_groups.membership import check_names
from partitions.api.framework.context import Answer, Body, RequestContext
from partitions.api.share_groups.services import ShareServices
from partitions.coordinators.groups.assigned.members import NOTHING
from partitions.coordinators.groups.assigned.requests import JOINS, LEAVES, Heartbeat
from partitions.errors import KafkaError

_M = wire.messages(wire.ApiKey.SHARE_GROUP_HEARTBEAT)


def handle(services: ShareServices, context: RequestContext, request: Any) -> Answer:
    """Answered at once if nothing has changed."""
    require_access(services, context, request.group_id, request.subscribed_topic_names or ())
    _check(request)
    coordinator, heartbeat = services.groups.find(request.group_id), _heartbeat(context, request)
    return answer_heartbeat(
        services,
        context,
        coordinator.share_heartbeat,
        request.group_id,
        heartbeat,
        partial(heartbeat_response, _M, _M.ShareGroupHeartbeatResponse),
    )


def _check(request: Any) -> None:
    names, joins = request.subscribed_topic_names, request.member_epoch == JOINS
    refuse_faults(
        {
            "group_id: empty": not request.group_id,
            "member_id: empty": not request.member_id,
            "rack_id: empty": request.rack_id == "",
            "member_epoch: less than -1": request.member_epoch < LEAVES,
            "subscribed_topic_names: missing": joins and not names,
        }
    )
    check_names(request.member_id, request.rack_id)


def _heartbeat(context: RequestContext, request: Any) -> Heartbeat:
    """Members need not give up partitions before others get them, so they say nothing of that."""
    names = request.subscribed_topic_names
    return Heartbeat(
        member_id=request.member_id,
        epoch=request.member_epoch,
        rack_id=request.rack_id,
        **client_of(context),
        topics=None if names is None else tuple(names),
        owned=NOTHING,
    )


def refuse(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for the whole request."""
    return _M.ShareGroupHeartbeatResponse(
        error_code=error.code.value, error_message=error.message, assignment=None
    )
