"""ShareGroupDescribe (key 77): the members of share groups, for operators."""

from __future__ import annotations

from functools import partial
from typing import Any

from partitions import wire
from partitions.api.consumer_groups.descriptions import (
    Described,
    assigned,
    describe_each,
    require_topics,
    with_members,
    without_members,
)
from partitions.api.framework.context import Answer, Body, RequestContext
from partitions.api.share_groups.services import ShareServices
from partitions.coordinators.groups.assigned.requests import MemberDescription
from partitions.errors import ErrorCode, KafkaError

_M = wire.messages(wire.ApiKey.SHARE_GROUP_DESCRIBE)


def handle(services: ShareServices, context: RequestContext, request: Any) -> Answer:
    def described(group_id: str) -> Described:
        group = services.groups.find(group_id).share_groups.get(group_id)
        if group is None:
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"there is no share group {group_id}")
        require_topics(services, context, group.topics)
        describe = partial(_member, services)
        return with_members(_M, group, describe, assignor_name=group.assignor), group.held_bytes

    groups = describe_each(
        services,
        context,
        request.group_ids,
        described,
        _not_described,
        operations=request.include_authorized_operations,
    )
    return _M.ShareGroupDescribeResponse(groups=groups)


def _member(services: ShareServices, member: MemberDescription) -> Any:
    subscription = member.subscription
    return _M.Member(
        member_id=member.member_id,
        rack_id=subscription.rack_id,
        member_epoch=member.position.epoch,
        client_id=subscription.client_id,
        client_host=subscription.client_host,
        subscribed_topic_names=list(subscription.topics),
        assignment=assigned(_M, services, member.position.assigned),
    )


def _not_described(group_id: str, error: KafkaError) -> Any:
    return without_members(_M, group_id, error, assignor_name="")


def refuse(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for every group."""
    return _M.ShareGroupDescribeResponse(
        groups=[_not_described(group_id, error) for group_id in dict.fromkeys(request.group_ids)]
    )
