"""Encodes the records of streams groups in `__consumer_offsets`, in Kafka's schemas.

The records are those of consumer groups with tasks in place of partitions, and one more for the
topology.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from partitions.broker.coordinators.groups.assigned.members import AssignmentPosition
from partitions.broker.coordinators.groups.assigned.records import (
    GroupEpoch,
    KeyKind,
    RecordLayout,
    Since,
    state_of,
)
from partitions.broker.coordinators.groups.streams.requests import Instance
from partitions.broker.coordinators.groups.streams.tasks import (
    SubtopologyRole,
    Task,
    TaskRole,
    Tasks,
)
from partitions.broker.coordinators.groups.streams.topology import (
    Copartitioned,
    InternalTopic,
    Subtopology,
    Topology,
)
from partitions.broker.coordinators.runtime.record_codec import read_value
from partitions.protocol.wire import encode_data
from partitions.protocol.wire import streams_records as schema

Pair = tuple[str, str]
_STATE_BASE = 1
"""Kafka stores the states of streams members in the same order as those of consumers, but numbers
them from 1."""


class Assessed(NamedTuple):
    """The topology epoch and assignor settings of a group epoch. A change begins a new epoch."""

    topology_epoch: int = -1
    """-1 if topics that the topology needs were missing, or had the wrong number of partitions."""
    configs: tuple[Pair, ...] = ()
    """The assignor's settings as (name, value), such as num.standby.replicas."""


def _stored_pairs(pairs: Iterable[Pair]) -> list[schema.Pair]:
    return [schema.Pair(key=key, value=value) for key, value in pairs]


def _pairs(stored: Iterable[schema.Pair]) -> tuple[Pair, ...]:
    return tuple([(each.key, each.value) for each in stored])


def encode_group(value: GroupEpoch, assessed: Assessed) -> bytes:
    """Encode the record with a streams group's epoch."""
    record = schema.GroupValue(
        epoch=value.epoch,
        topics_hash=value.topics_hash,
        topology_epoch=assessed.topology_epoch,
        configs=_stored_pairs(assessed.configs),
    )
    return encode_data(record, 0)


def decode_group(data: bytes) -> tuple[GroupEpoch, Assessed]:
    value = read_value(schema.GroupValue, data)
    assessed = Assessed(value.topology_epoch, _pairs(value.configs))
    return GroupEpoch(value.epoch, value.topics_hash), assessed


def encode_instance(value: Instance) -> bytes:
    endpoint = value.endpoint
    record = schema.MemberValue(
        instance_id=value.instance_id,
        rack_id=value.rack_id,
        client_id=value.client_id,
        client_host=value.client_host,
        rebalance_timeout_ms=value.rebalance_timeout_ms,
        topology_epoch=value.topology_epoch,
        process_id=value.process_id,
        endpoint=None if endpoint is None else schema.Endpoint(host=endpoint[0], port=endpoint[1]),
        tags=_stored_pairs(value.tags),
    )
    return encode_data(record, 0)


def decode_instance(data: bytes) -> Instance:
    value = read_value(schema.MemberValue, data)
    return Instance(
        instance_id=value.instance_id,
        rack_id=value.rack_id,
        client_id=value.client_id,
        client_host=value.client_host,
        rebalance_timeout_ms=value.rebalance_timeout_ms,
        topology_epoch=value.topology_epoch,
        process_id=value.process_id,
        endpoint=None if value.endpoint is None else (value.endpoint.host, value.endpoint.port),
        tags=_pairs(value.tags),
    )


def encode_tasks(value: Tasks) -> bytes:
    """Encode a member's target assignment of active, standby and warm-up tasks."""
    active, standby, warmup = _by_role(value, {})
    return encode_data(schema.TargetValue(active=active, standby=standby, warmup=warmup), 0)


def decode_tasks(data: bytes) -> Tasks:
    value = read_value(schema.TargetValue, data)
    return _tasks({}, value.active, value.standby, value.warmup)


def encode_position(value: AssignmentPosition, since: Since) -> bytes:
    epoch, previous, state, assigned, revoked = value
    record = schema.PositionValue(epoch=epoch, previous_epoch=previous, state=state + _STATE_BASE)
    record.active, record.standby, record.warmup = _by_role(assigned, since)
    record.revoked_active, record.revoked_standby, record.revoked_warmup = _by_role(revoked, since)
    return encode_data(record, 0)


