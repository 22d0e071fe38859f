"""Handles DescribeGroupActivity, our own request for what may keep a group from advancing."""

from collections.abc import Iterator
from itertools import islice

from partitions.broker.api.consumer_groups.descriptions import with_names
from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.framework.context import RequestContext
from partitions.broker.coordinators.groups.classic.consumer_metadata import topics_of
from partitions.broker.coordinators.groups.classic.messages import ClassicGroupState
from partitions.broker.coordinators.groups.kinds import Classic, ConsumerGroupKind, CoordinatedGroup
from partitions.broker.security import Operation, group_resource, topic_resource
from partitions.protocol.wire import describe_group_activity as schema

PENDING_MAX = MEMBERS_MAX = 1000


def handle(
    services: GroupServices, context: RequestContext, request: schema.DescribeGroupActivityRequest
) -> schema.DescribeGroupActivityResponse:
    """Return a group's recent rebalances, its offsets in open transactions, and its members."""
    services.access.require(context, Operation.DESCRIBE, group_resource(request.group_id))
    coordinator = services.groups.find(request.group_id)
    count, window_us, last, causes = coordinator.rebalance_log.recent(request.group_id)
    response = schema.DescribeGroupActivityResponse(rebalances=count, window_ms=window_us // 1000)
    response.causes = [
        schema.RebalanceCount(cause=cause.value, times=n) for cause, n in causes.most_common()
    ]
    if last is not None:
        response.last_age_ms = (services.reactor.now_us() - last.at_us) // 1000
        response.cause, response.client_reason = last.cause.value, last.client_reason
        response.member_id, response.client_id = last.member, last.client_id
        response.client_host = last.client_host
    response.pending_offsets = [
        schema.PendingGroupOffset(topic=key.topic, partition=key.partition, producer_id=producer)
        for key, producer in islice(coordinator.pending_offsets(request.group_id), PENDING_MAX)
        if services.access.is_allowed(context, Operation.DESCRIBE, topic_resource(key.topic))
    ]
    if request.include_members:
        members = list(islice(_members(services, coordinator.find(request.group_id)), MEMBERS_MAX))
        connected = services.connections.connected(request.group_id, [m.member_id for m in members])
        visible = {
            topic
            for topic in set[str]().union(*[member.topics for member in members])
            if services.access.is_allowed(context, Operation.DESCRIBE, topic_resource(topic))
        }
        for member in members:
            member.is_connected = member.member_id in connected
            member.topics = sorted(visible.intersection(member.topics))
        response.members = members
    return response


def _members(
    services: GroupServices, group: CoordinatedGroup | None
) -> Iterator[schema.MemberActivity]:
    if isinstance(group, Classic):
        have_joined = group.machine.state is ClassicGroupState.COMPLETING_REBALANCE
        for each in group.machine.members():
            yield schema.MemberActivity(
                member_id=each.member_id,
                is_joining=have_joined or each.has_joined,
                topics=list(topics_of(group.protocol_type, [each]) or ()),
            )
    elif isinstance(group, ConsumerGroupKind):
        for member in group.machine.members.values():
            held = [name for _, name, _ in with_names(services.image(), member.position.held)]
            topics = [*member.subscription.topics, *held]
            yield schema.MemberActivity(member_id=member.member_id, topics=topics)
