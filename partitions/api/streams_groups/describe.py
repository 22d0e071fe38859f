"""StreamsGroupDescribe (89): the topology and the members of streams groups, for operators."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from metadata.cluster.image import MetadataImage
from partitions import wire
from partitions.api.consumer_groups.descriptions import (
    Described,
    describe_each,
    require_topics,
    with_members,
    without_members,
)
from partitions.api.framework.context import Answer, Body, RequestContext
from partitions.api.streams_groups.heartbeat import task_ids
from partitions.api.streams_groups.services import StreamsServices
from partitions.coordinators.groups.assigned.requests import MemberDescription
from partitions.coordinators.groups.streams.group import StreamsGroup
from partitions.coordinators.groups.streams.requests import Instance
from partitions.coordinators.groups.streams.tasks import Role, Tasks
from partitions.coordinators.groups.streams.topology import InternalTopic, Topology
from partitions.errors import ErrorCode, KafkaError

_M = wire.messages(wire.ApiKey.STREAMS_GROUP_DESCRIBE)


def handle(services: StreamsServices, context: RequestContext, request: Any) -> Answer:
    def described(group_id: str) -> Described:
        group = services.groups.find(group_id).streams_groups.get(group_id)
        if not isinstance(group, StreamsGroup):
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"there is no streams group {group_id}")
        require_topics(services, context, group.topology.topics)
        topology = _topology(services.image(), group.topology)
        return with_members(_M, group, _member, topology=topology), group.held_bytes

    groups = describe_each(
        services,
        context,
        request.group_ids,
        described,
        _not_described,
        operations=request.include_authorized_operations,
    )
    return _M.StreamsGroupDescribeResponse(groups=groups)


def _topology(image: MetadataImage, topology: Topology) -> Any:
    return _M.Topology(
        epoch=topology.epoch,
        subtopologies=[
            _M.Subtopology(
                subtopology_id=part.name,
                source_topics=sorted(part.source_topics),
                repartition_sink_topics=sorted(part.repartition_sinks),
                state_changelog_topics=_internal_topics(image, part.changelogs),
                repartition_source_topics=_internal_topics(image, part.repartition_sources),
            )
            for part in topology.subtopologies
        ],
    )


def _internal_topics(image: MetadataImage, topics: Iterable[InternalTopic]) -> list[Any]:
    """With their present numbers of partitions, if they exist."""
    found = []
    for topic in sorted(topics):
        existing = image.topic(topic.name)
        found.append(
            _M.TopicInfo(
                name=topic.name,
                partitions=topic.partitions if existing is None else len(existing.partitions),
                replication_factor=topic.replication_factor,
                topic_configs=_pairs(topic.configs),
            )
        )
    return found


def _pairs(values: Iterable[tuple[str, str]]) -> list[Any]:
    return [_M.KeyValue(key=key, value=value) for key, value in values]


def _member(member: MemberDescription) -> Any:
    instance, position = member.subscription, member.position
    assert isinstance(instance, Instance)
    endpoint = instance.endpoint
    return _M.Member(
        member_id=member.member_id,
        member_epoch=position.epoch,
        instance_id=instance.instance_id,
        rack_id=instance.rack_id,
        client_id=instance.client_id,
        client_host=instance.client_host,
        topology_epoch=instance.topology_epoch,
        process_id=instance.process_id,
        user_endpoint=None if endpoint is None else _M.Endpoint(host=endpoint[0], port=endpoint[1]),
        client_tags=_pairs(instance.tags),
        task_offsets=[],
        task_end_offsets=[],
        assignment=_assignment(position.assigned),
        target_assignment=_assignment(member.target),
        is_classic=False,
    )


def _assignment(tasks: Tasks) -> Any:
    return _M.Assignment(
        active_tasks=task_ids(_M, tasks, Role.ACTIVE),
        standby_tasks=task_ids(_M, tasks, Role.STANDBY),
        warmup_tasks=task_ids(_M, tasks, Role.WARMUP),
    )


def _not_described(group_id: str, error: KafkaError) -> Any:
    return without_members(_M, group_id, error, topology=None)


def refuse(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for every group."""
    return _M.StreamsGroupDescribeResponse(
        groups=[_not_described(group_id, error) for group_id in dict.fromkeys(request.group_ids)]
    )
