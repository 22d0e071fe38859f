"""What consumers of the classic protocol say in their metadata, and get as their assignment.

A classic group only reads the topics at its beginning, which keep their offsets. When members of
both protocols are in one group, the broker does what otherwise the group's leader does.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from struct import Struct
from struct import error as StructError
from typing import Final, TypeVar

from partitions import wire
from partitions.coordinators.groups.classic.members import ClassicMember
from partitions.coordinators.runtime.state import BadRecord
from partitions.wire.errors import MalformedFrame

CONSUMER: Final = "consumer"
"""The protocol type of consumers."""
_VERSION: Final = Struct(">h")
_VERSION_MAX: Final = 3
_INT16, _INT32 = Struct(">h").unpack_from, Struct(">i").unpack_from
_M = TypeVar("_M", bound=wire.Message)


def decode_subscription(
    data: bytes,
) -> wire.consumer_protocol_subscription.ConsumerProtocolSubscription:
    """Raises BadRecord."""
    return _decode(wire.consumer_protocol_subscription.ConsumerProtocolSubscription, data)


def decode_assignment(data: bytes) -> list[tuple[str, int]]:
    """Topics and partitions; raises BadRecord."""
    kind = wire.consumer_protocol_assignment.ConsumerProtocolAssignment
    return flat(_decode(kind, data).assigned_partitions) if data else []


def flat(
    topics: Iterable[
        wire.consumer_protocol_assignment.TopicPartition
        | wire.consumer_protocol_subscription.TopicPartition
    ],
) -> list[tuple[str, int]]:
    """Topics and partitions, from structs with the partitions of one topic each."""
    return [(each.topic, partition) for each in topics for partition in each.partitions]


def encode_assignment(partitions: Mapping[str, Sequence[int]]) -> bytes:
    """In the first version, which all clients read."""
    types = wire.consumer_protocol_assignment
    topics = [
        types.TopicPartition(topic=name, partitions=list(numbers))
        for name, numbers in partitions.items()
    ]
    body = types.ConsumerProtocolAssignment(assigned_partitions=topics)
    return _VERSION.pack(0) + wire.encode_data(body, 0)


def _decode(kind: type[_M], data: bytes) -> _M:
    """Later versions only have more fields at the end."""
    if len(data) < _VERSION.size:
        raise BadRecord("a consumer's metadata has no version")
    (version,) = _VERSION.unpack_from(data)
    try:
        return wire.decode_data(kind, max(0, min(version, _VERSION_MAX)), data[_VERSION.size :])
    except MalformedFrame as error:
        raise BadRecord(str(error)) from error


def topics_of(protocol_type: str | None, members: Iterable[ClassicMember]) -> frozenset[str] | None:
    """The topics of all members; None if unknown, then it may be any. Each of a member's protocols
    counts: a rebalance may choose any."""
    found: set[str] = set()
    for member in members:
        for _, metadata in member.protocols:
            topics = subscribed(metadata) if protocol_type == CONSUMER else None
            if topics is None:
                return None
            found.update(topics)
    return frozenset(found)


def subscribed(metadata: bytes) -> list[str] | None:
    """The topics of one consumer's subscription; None if it is not one."""
    try:
        (count,) = _INT32(metadata, 2)
        at, topics = 6, []
        for _ in range(count):
            (size,) = _INT16(metadata, at)
            topic = metadata[at + 2 : at + 2 + size]
            if len(topic) != size:
                return None
            topics.append(topic.decode())
            at += 2 + size
    except (StructError, UnicodeDecodeError):
        return None
    return topics
