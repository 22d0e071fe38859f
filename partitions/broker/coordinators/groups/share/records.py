"""Encodes share groups' membership in `__consumer_offsets`, in Kafka's schemas. The records are
those of consumer groups with fewer fields."""

from collections.abc import Iterable

from partitions.broker.coordinators.groups.assigned.members import (
    AssignmentPosition,
    MemberState,
    Subscription,
)
from partitions.broker.coordinators.groups.assigned.records import (
    GroupEpoch,
    KeyKind,
    RecordLayout,
    Since,
    assignment_of,
    decode_target,
    encode_target,
    topics_of,
)
from partitions.broker.coordinators.runtime.record_codec import read_value
from partitions.protocol.wire import consumer_records as schema
from partitions.protocol.wire import encode_data


def encode_group_epoch(value: GroupEpoch, first_sizes: Iterable[tuple[bytes, int]] = ()) -> bytes:
    """Encode the group's record. `first_sizes` is a tagged field of our own, which Kafka's tools
    and releases before 0.8.0 skip."""
    record = schema.ShareGroupValue(epoch=value.epoch, topics_hash=value.topics_hash)
    if sizes := [schema.TopicSize(topic_id=topic, partitions=n) for topic, n in first_sizes]:
        record.first_sizes = sizes
    return encode_data(record, 0)


def decode_first_sizes(data: bytes) -> dict[bytes, int]:
    value = read_value(schema.ShareGroupValue, data)
    return {each.topic_id: each.partitions for each in value.first_sizes}


def decode_group_epoch(data: bytes) -> GroupEpoch:
    value = read_value(schema.ShareGroupValue, data)
    return GroupEpoch(value.epoch, value.topics_hash)


def encode_subscription(value: Subscription) -> bytes:
    record = schema.ShareMemberValue(
        rack_id=value.rack_id,
        client_id=value.client_id,
        client_host=value.client_host,
        topics=value.topics,
    )
    return encode_data(record, 0)


def decode_subscription(data: bytes) -> Subscription:
    value = read_value(schema.ShareMemberValue, data)
    return Subscription(None, value.rack_id, value.client_id, value.client_host, (*value.topics,))


def encode_position(value: AssignmentPosition, since: Since) -> bytes:
    """Encode a member's current assignment. `since` is ignored, because members of share groups
    commit no offsets."""
    epoch, previous, state, assigned, _ = value
    record = schema.SharePositionValue(
        epoch=epoch, previous_epoch=previous, state=state, assigned=topics_of(assigned)
    )
    return encode_data(record, 0)


def decode_position(data: bytes) -> tuple[AssignmentPosition, Since]:
    value = read_value(schema.SharePositionValue, data)
    assigned = assignment_of(value.assigned, {})
    return AssignmentPosition(value.epoch, value.previous_epoch, MemberState.STABLE, assigned), {}


LAYOUT = RecordLayout(
    KeyKind.SHARE_GROUP,
    KeyKind.SHARE_SUBSCRIPTION,
    KeyKind.SHARE_TARGET_EPOCH,
    KeyKind.SHARE_TARGET,
    KeyKind.SHARE_POSITION,
    encode_group_epoch,
    decode_group_epoch,
    encode_subscription,
    decode_subscription,
    encode_position,
    decode_position,
    encode_target,
    decode_target,
)
SHARE_KINDS = frozenset(LAYOUT[:5])
