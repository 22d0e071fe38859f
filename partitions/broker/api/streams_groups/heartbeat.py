"""Handles StreamsGroupHeartbeat (88), with which members join streams groups and get their
tasks."""

from collections.abc import Iterable
from functools import partial

from metadata.cluster.decisions.topics import name_fault
from metadata.cluster.feature_levels import STREAMS_GROUPS
from metadata.cluster.image import MetadataImage
from partitions.broker.api.consumer_groups.heartbeats import (
    Heartbeats,
    member_faults,
    refuse_faults,
    require_access,
)
from partitions.broker.api.consumer_groups.membership import VisibleTopics, check_names, client_of
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.streams_groups.services import StreamsServices
from partitions.broker.coordinators.groups.assigned.members import NOTHING
from partitions.broker.coordinators.groups.assigned.requests import JOINS
from partitions.broker.coordinators.groups.kinds import StreamsGroupKind
from partitions.broker.coordinators.groups.streams.internal_topics import invalid
from partitions.broker.coordinators.groups.streams.requests import (
    StatusCode,
    StreamsAnswer,
    StreamsHeartbeat,
    TaskOffsets,
)
from partitions.broker.coordinators.groups.streams.tasks import (
    SubtopologyRole,
    TaskId,
    TaskRole,
    Tasks,
    by_subtopology,
)
from partitions.broker.coordinators.groups.streams.topology import (
    Copartitioned,
    InternalTopic,
    Subtopology,
    Topology,
)
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import INTERNAL_TOPICS
from partitions.protocol.wire import streams_group_heartbeat as beats

TASK_OFFSETS_MS = 60_000
"""Members report the offsets of their tasks at this interval, which is Kafka's default."""
RECOVERY_LAG = 10_000
"""Members count a task as warmed up if its lag is at most this, which is Kafka's default."""


def handle(
    services: StreamsServices, context: RequestContext, request: beats.StreamsGroupHeartbeatRequest
) -> Answer[beats.StreamsGroupHeartbeatResponse]:
    """Validate a heartbeat and pass it to the group's coordinator. Respond at once if it changes
    nothing."""
    _check(request)
    topology = None if request.topology is None else _topology(request.topology)
    topics = topology.topics if topology else ()
    require_access(services, context, request.group_id, topics, STREAMS_GROUPS)
    coordinator, said = (
        services.groups.find(request.group_id),
        _heartbeat(context, request, topology),
    )
    fill = partial(_fill, services, context, services.image())
    visible = VisibleTopics(services, context)
    return HEARTBEATS.answer(coordinator, request.group_id, said, visible, fill)


def _check(request: beats.StreamsGroupHeartbeatRequest) -> None:
    joins = request.member_epoch == JOINS
    tasks = request.active_tasks, request.standby_tasks, request.warmup_tasks
    given = [some is not None for some in tasks]
    refuse_faults(
        {
            **member_faults(request),
            "topology: missing": joins and request.topology is None,
            "topology: only for members that join": not joins and request.topology is not None,
            "process_id: missing": joins and not request.process_id,
            "active_tasks: a member that joins has no tasks": joins and any(tasks),
            "active_tasks, standby_tasks, warmup_tasks: some are missing": any(given)
            and not all(given),
        }
    )
    check_names(request.member_id, request.instance_id, request.rack_id, request.process_id)
    if request.user_endpoint is not None:
        check_names(request.user_endpoint.host)


def _topology(asked: beats.Topology) -> Topology:
    """Convert a request's topology. Like Kafka, raise KafkaError if it has regular expressions, or
    invalid or internal topic names."""
    parts = [_subtopology(part) for part in asked.subtopologies]
    topology = Topology(asked.epoch, tuple(sorted(parts)))
    if any(part.source_patterns for part in parts):
        text = "source_topic_regex: streams groups do not support regular expressions"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    for name in sorted(topology.topics):
        if name in INTERNAL_TOPICS:
            raise invalid(f"{name} is an internal topic of the brokers")
        if name_fault(name):
            raise invalid(f"the name of a topic {name_fault(name)}")
    return topology


def _subtopology(asked: beats.Subtopology) -> Subtopology:
    return Subtopology(
        name=asked.subtopology_id,
        source_topics=tuple(asked.source_topics),
        source_patterns=tuple(asked.source_topic_regex),
        changelogs=_internal_topics(asked.state_changelog_topics),
        repartition_sinks=tuple(asked.repartition_sink_topics),
        repartition_sources=_internal_topics(asked.repartition_source_topics),
        copartitioned=tuple(
            [
                Copartitioned(
                    tuple(group.source_topics),
                    tuple(group.source_topic_regex),
                    tuple(group.repartition_source_topics),
                )
                for group in asked.copartition_groups
            ]
        ),
    )


