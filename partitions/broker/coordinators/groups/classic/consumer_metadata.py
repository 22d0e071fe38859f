"""Decodes and encodes the subscriptions and assignments of consumers that use the classic protocol.

A classic group only reads the topic names at the start of a subscription, because the offsets of
subscribed topics must not expire. When a group has members of both protocols, the broker takes over
the work of the group's leader, and needs the whole format.
"""

from collections.abc import Iterable, Mapping, Sequence
from struct import Struct
from struct import error as StructError
from typing import Final

from partitions.broker.coordinators.groups.classic.members import ClassicMember
from partitions.broker.coordinators.runtime.state import BadRecord
from partitions.protocol import wire
from partitions.protocol.wire.errors import MalformedFrame
from raftlog.only_reads import only_reads

CONSUMER: Final = "consumer"
"""Consumers send this protocol type in JoinGroup, unlike Kafka Connect's workers, for example."""
_VERSION: Final = Struct(">h")
_VERSION_MAX: Final = 3
_INT16, _INT32 = Struct(">h").unpack_from, Struct(">i").unpack_from


def decode_subscription(
    data: bytes,
) -> wire.consumer_protocol_subscription.ConsumerProtocolSubscription:
    """Decode the metadata that a consumer sends in JoinGroup. Raise BadRecord if it is
    malformed."""
    return _decode(wire.consumer_protocol_subscription.ConsumerProtocolSubscription, data)


def decode_assignment(data: bytes) -> list[tuple[str, int]]:
    """Decode a consumer's assignment into (topic, partition) pairs. Raise BadRecord if it is
    malformed."""
    kind = wire.consumer_protocol_assignment.ConsumerProtocolAssignment
    return flat(_decode(kind, data).assigned_partitions) if data else []


def has_user_data(assignment: bytes) -> bool:
    """Return whether the leader's assignor has added data of its own to a member's assignment."""
    kind = wire.consumer_protocol_assignment.ConsumerProtocolAssignment
    return bool(assignment and _decode(kind, assignment).user_data)


def flat(
    topics: Iterable[
        wire.consumer_protocol_assignment.TopicPartition
        | wire.consumer_protocol_subscription.TopicPartition
    ],
) -> list[tuple[str, int]]:
    """Flatten a list of topics with their partitions into (topic, partition) pairs."""
    return [(each.topic, partition) for each in topics for partition in each.partitions]


def encode_assignment(partitions: Mapping[str, Sequence[int]]) -> bytes:
    """Encode a consumer's assignment in version 0, which every client can read."""
    types = wire.consumer_protocol_assignment
    topics = [
        types.TopicPartition(topic=name, partitions=list(numbers))
        for name, numbers in partitions.items()
    ]
    body = types.ConsumerProtocolAssignment(assigned_partitions=topics)
    return _VERSION.pack(0) + wire.encode_data(body, 0)


def _decode[M: wire.Message](kind: type[M], data: bytes) -> M:
    """Decode a structure that begins with its version. Newer versions only append fields, so they
    are read as the newest known one."""
    if len(data) < _VERSION.size:
        raise BadRecord("a consumer's metadata has no version")
    (version,) = _VERSION.unpack_from(data)
    try:
        return wire.decode_data(kind, max(0, min(version, _VERSION_MAX)), data[_VERSION.size :])
    except MalformedFrame as error:
        raise BadRecord(str(error)) from error


@only_reads
def topics_of(protocol_type: str | None, members: Iterable[ClassicMember]) -> frozenset[str] | None:
    """Return the topics to which any member subscribes, or None if that is unknown and could be any
    topic.

    All protocols of a member count, because a rebalance may choose any of them.
    """
    found: set[str] = set()
    for metadata in {metadata for member in members for _, metadata in member.protocols}:
        topics = subscribed(metadata) if protocol_type == CONSUMER else None
        if topics is None:
            return None
        found.update(topics)
    return frozenset(found)


def subscribed(metadata: bytes) -> list[str] | None:
    """Return the topic names in a consumer's JoinGroup metadata, or None if the bytes are not a
    subscription."""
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
    except StructError, UnicodeDecodeError:
        return None
    return topics
