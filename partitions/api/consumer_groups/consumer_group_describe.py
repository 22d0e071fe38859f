"""ConsumerGroupDescribe (69): groups whose partitions the broker assigns, for operators."""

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
from partitions.api.consumer_groups.services import GroupServices
from partitions.api.framework.context import Answer, Body, RequestContext
from partitions.coordinators.groups.assigned.requests import MemberDescription
from partitions.errors import ErrorCode, KafkaError

CLASSIC_MEMBER, CONSUMER_MEMBER = 0, 1
"""The types of members, by their protocol."""

_M = wire.messages(wire.ApiKey.CONSUMER_GROUP_DESCRIBE)


def handle(services: GroupServices, context: RequestContext, request: Any) -> Answer:
    def described(group_id: str) -> Described:
        group = services.groups.find(group_id).consumer_groups.get(group_id)
        if group is None:
            text = f"there is no group {group_id} of the protocol consumer"
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, text)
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
    return _M.ConsumerGroupDescribeResponse(groups=groups)


def _member(services: GroupServices, member: MemberDescription) -> Any:
    subscription = member.subscription
    return _M.Member(
        member_id=member.member_id,
        instance_id=subscription.instance_id,
        rack_id=subscription.rack_id,
        member_epoch=member.position.epoch,
        client_id=subscription.client_id,
        client_host=subscription.client_host,
        subscribed_topic_names=list(subscription.topics),
        subscribed_topic_regex=subscription.pattern,
        assignment=assigned(_M, services, member.position.held),
        target_assignment=assigned(_M, services, member.target),
        member_type=CONSUMER_MEMBER if subscription.classic is None else CLASSIC_MEMBER,
    )


def _not_described(group_id: str, error: KafkaError) -> Any:
    return without_members(_M, group_id, error, assignor_name="")


def refuse(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for every group."""
    return _M.ConsumerGroupDescribeResponse(
        groups=[_not_described(group_id, error) for group_id in dict.fromkeys(request.group_ids)]
    )