def decode_position(data: bytes) -> tuple[AssignmentPosition, Since]:
    value = read_value(schema.PositionValue, data)
    since: dict[Task, int] = {}
    assigned = _tasks(since, value.active, value.standby, value.warmup)
    revoked = _tasks(since, value.revoked_active, value.revoked_standby, value.revoked_warmup)
    state = state_of(value.state - _STATE_BASE)
    return AssignmentPosition(value.epoch, value.previous_epoch, state, assigned, revoked), since


def _by_role(value: Tasks, since: Since) -> list[list[schema.TaskIds]]:
    """Split a member's tasks into the three lists that its record stores: active, standby and
    warm-up. `since` has the member epoch in which the member got each task, which is stored only
    for active tasks."""
    works: dict[SubtopologyRole, list[int]] = defaultdict(list)
    for work, partition in sorted(value):
        works[work].append(partition)
    found: list[list[schema.TaskIds]] = [[] for _ in TaskRole]
    for work, partitions in works.items():
        role, subtopology = work
        ids = schema.TaskIds(subtopology=subtopology, partitions=partitions)
        if since and role is TaskRole.ACTIVE:
            ids.epochs = [since[work, each] for each in partitions]
        found[role].append(ids)
    return found


def _tasks(since: dict[Task, int], *by_role: Sequence[schema.TaskIds]) -> Tasks:
    """Merge a record's lists of active, standby and warm-up tasks into one set. Also fill `since`
    with the member epoch in which the member got each task, where the record has it."""
    found: list[Task] = []
    for role, subtopologies in zip(TaskRole, by_role, strict=True):
        for ids in subtopologies:
            work = SubtopologyRole(role, ids.subtopology)
            tasks = [(work, number) for number in ids.partitions]
            found += tasks
            since.update(zip(tasks, ids.epochs or (), strict=False))
    return frozenset(found)


def encode_topology(value: Topology) -> bytes:
    def topic(value: InternalTopic) -> schema.InternalTopic:
        name, size, factor, pairs = value
        return schema.InternalTopic(
            name=name, partitions=size, replication_factor=factor, configs=_stored_pairs(pairs)
        )

    parts = [
        schema.Subtopology(
            name=part.name,
            source_topics=part.source_topics,
            source_patterns=part.source_patterns,
            changelogs=[*map(topic, part.changelogs)],
            repartition_sinks=part.repartition_sinks,
            repartition_sources=[*map(topic, part.repartition_sources)],
            copartitioned=[schema.Copartitioned(**each._asdict()) for each in part.copartitioned],
        )
        for part in value.subtopologies
    ]
    return encode_data(schema.TopologyValue(epoch=value.epoch, subtopologies=parts), 0)


def decode_topology(data: bytes) -> Topology:
    def topic(value: schema.InternalTopic) -> InternalTopic:
        sizes = value.partitions, value.replication_factor
        return InternalTopic(value.name, *sizes, _pairs(value.configs))

    def copartitioned(value: schema.Copartitioned) -> Copartitioned:
        lists = value.source_topics, value.source_patterns, value.repartition_sources
        return Copartitioned(*map(tuple, lists))

    value = read_value(schema.TopologyValue, data)
    parts = [
        Subtopology(
            name=part.name,
            source_topics=tuple(part.source_topics),
            source_patterns=tuple(part.source_patterns),
            changelogs=tuple(map(topic, part.changelogs)),
            repartition_sinks=tuple(part.repartition_sinks),
            repartition_sources=tuple(map(topic, part.repartition_sources)),
            copartitioned=tuple(map(copartitioned, part.copartitioned)),
        )
        for part in value.subtopologies
    ]
    return Topology(value.epoch, tuple(parts))


LAYOUT = RecordLayout(
    KeyKind.STREAMS_GROUP,
    KeyKind.STREAMS_MEMBER,
    KeyKind.STREAMS_TARGET_EPOCH,
    KeyKind.STREAMS_TARGET,
    KeyKind.STREAMS_POSITION,
    lambda value: encode_group(value, Assessed()),
    lambda data: decode_group(data)[0],
    encode_instance,
    decode_instance,
    encode_position,
    decode_position,
    encode_tasks,
    decode_tasks,
)
STREAMS_KINDS = frozenset([*LAYOUT[:5], KeyKind.STREAMS_TOPOLOGY])
