"""Records of streams groups in `__consumer_offsets`, in Kafka's schemas.

They are those of consumer groups with tasks in place of partitions, and one more with the topology.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection
from struct import Struct
from typing import NamedTuple, TypeVar

from partitions.coordinators.groups.assigned.members import MemberState, Position
from partitions.coordinators.groups.consumer.records import (
    GroupEpoch,
    Kind,
    Layout,
    Since,
    read_epochs,
    reader_of,
    tagged_epochs,
)
from partitions.coordinators.groups.streams.requests import Endpoint, Instance
from partitions.coordinators.groups.streams.tasks import Role, Task, Tasks, Work
from partitions.coordinators.groups.streams.topology import (
    Copartitioned,
    InternalTopic,
    Subtopology,
    Topology,
)
from partitions.coordinators.runtime.record_reader import RecordReader, read
from partitions.coordinators.runtime.record_writer import count, tags, text, texts

T = TypeVar("T")
Pair = tuple[str, str]
_INT16, _INT32, _PORT = Struct(">h"), Struct(">i"), Struct(">H")
_GROUP, _POSITION_HEAD, _TOPIC_SIZES = Struct(">iq"), Struct(">iib"), Struct(">ih")
_VERSION = bytes(2)
_VALIDATED_TAG, _CONFIGS_TAG = 0, 1
_ABSENT, _PRESENT = b"\xff", b"\1"
"""The byte before a struct that may be null."""
_STATE_BASE = 1
"""Kafka numbers the states of members as in consumer groups, but from 1."""


class Assessed(NamedTuple):
    """What the group's present epoch was begun for."""

    topology_epoch: int = -1
    """The epoch of the topology, if all of its topics existed."""
    configs: tuple[Pair, ...] = ()
    """Settings of the assignor."""


# --- writing


def _array(values: Collection[T], encode: Callable[[T], bytes]) -> bytes:
    return b"".join([count(values), *map(encode, values)])


def _pair(value: Pair) -> bytes:
    return text(value[0]) + text(value[1]) + tags()


def encode_group(value: GroupEpoch, assessed: Assessed) -> bytes:
    """The group's own record."""
    fields = {}
    if assessed.topology_epoch != -1:
        fields[_VALIDATED_TAG] = _INT32.pack(assessed.topology_epoch)
    if assessed.configs:
        fields[_CONFIGS_TAG] = _array(assessed.configs, _pair)
    return _VERSION + _GROUP.pack(value.epoch, value.topics_hash) + tags(fields)


def encode_instance(value: Instance) -> bytes:
    return b"".join(
        [
            _VERSION,
            text(value.instance_id),
            text(value.rack_id),
            text(value.client_id),
            text(value.client_host),
            _INT32.pack(value.rebalance_timeout_ms),
            _INT32.pack(value.topology_epoch),
            text(value.process_id),
            _endpoint(value.endpoint),
            _array(value.tags, _pair),
            tags(),
        ]
    )


def _endpoint(value: Endpoint | None) -> bytes:
    if value is None:
        return _ABSENT
    return _PRESENT + text(value[0]) + _PORT.pack(value[1]) + tags()


def encode_tasks(value: Tasks) -> bytes:
    """A target assignment."""
    return _VERSION + _roles(value) + tags()


def encode_position(value: Position, since: Since) -> bytes:
    """Only active tasks have epochs."""
    head = _POSITION_HEAD.pack(value.epoch, value.previous_epoch, value.state + _STATE_BASE)
    return _VERSION + head + _roles(value.assigned, since) + _roles(value.revoked, since) + tags()


def _roles(value: Tasks, since: Since | None = None) -> bytes:
    """An array for each role, of subtopologies with their partitions."""
    found: dict[Role, dict[str, list[int]]] = {role: defaultdict(list) for role in Role}
    for (role, subtopology), partition in sorted(value):
        found[role][subtopology].append(partition)
    parts = []
    for role, by_subtopology in found.items():
        parts.append(count(by_subtopology))
        for subtopology, partitions in by_subtopology.items():
            parts += [text(subtopology), _array(partitions, _INT32.pack)]
            work, has_epochs = Work(role, subtopology), since is not None and role is Role.ACTIVE
            epochs = [since[work, each] for each in partitions] if since and has_epochs else []
            parts.append(tagged_epochs(epochs))
    return b"".join(parts)


def encode_topology(value: Topology) -> bytes:
    epoch = _INT32.pack(value.epoch)
    return _VERSION + epoch + _array(value.subtopologies, _subtopology) + tags()


def _subtopology(value: Subtopology) -> bytes:
    return b"".join(
        [
            text(value.name),
            texts(value.source_topics),
            texts(value.source_patterns),
            _array(value.changelogs, _internal_topic),
            texts(value.repartition_sinks),
            _array(value.repartition_sources, _internal_topic),
            _array(value.copartitioned, _copartitioned),
            tags(),
        ]
    )


