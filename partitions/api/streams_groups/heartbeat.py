"""StreamsGroupHeartbeat (88): members of streams groups, and their tasks."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Any

from metadata.cluster.decisions.topics import name_fault
from metadata.cluster.feature_levels import STREAMS_GROUPS
from metadata.cluster.image import MetadataImage
from partitions import wire
from partitions.api.consumer_groups.heartbeats import (
    answer_heartbeat,
    client_of,
    refuse_faults,
    require_access,
)
from partitions.api.consumer_groups.membership import check_names
from partitions.api.framework.context import Answer, Body, RequestContext
from partitions.api.streams_groups.services import StreamsServices
from partitions.coordinators.groups.assigned.members import NOTHING
from partitions.coordinators.groups.assigned.requests import JOINS, LEAVES_FOR_NOW
from partitions.coordinators.groups.streams.internal_topics import invalid
from partitions.coordinators.groups.streams.requests import (
    Endpoint,
    StatusCode,
    StreamsAnswer,
    StreamsHeartbeat,
)
from partitions.coordinators.groups.streams.tasks import Role, Tasks, Work
from partitions.coordinators.groups.streams.topology import (
    Copartitioned,
    InternalTopic,
    Subtopology,
    Topology,
)
from partitions.errors import ErrorCode, KafkaError
from partitions.internal_topics import INTERNAL_TOPICS

TASK_OFFSETS_MS = 60_000
"""How often members report the offsets of their tasks: Kafka's default."""
_M = wire.messages(wire.ApiKey.STREAMS_GROUP_HEARTBEAT)


def handle(services: StreamsServices, context: RequestContext, request: Any) -> Answer:
    """Answered at once if nothing has changed."""
    _check(request)
    topology = None if request.topology is None else _topology(request.topology)
    topics = topology.topics if topology else ()
    require_access(services, context, request.group_id, topics, STREAMS_GROUPS)
    return answer_heartbeat(
        services,
        context,
        services.groups.find(request.group_id).streams_heartbeat,
        request.group_id,
        _heartbeat(context, request, topology),
        partial(_answer, services, context, services.image()),
    )


