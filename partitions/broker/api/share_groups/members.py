"""Handles ShareGroupHeartbeat (76) and ShareGroupDescribe (77), which deal with the members of
share groups and their assignments."""

from metadata.cluster.image import MetadataImage
from partitions.broker.api.consumer_groups.descriptions import Descriptions, with_names
from partitions.broker.api.consumer_groups.heartbeats import (
    Heartbeats,
    has_request_quota,
    refuse_faults,
    require_access,
)
from partitions.broker.api.consumer_groups.membership import VisibleTopics, check_names, client_of
from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.coordinators.groups.assigned.members import NOTHING, Assignment, by_topic
from partitions.broker.coordinators.groups.assigned.requests import (
    JOINS,
    LEAVES,
    HeartbeatAnswer,
    MemberHeartbeat,
)
from partitions.broker.coordinators.groups.kinds import ShareGroupKind
from partitions.protocol.wire import share_group_describe as described
from partitions.protocol.wire import share_group_heartbeat as beats


def heartbeat(
    services: GroupServices, context: RequestContext, request: beats.ShareGroupHeartbeatRequest
) -> Answer[beats.ShareGroupHeartbeatResponse]:
    """Handle ShareGroupHeartbeat. Members report no owned partitions, since they need not give one
    up before another member gets it."""
    group_id, names, epoch = request.group_id, request.subscribed_topic_names, request.member_epoch
    require_access(services, context, group_id, names or ())
    refuse_faults(
        {
            "group_id: empty": not group_id,
            "member_id: empty": not request.member_id,
            "rack_id: empty": request.rack_id == "",
            "member_epoch: less than -1": epoch < LEAVES,
            "subscribed_topic_names: missing": epoch == JOINS and not names,
        }
    )
    check_names(request.member_id, request.rack_id)
    client_id, client_host = client_of(context)
    said = MemberHeartbeat(
        request.member_id,
        epoch,
        rack_id=request.rack_id,
        client_id=client_id,
        client_host=client_host,
        topics=None if names is None else tuple(names),
        owned=NOTHING,
        has_request_quota=has_request_quota(services, context),
    )
    topics = VisibleTopics(services, context)
    answer = HEARTBEATS.answer(services.groups.find(group_id), group_id, said, topics, _fill)
    services.queue_reports.check(group_id)
    return answer


def _fill(response: beats.ShareGroupHeartbeatResponse, answer: HeartbeatAnswer) -> None:
    if answer.assigned is not None:
        topics = by_topic(answer.assigned).items()
        response.assignment = beats.Assignment(
            topic_partitions=[beats.TopicPartitions(topic_id=t, partitions=p) for t, p in topics]
        )


def _assignment(image: MetadataImage, assignment: Assignment) -> described.Assignment:
    return described.Assignment(
        topic_partitions=[
            described.TopicPartitions(topic_id=topic_id, topic_name=name, partitions=partitions)
            for topic_id, name, partitions in with_names(image, assignment)
        ]
    )


def _described(image: MetadataImage, group: ShareGroupKind) -> described.DescribedGroup:
    members = [
        described.Member(
            member_id=member.member_id,
            rack_id=member.subscription.rack_id,
            member_epoch=member.position.epoch,
            client_id=member.subscription.client_id,
            client_host=member.subscription.client_host,
            subscribed_topic_names=member.subscription.topics,
            assignment=_assignment(image, member.position.assigned),
        )
        for member in group.machine.members.values()
    ]
    return described.DescribedGroup(assignor_name=group.machine.assignor, members=members)


HEARTBEATS = Heartbeats(ShareGroupKind, beats.ShareGroupHeartbeatResponse)
DESCRIPTIONS = Descriptions(
    ShareGroupKind,
    described.DescribedGroup,
    _described,
    lambda groups: described.ShareGroupDescribeResponse(groups=groups),
)
