"""Handles StreamsGroupDescribe (89), which shows operators the topology and members of streams
groups, and refuses StreamsGroupTopologyDescriptionUpdate (93)."""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from metadata.cluster.image import MetadataImage
from partitions.broker.api.consumer_groups.descriptions import Descriptions
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.streams_groups.services import StreamsServices
from partitions.broker.coordinators.groups.assigned.members import AssignedMember
from partitions.broker.coordinators.groups.kinds import StreamsGroupKind
from partitions.broker.coordinators.groups.streams.group import StreamsGroup
from partitions.broker.coordinators.groups.streams.requests import NO_OFFSETS, Instance
from partitions.broker.coordinators.groups.streams.tasks import (
    TaskId,
    TaskRole,
    Tasks,
    by_subtopology,
)
from partitions.broker.coordinators.groups.streams.topology import InternalTopic, Topology
from partitions.broker.security import Operation, group_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import streams_group_describe as described
from partitions.protocol.wire import streams_group_topology_description_update as updates

ASSIGNOR = "sticky"
NOT_STORED = 1
"""In a StreamsGroupDescribe response, this status means that the broker stores no description of
the application's topology. Kafka, too, stores such descriptions only with a plug-in (KIP-1331)."""


def handle(
    services: StreamsServices,
    context: RequestContext,
    request: described.StreamsGroupDescribeRequest,
) -> Answer[described.StreamsGroupDescribeResponse]:
    """Describe each requested streams group, or give it an error."""

    def with_status(image: MetadataImage, group: StreamsGroupKind) -> described.DescribedGroup:
        found = _described(image, group)
        if request.include_topology_description:
            found.topology_description_status = NOT_STORED
        return found

    return replace(DESCRIPTIONS, own_fields=with_status).handle(services, context, request)


def update(
    services: StreamsServices,
    context: RequestContext,
    request: updates.StreamsGroupTopologyDescriptionUpdateRequest,
) -> updates.StreamsGroupTopologyDescriptionUpdateResponse:
    """Refuse StreamsGroupTopologyDescriptionUpdate, with which a member uploads a description of
    its Kafka Streams topology. Members send it only when a heartbeat response requests it, which
    this broker never does."""
    services.access.require(context, Operation.READ, group_resource(request.group_id))
    raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, "descriptions of topologies are not stored")


def _described(image: MetadataImage, group: StreamsGroupKind) -> described.DescribedGroup:
    machine = group.machine
    members = [_member(machine, member) for member in machine.members.values()]
    return described.DescribedGroup(
        topology=_topology(image, machine.topology), members=members, assignor_name=ASSIGNOR
    )


def _topology(image: MetadataImage, topology: Topology) -> described.Topology:
    return described.Topology(
        epoch=topology.epoch,
        subtopologies=[
            described.Subtopology(
                subtopology_id=part.name,
                source_topics=sorted(part.source_topics),
                repartition_sink_topics=sorted(part.repartition_sinks),
                state_changelog_topics=_internal_topics(image, part.changelogs),
                repartition_source_topics=_internal_topics(image, part.repartition_sources),
            )
            for part in topology.subtopologies
        ],
    )


def _internal_topics(
    image: MetadataImage, topics: Iterable[InternalTopic]
) -> list[described.TopicInfo]:
    """Describe a topology's internal topics, using the actual number of partitions for those that
    exist."""
    found = []
    for topic in sorted(topics):
        existing = image.topic(topic.name)
        found.append(
            described.TopicInfo(
                name=topic.name,
                partitions=topic.partitions if existing is None else len(existing.partitions),
                replication_factor=topic.replication_factor,
                topic_configs=_pairs(topic.configs),
            )
        )
    return found


def _pairs(values: Iterable[tuple[str, str]]) -> list[described.KeyValue]:
    return [described.KeyValue(key=key, value=value) for key, value in values]


def _member(group: StreamsGroup, member: AssignedMember[Instance]) -> described.Member:
    instance, position = member.subscription, member.position
    endpoint = instance.endpoint
    offsets = group.offsets.get(member.member_id, NO_OFFSETS)
    return described.Member(
        member_id=member.member_id,
        member_epoch=position.epoch,
        instance_id=instance.instance_id,
        rack_id=instance.rack_id,
        client_id=instance.client_id,
        client_host=instance.client_host,
        topology_epoch=instance.topology_epoch,
        process_id=instance.process_id,
        user_endpoint=endpoint and described.Endpoint(host=endpoint[0], port=endpoint[1]),
        client_tags=_pairs(instance.tags),
        assignment=_assignment(position.assigned),
        target_assignment=_assignment(group.target(member)),
        task_offsets=_offsets(offsets.positions or {}),
        task_end_offsets=_offsets(offsets.ends or {}),
    )


def _offsets(offsets: Mapping[TaskId, int]) -> list[described.TaskOffset]:
    return [
        described.TaskOffset(subtopology_id=name, partition=number, offset=offset)
        for (name, number), offset in sorted(offsets.items())
    ]


def _assignment(tasks: Tasks) -> described.Assignment:
    def ids(role: TaskRole) -> list[described.TaskIds]:
        found = by_subtopology(tasks, role).items()
        return [described.TaskIds(subtopology_id=name, partitions=some) for name, some in found]

    return described.Assignment(
        active_tasks=ids(TaskRole.ACTIVE),
        standby_tasks=ids(TaskRole.STANDBY),
        warmup_tasks=ids(TaskRole.WARMUP),
    )


DESCRIPTIONS = Descriptions(
    StreamsGroupKind,
    described.DescribedGroup,
    _described,
    lambda groups: described.StreamsGroupDescribeResponse(groups=groups),
)