def _internal_topic(value: InternalTopic) -> bytes:
    sizes = _TOPIC_SIZES.pack(value.partitions, value.replication_factor)
    return text(value.name) + sizes + _array(value.configs, _pair) + tags()


def _copartitioned(value: Copartitioned) -> bytes:
    return b"".join([*[_array(numbers, _INT16.pack) for numbers in value], tags()])


# --- reading


def _items(reader: RecordReader, read_one: Callable[[], T]) -> tuple[T, ...]:
    return tuple([read_one() for _ in range(reader.count())])


def _with_tags(reader: RecordReader, value: T) -> T:
    reader.tags()
    return value


def _pairs(reader: RecordReader) -> tuple[Pair, ...]:
    return _items(reader, lambda: _with_tags(reader, (reader.text(), reader.text())))


def decode_group(data: bytes) -> tuple[GroupEpoch, Assessed]:
    def decode(data: bytes) -> tuple[GroupEpoch, Assessed]:
        reader = reader_of(data)
        value, found = GroupEpoch(reader.int32(), reader.int64()), reader.tags()
        epoch, configs = found.get(_VALIDATED_TAG), found.get(_CONFIGS_TAG)
        return value, Assessed(
            -1 if epoch is None else _INT32.unpack(epoch)[0],
            () if configs is None else _pairs(RecordReader(configs, flexible=True)),
        )

    return read(decode, data)


def decode_instance(data: bytes) -> Instance:
    def decode(data: bytes) -> Instance:
        reader = reader_of(data)
        return Instance(
            instance_id=reader.optional_text(),
            rack_id=reader.optional_text(),
            client_id=reader.text(),
            client_host=reader.text(),
            rebalance_timeout_ms=reader.int32(),
            topology_epoch=reader.int32(),
            process_id=reader.text(),
            endpoint=_read_endpoint(reader),
            tags=_pairs(reader),
        )

    return read(decode, data)


def _read_endpoint(reader: RecordReader) -> Endpoint | None:
    if reader.int8() < 0:
        return None
    return _with_tags(reader, (reader.text(), reader.int16() & 0xFFFF))


def decode_tasks(data: bytes) -> Tasks:
    return read(lambda data: _read_roles(reader_of(data), {}), data)


def decode_position(data: bytes) -> tuple[Position, Since]:
    """An unknown state is one of a newer release, whose tasks are the same."""

    def decode(data: bytes) -> tuple[Position, Since]:
        reader = reader_of(data)
        epoch, previous, number = reader.int32(), reader.int32(), reader.int8()
        since: dict[Task, int] = {}
        assigned, revoked = _read_roles(reader, since), _read_roles(reader, since)
        known = number - _STATE_BASE in MemberState._value2member_map_
        state = MemberState(number - _STATE_BASE) if known else MemberState.UNRELEASED_PARTITIONS
        return Position(epoch, previous, state, assigned, revoked), since

    return read(decode, data)


def _read_roles(reader: RecordReader, since: dict[Task, int]) -> Tasks:
    """`since` gets the epochs of those tasks that have one."""
    found: list[Task] = []
    for role in Role:
        for _ in range(reader.count()):
            work = Work(role, reader.text())
            tasks = [(work, number) for number in _items(reader, reader.int32)]
            found += tasks
            since.update(zip(tasks, read_epochs(reader), strict=False))
    return frozenset(found)


def decode_topology(data: bytes) -> Topology:
    def decode(data: bytes) -> Topology:
        reader = reader_of(data)
        return Topology(reader.int32(), _items(reader, lambda: _read_subtopology(reader)))

    return read(decode, data)


def _read_subtopology(reader: RecordReader) -> Subtopology:
    def internal_topic() -> InternalTopic:
        name, sizes = reader.text(), (reader.int32(), reader.int16())
        return _with_tags(reader, InternalTopic(name, *sizes, _pairs(reader)))

    def copartitioned() -> Copartitioned:
        numbers = [_items(reader, reader.int16) for _ in Copartitioned._fields]
        return _with_tags(reader, Copartitioned(*numbers))

    value = Subtopology(
        name=reader.text(),
        source_topics=_items(reader, reader.text),
        source_patterns=_items(reader, reader.text),
        changelogs=_items(reader, internal_topic),
        repartition_sinks=_items(reader, reader.text),
        repartition_sources=_items(reader, internal_topic),
        copartitioned=_items(reader, copartitioned),
    )
    return _with_tags(reader, value)


LAYOUT = Layout(
    Kind.STREAMS_GROUP,
    Kind.STREAMS_MEMBER,
    Kind.STREAMS_TARGET_EPOCH,
    Kind.STREAMS_TARGET,
    Kind.STREAMS_POSITION,
    lambda value: encode_group(value, Assessed()),
    lambda data: decode_group(data)[0],
    encode_instance,
    decode_instance,
    encode_position,
    decode_position,
    encode_tasks,
    decode_tasks,
)
STREAMS_KINDS = frozenset([*LAYOUT[:5], Kind.STREAMS_TOPOLOGY])
