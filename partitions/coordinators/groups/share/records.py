"""Records of share groups in `__consumer_offsets`, in Kafka's schemas: like those of consumer
groups, with fewer fields."""

from __future__ import annotations

from struct import Struct

from partitions.coordinators.groups.assigned.members import MemberState, Position, Subscription
from partitions.coordinators.groups.consumer.records import (
    GroupEpoch,
    Kind,
    Layout,
    Since,
    decode_target,
    encode_assignment,
    encode_target,
    read_assignment,
    reader_of,
)
from partitions.coordinators.runtime.record_reader import read
from partitions.coordinators.runtime.record_writer import tags, text, texts

_VERSION = bytes(2)
_GROUP = Struct(">iq")
_POSITION_HEAD = Struct(">iib")


def encode_group_epoch(value: GroupEpoch) -> bytes:
    return _VERSION + _GROUP.pack(value.epoch, value.topics_hash) + tags()


def decode_group_epoch(data: bytes) -> GroupEpoch:
    def decode(data: bytes) -> GroupEpoch:
        reader = reader_of(data)
        return GroupEpoch(reader.int32(), reader.int64())

    return read(decode, data)


def encode_subscription(value: Subscription) -> bytes:
    names = text(value.rack_id) + text(value.client_id) + text(value.client_host)
    return _VERSION + names + texts(value.topics) + tags()


def decode_subscription(data: bytes) -> Subscription:
    def decode(data: bytes) -> Subscription:
        reader = reader_of(data)
        return Subscription(
            rack_id=reader.optional_text(),
            client_id=reader.text(),
            client_host=reader.text(),
            topics=tuple([reader.text() for _ in range(reader.count())]),
        )

    return read(decode, data)


def encode_position(value: Position, since: Since) -> bytes:
    """Members of share groups commit no offsets, so `since` does not matter."""
    head = _POSITION_HEAD.pack(value.epoch, value.previous_epoch, value.state)
    return _VERSION + head + encode_assignment(value.assigned) + tags()


def decode_position(data: bytes) -> tuple[Position, Since]:
    def decode(data: bytes) -> tuple[Position, Since]:
        reader = reader_of(data)
        epoch, previous, _ = reader.int32(), reader.int32(), reader.int8()
        return Position(epoch, previous, MemberState.STABLE, read_assignment(reader)), {}

    return read(decode, data)


LAYOUT = Layout(
    Kind.SHARE_GROUP,
    Kind.SHARE_SUBSCRIPTION,
    Kind.SHARE_TARGET_EPOCH,
    Kind.SHARE_TARGET,
    Kind.SHARE_POSITION,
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
