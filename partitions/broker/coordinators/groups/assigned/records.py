"""The record formats that consumer, share and streams groups share in `__consumer_offsets`.

Each member has three records: its subscription, its target assignment, and its position, which
Kafka calls the current assignment. The group has records for its epoch, for the epoch of its target
assignment, and for the topics that each regular expression matches.
"""

from collections.abc import Callable, Mapping, Sequence
from enum import IntEnum
from typing import Any, NamedTuple

from partitions.broker.coordinators.groups.assigned.members import (
    Assignment,
    AssignmentPosition,
    MemberState,
    Subscription,
    by_topic,
)
from partitions.broker.coordinators.runtime.record_codec import read_value
from partitions.protocol.wire import consumer_records as schema
from partitions.protocol.wire import encode_data


class KeyKind(IntEnum):
    """Kafka's numbers for the record types, stored at the start of each key."""

    GROUP = 3
    SUBSCRIPTION = 5
    TARGET_EPOCH = 6
    TARGET = 7
    POSITION = 8
    SHARE_SUBSCRIPTION = 10
    SHARE_GROUP = 11
    SHARE_TARGET_EPOCH = 12
    SHARE_TARGET = 13
    SHARE_POSITION = 14
    PATTERN = 16
    STREAMS_GROUP = 17
    STREAMS_MEMBER = 19
    STREAMS_TARGET_EPOCH = 20
    STREAMS_TARGET = 21
    STREAMS_POSITION = 22
    STREAMS_TOPOLOGY = 23


class ConsumerKey(NamedTuple):
    """The decoded key of a record of a consumer, share or streams group."""

    group: str
    kind: KeyKind
    name: str = ""
    """The member id or regular expression that the record is about; empty for the whole group."""


KINDS_WITH_NAME = (
    KeyKind.SUBSCRIPTION,
    KeyKind.TARGET,
    KeyKind.POSITION,
    KeyKind.PATTERN,
    KeyKind.SHARE_SUBSCRIPTION,
    KeyKind.SHARE_TARGET,
    KeyKind.SHARE_POSITION,
    KeyKind.STREAMS_MEMBER,
    KeyKind.STREAMS_TARGET,
    KeyKind.STREAMS_POSITION,
)


class GroupEpoch(NamedTuple):
    """The value of the group's own record. The group exists as long as that record does."""

    epoch: int = 0
    topics_hash: int = 0
    """A hash of the subscribed topics' ids and partition counts, to detect their changes."""


class Matches(NamedTuple):
    """The topics that matched a subscribed regular expression when it was last evaluated."""

    topics: frozenset[str] = frozenset()
    image: int = -1
    """The position in the metadata log at that evaluation."""
    time_ms: int = -1
    """The wall-clock time of that evaluation."""


type Since = Mapping[tuple[Any, int], int]
"""The member epoch in which a member got each of its partitions."""


class RecordLayout[S: Subscription](NamedTuple):
    """The record types and codecs with which one kind of group is stored."""

    group: KeyKind
    subscription: KeyKind
    target_epoch: KeyKind
    target: KeyKind
    position: KeyKind
    encode_group_epoch: Callable[[GroupEpoch], bytes]
    decode_group_epoch: Callable[[bytes], GroupEpoch]
    encode_subscription: Callable[[S], bytes]
    decode_subscription: Callable[[bytes], S]
    encode_position: Callable[[AssignmentPosition, Since], bytes]
    decode_position: Callable[[bytes], tuple[AssignmentPosition, Since]]
    encode_target: Callable[[Assignment], bytes]
    decode_target: Callable[[bytes], Assignment]


def encode_target_epoch(epoch: int) -> bytes:
    return encode_data(schema.TargetEpochValue(epoch=epoch), 0)


def decode_target_epoch(data: bytes) -> int:
    return read_value(schema.TargetEpochValue, data).epoch


def encode_target(value: Assignment) -> bytes:
    return encode_data(schema.TargetValue(topics=topics_of(value)), 0)


def decode_target(data: bytes) -> Assignment:
    return assignment_of(read_value(schema.TargetValue, data).topics, {})


def encode_matches(value: Matches) -> bytes:
    topics, image, time_ms = value
    return encode_data(schema.PatternValue(topics=sorted(topics), image=image, time_ms=time_ms), 0)


def decode_matches(data: bytes) -> Matches:
    value = read_value(schema.PatternValue, data)
    return Matches(frozenset(value.topics), value.image, value.time_ms)


def state_of(number: int) -> MemberState:
    """Decode a member's state. An unknown number comes from a newer release and is read as
    UNRELEASED_PARTITIONS, so that the member is reconciled again."""
    known = number in MemberState._value2member_map_
    return MemberState(number) if known else MemberState.UNRELEASED_PARTITIONS


def topics_of(value: Assignment, since: Since | None = None) -> list[schema.TopicPartitions]:
    """Convert an assignment to the list of topics and partitions that a record in
    `__consumer_offsets` stores. If `since` is given, also store for each partition the member epoch
    in which the member got it."""
    return [
        schema.TopicPartitions(
            topic_id=topic,
            partitions=partitions,
            epochs=None if since is None else [since[topic, each] for each in partitions],
        )
        for topic, partitions in by_topic(value).items()
    ]


def assignment_of(
    topics: Sequence[schema.TopicPartitions], since: dict[tuple[Any, int], int]
) -> Assignment:
    """Convert the list of topics and partitions in a `__consumer_offsets` record to an assignment.
    Also fill `since` with the member epoch in which the member got each partition, where the record
    has it."""
    found = []
    for topic in topics:
        partitions = [(topic.topic_id, each) for each in topic.partitions]
        found += partitions
        since.update(zip(partitions, topic.epochs or (), strict=False))
    return frozenset(found)
