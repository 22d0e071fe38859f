"""Records of consumer groups in `__consumer_offsets`, in Kafka's schemas.

Kafka 4.0 also had records with the topics' sizes (type 4); they are ignored.
"""

from typing import Any

from partitions.broker.coordinators.groups.assigned.members import (
    AssignmentPosition,
    ClassicProtocols,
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
    state_of,
    topics_of,
)
from partitions.broker.coordinators.runtime.record_codec import read_value
from partitions.protocol.wire import consumer_records as schema
from partitions.protocol.wire import encode_data


def encode_group_epoch(value: GroupEpoch) -> bytes:
    return encode_data(schema.GroupValue(epoch=value.epoch, topics_hash=value.topics_hash), 0)


def decode_group_epoch(data: bytes) -> GroupEpoch:
    value = read_value(schema.GroupValue, data)
    return GroupEpoch(value.epoch, value.topics_hash)


def encode_subscription(value: Subscription) -> bytes:
    record = schema.MemberValue(
        instance_id=value.instance_id,
        rack_id=value.rack_id,
        client_id=value.client_id,
        client_host=value.client_host,
        topics=value.topics,
        pattern=value.pattern,
        rebalance_timeout_ms=value.rebalance_timeout_ms,
        assignor=value.assignor,
    )
    if value.classic is not None:
        session_ms, pairs = value.classic
        protocols = [schema.ClassicProtocol(name=name, metadata=data) for name, data in pairs]
        record.classic = schema.ClassicMember(session_timeout_ms=session_ms, protocols=protocols)
    return encode_data(record, 0)


def decode_subscription(data: bytes) -> Subscription:
    value, classic = read_value(schema.MemberValue, data), None
    if value.classic is not None:
        protocols = tuple([(each.name, each.metadata) for each in value.classic.protocols])
        classic = ClassicProtocols(value.classic.session_timeout_ms, protocols)
    return Subscription(
        instance_id=value.instance_id,
        rack_id=value.rack_id,
        client_id=value.client_id,
        client_host=value.client_host,
        topics=tuple(value.topics),
        pattern=value.pattern,
        rebalance_timeout_ms=value.rebalance_timeout_ms,
        assignor=value.assignor,
        classic=classic,
    )


def encode_position(value: AssignmentPosition, since: Since) -> bytes:
    record = schema.PositionValue(
        epoch=value.epoch,
        previous_epoch=value.previous_epoch,
        state=value.state,
        assigned=topics_of(value.assigned, since),
        revoked=topics_of(value.revoked, since),
    )
    return encode_data(record, 0)


def decode_position(data: bytes) -> tuple[AssignmentPosition, Since]:
    value = read_value(schema.PositionValue, data)
    since: dict[tuple[Any, int], int] = {}
    held = assignment_of(value.assigned, since), assignment_of(value.revoked, since)
    return AssignmentPosition(
        value.epoch, value.previous_epoch, state_of(value.state), *held
    ), since


LAYOUT = RecordLayout(
    KeyKind.GROUP,
    KeyKind.SUBSCRIPTION,
    KeyKind.TARGET_EPOCH,
    KeyKind.TARGET,
    KeyKind.POSITION,
    encode_group_epoch,
    decode_group_epoch,
    encode_subscription,
    decode_subscription,
    encode_position,
    decode_position,
    encode_target,
    decode_target,
)