def _internal_topics(asked: Iterable[beats.TopicInfo]) -> tuple[InternalTopic, ...]:
    return tuple(
        [
            InternalTopic(
                topic.name,
                topic.partitions,
                topic.replication_factor,
                _pairs(topic.topic_configs),
            )
            for topic in asked
        ]
    )


def _pairs(asked: Iterable[beats.KeyValue]) -> tuple[tuple[str, str], ...]:
    return tuple(sorted([(each.key, each.value) for each in asked]))


def _heartbeat(
    context: RequestContext, request: beats.StreamsGroupHeartbeatRequest, topology: Topology | None
) -> StreamsHeartbeat:
    endpoint = request.user_endpoint
    return StreamsHeartbeat(
        request.member_id,
        request.member_epoch,
        request.instance_id,
        request.rack_id,
        *client_of(context),
        rebalance_timeout_ms=request.rebalance_timeout,
        owned=_tasks(request),
        topology=topology,
        process_id=request.process_id,
        endpoint=None if endpoint is None else (endpoint.host, endpoint.port),
        endpoints_epoch=request.endpoint_information_epoch,
        tags=None if request.client_tags is None else _pairs(request.client_tags),
        shuts_down=request.shutdown_application,
        offsets=TaskOffsets(_offsets(request.task_offsets), _offsets(request.task_end_offsets)),
    )


def _offsets(reported: Iterable[beats.TaskOffset] | None) -> dict[TaskId, int] | None:
    if reported is None:
        return None
    return {(each.subtopology_id, each.partition): each.offset for each in reported}


def _tasks(request: beats.StreamsGroupHeartbeatRequest) -> Tasks | None:
    """Return the tasks that the member reports owning, or None if it reports nothing. A joining
    member owns none."""
    if request.active_tasks is None:
        return NOTHING if request.member_epoch == JOINS else None
    by_role = {
        TaskRole.ACTIVE: request.active_tasks,
        TaskRole.STANDBY: request.standby_tasks,
        TaskRole.WARMUP: request.warmup_tasks,
    }
    return frozenset(
        [
            (SubtopologyRole(role, part.subtopology_id), number)
            for role, parts in by_role.items()
            for part in parts or ()
            for number in part.partitions
        ]
    )


def _task_ids(tasks: Tasks, role: TaskRole) -> list[beats.TaskIds]:
    found = by_subtopology(tasks, role).items()
    return [beats.TaskIds(subtopology_id=name, partitions=numbers) for name, numbers in found]


def _fill(
    services: StreamsServices,
    context: RequestContext,
    seen: MetadataImage,
    response: beats.StreamsGroupHeartbeatResponse,
    answer: StreamsAnswer,
) -> None:
    """Fill in the heartbeat response, and start to create the missing internal topics.

    That happens only now, when the group has stored the topology that needs them. `seen` is the
    metadata image from which `answer` was computed.
    """
    created = ""
    if answer.missing:
        created = services.streams_topics.create(context, seen, answer.missing)
    response.task_offset_interval = TASK_OFFSETS_MS if answer.epoch >= JOINS else 0
    if answer.epoch >= JOINS:
        response.acceptable_recovery_lag = RECOVERY_LAG
    response.status = [
        beats.Status(
            status_code=code.value,
            status_detail=text + created * (code is StatusCode.MISSING_INTERNAL_TOPICS),
        )
        for code, text in answer.statuses
    ]
    if answer.assigned is not None:
        response.active_tasks = _task_ids(answer.assigned, TaskRole.ACTIVE)
        response.standby_tasks = _task_ids(answer.assigned, TaskRole.STANDBY)
        response.warmup_tasks = _task_ids(answer.assigned, TaskRole.WARMUP)
    response.endpoint_information_epoch = answer.endpoints_epoch
    if answer.endpoints is not None:
        response.partitions_by_user_endpoint = [
            beats.EndpointToPartitions(
                user_endpoint=beats.Endpoint(host=host, port=port),
                active_partitions=_partitions(active),
                standby_partitions=_partitions(standby),
            )
            for (host, port), active, standby in answer.endpoints
        ]


def _partitions(by_topic: dict[str, list[int]]) -> list[beats.TopicPartition]:
    return [beats.TopicPartition(topic=name, partitions=parts) for name, parts in by_topic.items()]


def _empty() -> beats.StreamsGroupHeartbeatResponse:
    return beats.StreamsGroupHeartbeatResponse(
        active_tasks=None, standby_tasks=None, warmup_tasks=None, partitions_by_user_endpoint=None
    )


HEARTBEATS = Heartbeats(StreamsGroupKind, _empty)