def _check(request: Any) -> None:
    joins = request.member_epoch == JOINS
    tasks = request.active_tasks, request.standby_tasks, request.warmup_tasks
    given = [some is not None for some in tasks]
    refuse_faults(
        {
            "group_id: empty": not request.group_id,
            "member_id: empty": not request.member_id,
            "instance_id: empty": request.instance_id == "",
            "rack_id: empty": request.rack_id == "",
            "member_epoch: less than -2": request.member_epoch < LEAVES_FOR_NOW,
            "instance_id: only static members can leave for now": request.instance_id is None
            and request.member_epoch == LEAVES_FOR_NOW,
            "rebalance_timeout_ms: missing": joins and request.rebalance_timeout == -1,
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


def _topology(asked: Any) -> Topology:
    """Raises KafkaError if it has names that no topic can have, or expressions, like Kafka."""
    parts = [_subtopology(part) for part in asked.subtopologies]
    topology = Topology(asked.epoch, tuple(sorted(parts)))
    if any(part.source_patterns for part in parts):
        text = "source_topic_regex: these groups have no regular expressions"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    for name in sorted(topology.topics):
        if name in INTERNAL_TOPICS:
            raise invalid(f"{name} is an internal topic of the brokers")
        if name_fault(name):
            raise invalid(f"the name of a topic {name_fault(name)}")
    return topology


def _subtopology(asked: Any) -> Subtopology:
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


def _internal_topics(asked: Iterable[Any]) -> tuple[InternalTopic, ...]:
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


def _pairs(asked: Iterable[Any]) -> tuple[tuple[str, str], ...]:
    return tuple(sorted([(each.key, each.value) for each in asked]))


def _heartbeat(
    context: RequestContext, request: Any, topology: Topology | None
) -> StreamsHeartbeat:
    endpoint = request.user_endpoint
    return StreamsHeartbeat(
        member_id=request.member_id,
        epoch=request.member_epoch,
        instance_id=request.instance_id,
        rack_id=request.rack_id,
        **client_of(context),
        rebalance_timeout_ms=request.rebalance_timeout,
        owned=_tasks(request),
        topology=topology,
        process_id=request.process_id,
        endpoint=None if endpoint is None else (endpoint.host, endpoint.port),
        endpoints_epoch=request.endpoint_information_epoch,
        tags=None if request.client_tags is None else _pairs(request.client_tags),
        shuts_down=request.shutdown_application,
    )


def _tasks(request: Any) -> Tasks | None:
    """What the member has; None if it does not say so. One that joins has nothing."""
    if request.active_tasks is None:
        return NOTHING if request.member_epoch == JOINS else None
    by_role = {
        Role.ACTIVE: request.active_tasks,
        Role.STANDBY: request.standby_tasks,
        Role.WARMUP: request.warmup_tasks,
    }
    return frozenset(
        [
            (Work(role, part.subtopology_id), number)
            for role, parts in by_role.items()
            for part in parts
            for number in part.partitions
        ]
    )


def task_ids(messages: Any, tasks: Tasks, role: Role) -> list[Any]:
    """The tasks in this role, as structs of `messages`."""
    found: dict[str, list[int]] = {}
    for work, number in sorted(tasks):
        if work.role is role:
            found.setdefault(work.subtopology, []).append(number)
    return [
        messages.TaskIds(subtopology_id=name, partitions=numbers) for name, numbers in found.items()
    ]


def _answer(
    services: StreamsServices,
    context: RequestContext,
    seen: MetadataImage,
    answer: StreamsAnswer | ErrorCode,
) -> Body:
    """Missing topics are created now: the group remembers the topology that needs them. `seen`:
    the image that the answer follows from."""
    if isinstance(answer, ErrorCode):
        return _refused(answer.value)
    created = ""
    if answer.missing:
        created = services.streams_topics.create(context, seen, answer.missing)
    tasks = answer.assigned
    return _M.StreamsGroupHeartbeatResponse(
        error_code=0,
        member_id=answer.member_id,
        member_epoch=answer.epoch,
        heartbeat_interval=answer.next_ms,
        task_offset_interval=TASK_OFFSETS_MS if answer.epoch >= JOINS else 0,
        status=[
            _M.Status(
                status_code=code.value,
                status_detail=text + created * (code is StatusCode.MISSING_INTERNAL_TOPICS),
            )
            for code, text in answer.statuses
        ],
        active_tasks=None if tasks is None else task_ids(_M, tasks, Role.ACTIVE),
        standby_tasks=None if tasks is None else task_ids(_M, tasks, Role.STANDBY),
        warmup_tasks=None if tasks is None else task_ids(_M, tasks, Role.WARMUP),
        endpoint_information_epoch=answer.endpoints_epoch,
        partitions_by_user_endpoint=None
        if answer.endpoints is None
        else [
            _M.EndpointToPartitions(
                user_endpoint=_endpoint(one.endpoint),
                active_partitions=_partitions(one.active),
                standby_partitions=_partitions(one.standby),
            )
            for one in answer.endpoints
        ],
    )


def _endpoint(endpoint: Endpoint) -> Any:
    return _M.Endpoint(host=endpoint[0], port=endpoint[1])


def _partitions(by_topic: dict[str, list[int]]) -> list[Any]:
    return [_M.TopicPartition(topic=name, partitions=parts) for name, parts in by_topic.items()]


def _refused(error_code: int, message: str | None = None) -> Body:
    return _M.StreamsGroupHeartbeatResponse(
        error_code=error_code,
        error_message=message,
        status=[],
        active_tasks=None,
        standby_tasks=None,
        warmup_tasks=None,
        partitions_by_user_endpoint=None,
    )


def refuse(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for the whole request."""
    return _refused(error.code.value, error.message)
