"""Handles ConsumerGroupHeartbeat (68) and ConsumerGroupDescribe (69), for consumer groups whose
partitions the broker assigns (KIP-848).

These handlers validate and translate; `partitions.broker.coordinators.groups.consumer` decides.
"""

from metadata.cluster.image import MetadataImage
from partitions.broker.api.consumer_groups.descriptions import Descriptions, with_names
from partitions.broker.api.consumer_groups.heartbeats import (
    Heartbeats,
    has_request_quota,
    member_faults,
    refuse_faults,
    require_access,
)
from partitions.broker.api.consumer_groups.membership import (
    VisibleTopics,
    check_names,
    client_of,
    unique_id,
)
from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.coordinators.groups.assigned.members import Assignment, by_topic
from partitions.broker.coordinators.groups.assigned.requests import (
    JOINS,
    HeartbeatAnswer,
    MemberHeartbeat,
)
from partitions.broker.coordinators.groups.kinds import ConsumerGroupKind
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import consumer_group_describe as described
from partitions.protocol.wire import consumer_group_heartbeat as beats

OWN_ID_VERSION = 1
"""From this version of ConsumerGroupHeartbeat, clients choose their own member ids."""
CLASSIC_MEMBER, CONSUMER_MEMBER = 0, 1
"""ConsumerGroupDescribe uses these numbers to show which protocol a member speaks."""


def heartbeat(
    services: GroupServices, context: RequestContext, request: beats.ConsumerGroupHeartbeatRequest
) -> Answer[beats.ConsumerGroupHeartbeatResponse]:
    names, owned = request.subscribed_topic_names, request.topic_partitions
    require_access(services, context, request.group_id, names or ())
    coordinator = services.groups.find(request.group_id)
    _check(context, request, services.groups.assignors)
    said = MemberHeartbeat(
        request.member_id or unique_id(services),
        request.member_epoch,
        request.instance_id,
        request.rack_id,
        *client_of(context),
        topics=None if names is None else tuple(names),
        pattern=request.subscribed_topic_regex,
        rebalance_timeout_ms=request.rebalance_timeout,
        assignor=request.server_assignor,
        owned=None
        if owned is None
        else frozenset([(topic.topic_id, n) for topic in owned for n in topic.partitions]),
        has_request_quota=has_request_quota(services, context),
    )
    services.connections.add(context.connection_id, request.group_id, said.member_id)
    topics = VisibleTopics(services, context)
    return HEARTBEATS.answer(coordinator, request.group_id, said, topics, _fill)


def _check(
    context: RequestContext,
    request: beats.ConsumerGroupHeartbeatRequest,
    assignors: tuple[str, ...],
) -> None:
    """Validate a heartbeat as Kafka does, and also limit the length of its names."""
    joins, names = request.member_epoch == JOINS, request.subscribed_topic_names
    subscribes = names is not None or request.subscribed_topic_regex is not None
    refuse_faults(
        {
            **member_faults(request, gets_id=joins and context.api_version < OWN_ID_VERSION),
            "topic_partitions: a member that joins has none": joins
            and request.topic_partitions != [],
            "subscribed_topic_names and subscribed_topic_regex: missing": joins and not subscribes,
        }
    )
    check_names(request.member_id, request.instance_id, request.rack_id)
    for name in names or ():
        if not name.isascii():  # no topic has such a name, and it would take more bytes
            raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, "subscribed_topic_names: not ASCII")
    if request.server_assignor is not None and request.server_assignor not in assignors:
        text = f"server_assignor is unknown: this broker has {', '.join(assignors)}"
        raise KafkaError(ErrorCode.UNSUPPORTED_ASSIGNOR, text)


def _fill(response: beats.ConsumerGroupHeartbeatResponse, answer: HeartbeatAnswer) -> None:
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


def _described(image: MetadataImage, group: ConsumerGroupKind) -> described.DescribedGroup:
    members = [
        described.Member(
            member_id=member.member_id,
            instance_id=member.subscription.instance_id,
            rack_id=member.subscription.rack_id,
            member_epoch=member.position.epoch,
            client_id=member.subscription.client_id,
            client_host=member.subscription.client_host,
            subscribed_topic_names=member.subscription.topics,
            subscribed_topic_regex=member.subscription.pattern,
            assignment=_assignment(image, member.position.held),
            target_assignment=_assignment(image, group.machine.target(member)),
            member_type=CONSUMER_MEMBER if member.subscription.classic is None else CLASSIC_MEMBER,
        )
        for member in group.machine.members.values()
    ]
    return described.DescribedGroup(assignor_name=group.machine.assignor, members=members)


HEARTBEATS = Heartbeats(ConsumerGroupKind, beats.ConsumerGroupHeartbeatResponse)
DESCRIPTIONS = Descriptions(
    ConsumerGroupKind,
    described.DescribedGroup,
    _described,
    lambda groups: described.ConsumerGroupDescribeResponse(groups=groups),
)
