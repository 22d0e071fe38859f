"""Encodes and decodes the records of `__consumer_offsets`, in Kafka's schemas so that Kafka's tools
can read them.

A key begins with an int16 for its type: 0 and 1 for a committed offset, 2 for a classic group, and
from 3 on the types in `assigned.records`. A value begins with the version of its layout, and a null
value is a tombstone. Offsets are written in version 4, which has a field for the topic's id.
Classic groups are written in version 3; their version 4 differs only in being flexible.

Type 21001 is our own (`start_records`). Kafka's tools and releases before 0.13.0 skip it.

Most records are committed offsets. For speed, the usual ones are packed and unpacked directly.
"""

from struct import Struct
from typing import Final, NamedTuple

from partitions.broker.coordinators.groups.assigned.records import (
    KINDS_WITH_NAME,
    ConsumerKey,
    KeyKind,
)
from partitions.broker.coordinators.groups.classic.messages import GroupSnapshot, MemberSnapshot
from partitions.broker.coordinators.runtime.record_codec import key_type, read_key, read_value
from partitions.broker.coordinators.runtime.state import BadRecord, StateChange
from partitions.protocol.wire import encode_data, record_keys
from partitions.protocol.wire import offset_records as schema

OFFSET_KEYS: Final = (0, 1)
GROUP_KEY: Final = 2
"""The key of a record in `__consumer_offsets` begins with a type number: 0 or 1 for a committed
offset, and 2 for a classic group's metadata."""
TOPIC_KEY: Final = 21001
_OFFSET_KEY_WRITTEN: Final = 1
_OFFSET_WRITTEN: Final = 4
_GROUP_WRITTEN: Final = 3
_WITH_EXPIRY = 1
"""The only version of OffsetCommitValue with an expiry time. It has no leader epoch."""
_WITH_EXPIRY_BYTES = 28
"""The value of a committed offset's record has this size if it includes an expiry time, not
counting the client's metadata string."""
_NO_TIME = -1
_OFFSET_KIND: Final = _OFFSET_KEY_WRITTEN.to_bytes(2)
_GROUP_KIND: Final = GROUP_KEY.to_bytes(2)
_KEYS_WRITTEN: Final = {_OFFSET_KIND: 2, _GROUP_KIND: 1, TOPIC_KEY.to_bytes(2): 2} | {
    kind.to_bytes(2): 2 if kind in KINDS_WITH_NAME else 1 for kind in KeyKind
}
"""The number of strings in each type of key that this release writes, by the key's first two bytes;
for `is_as_written`."""
RECORD_OVERHEAD_BYTES: Final = 92
"""A record of `__consumer_offsets` takes at most this many bytes in a batch, not counting its
strings (such as the group id) and the list of a group's members."""
_NO_TOPIC_ID: Final = bytes(16)
"""Kafka stores the all-zero UUID when the topic id is not set."""
_INT16: Final = Struct(">h")
_INT32: Final = Struct(">i")
_OFFSET_HEAD: Final = Struct(">hqiB")
_OFFSET_TAIL: Final = Struct(">q3s16s")
_OFFSET_HEAD_BYTES: Final = _OFFSET_HEAD.size
_OFFSET_TAIL_BYTES: Final = _OFFSET_TAIL.size
_PARTITION_BYTES: Final = _INT32.size
_TOPIC_ID_HEAD: Final = bytes([1, 0, 16])
"""What precedes the topic id in an offset's value: one tagged field, with tag 0 and size 16."""
_new = tuple.__new__
"""`tuple.__new__` creates a NamedTuple in half the time that the class's own constructor takes."""


class OffsetKey(NamedTuple):
    """The key of a committed offset names the group and the topic partition."""

    group: str
    topic: str
    partition: int


class GroupKey(NamedTuple):
    """The key of a group's metadata record."""

    group: str


class TopicKey(NamedTuple):
    """The key of the record that says where a group starts in a topic."""

    group: str
    topic: str


class CommittedOffset(NamedTuple):
    """A group's committed offset in one partition."""

    offset: int
    leader_epoch: int
    """The leader epoch of the last consumed record, or -1 if unknown."""
    metadata: str
    """The client may store any string with its offset."""
    commit_ms: int
    """The offset was committed at this wall-clock time."""
    expire_ms: int = _NO_TIME
    """Old clients can choose the wall-clock time at which the offset expires. With -1, the broker's
    retention applies."""
    topic_id: bytes = b""
    """Empty if unknown; then only the name identifies the topic. A record with `expire_ms` has no
    field for it, so it goes into trailing bytes, which earlier releases ignore, unless
    `history_epoch` needs them."""
    history_epoch: int = 0
    """The partition's leader epoch at the commit, which tells whether a rewind (`rewinds`) came
    before or after it.

    It is 0 if the client sent a leader epoch itself, or if the log had never been rewound. It is
    stored in a tagged field that Kafka does not have, or in trailing bytes if `expire_ms` is set.
    Kafka's tools and earlier releases ignore both.
    """


class GroupValue(NamedTuple):
    """The decoded record of a classic group."""

    snapshot: GroupSnapshot
    since_ms: int
    """The wall-clock time of the group's last change of state, or -1 if unknown."""


Key = OffsetKey | GroupKey | ConsumerKey | TopicKey


# --- writing


def size_of(change: StateChange) -> int:
    """Return an upper bound of the bytes that the record takes in a batch."""
    key, value = change
    if type(value) is CommittedOffset:
        return size_of_offset(key, value)
    size = RECORD_OVERHEAD_BYTES + _bytes_of(key.group)
    if type(key) is OffsetKey or type(key) is TopicKey:
        size += _bytes_of(key.topic)
    elif type(key) is ConsumerKey:
        size += _bytes_of(key.name)
    return size + len(value or b"")


def size_of_offset(key: OffsetKey, value: CommittedOffset) -> int:
    """Return `size_of` for a committed offset."""
    return RECORD_OVERHEAD_BYTES + len((key.group + key.topic + value.metadata).encode())


def _bytes_of(text: str) -> int:
    """Return the length of the text in UTF-8, without encoding it if it is ASCII."""
    return len(text) if text.isascii() else len(text.encode())


def encode_key(key: Key) -> bytes:
    """Serialize the key of an offset or group record in Kafka's format."""
    if type(key) is OffsetKey:
        group, topic = key.group.encode(), key.topic.encode()
        head = _OFFSET_KIND + _INT16.pack(len(group)) + group + _INT16.pack(len(topic))
        return head + topic + _INT32.pack(key.partition)
    if type(key) is ConsumerKey and key.kind in KINDS_WITH_NAME:
        return encode_data(record_keys.MemberKey(kind=key.kind, group=key.group, name=key.name), 0)
    if type(key) is TopicKey:
        named = record_keys.MemberKey(kind=TOPIC_KEY, group=key.group, name=key.topic)
        return encode_data(named, 0)
    kind = key.kind if type(key) is ConsumerKey else GROUP_KEY
    return encode_data(record_keys.OwnerKey(kind=kind, owner=key.group), 0)


def encode_value(value: CommittedOffset | bytes | None) -> bytes | None:
    """Serialize the value of a record in `__consumer_offsets`. Only a committed offset needs
    encoding: a group's metadata is passed in as bytes, and None (a tombstone) is returned as
    None."""
    if not isinstance(value, CommittedOffset):
        return value
    offset, leader_epoch, metadata, commit_ms, expire_ms, topic_id, history_epoch = value
    if expire_ms < 0 and topic_id and not history_epoch and len(text := metadata.encode()) < 0x7F:
        head = _OFFSET_HEAD.pack(_OFFSET_WRITTEN, offset, leader_epoch, len(text) + 1)
        return head + text + _OFFSET_TAIL.pack(commit_ms, _TOPIC_ID_HEAD, topic_id)
    record = schema.OffsetValue(
        version=_WITH_EXPIRY if expire_ms >= 0 else _OFFSET_WRITTEN,
        offset=offset,
        leader_epoch=leader_epoch,
        metadata=metadata,
        commit_ms=commit_ms,
        expire_ms=expire_ms,
        topic_id=topic_id or None,
        history_epoch=history_epoch,
    )
    data = encode_data(record, record.version)
    if expire_ms < 0:
        return data
    return data + (_INT32.pack(history_epoch) if history_epoch else topic_id)


def encode_group(value: GroupValue) -> bytes:
    """Serialize a classic group's record as Kafka's GroupMetadataValue."""
    snapshot = value.snapshot
    members = [
        schema.Member(
            member_id=member.member_id,
            group_instance_id=member.group_instance_id,
            client_id=member.client_id,
            client_host=member.client_host,
            rebalance_timeout_ms=member.rebalance_timeout_ms,
            session_timeout_ms=member.session_timeout_ms,
            subscription=member.subscription,
            assignment=member.assignment,
        )
        for member in snapshot.members
    ]
    record = schema.GroupValue(
        version=_GROUP_WRITTEN,
        protocol_type=snapshot.protocol_type,
        generation=snapshot.generation,
        protocol=snapshot.protocol,
        leader=snapshot.leader,
        since_ms=value.since_ms,
        members=members,
    )
    return encode_data(record, record.version)


# --- reading


def decode(key: bytes | None, value: bytes | None) -> StateChange | None:
    """Decode a record, or return None if the type of its key is unknown. Raise BadRecord if it is
    malformed."""
    if key is None:
        raise BadRecord("a record has no key")
    kind = key_type(key)
    if kind in OFFSET_KEYS:
        offset_key = _decode_offset_key(key)
        return _new(StateChange, (offset_key, None if value is None else _decode_offset(value)))
    if kind == GROUP_KEY:
        return StateChange(GroupKey(read_key(record_keys.OwnerKey, key).owner), value)
    if kind == TOPIC_KEY:
        named = read_key(record_keys.MemberKey, key)
        return StateChange(TopicKey(named.group, named.name), value)
    if kind in KINDS_WITH_NAME:
        member = read_key(record_keys.MemberKey, key)
        return StateChange(ConsumerKey(member.group, KeyKind(kind), member.name), value)
    if kind in KeyKind._value2member_map_:
        return StateChange(
            ConsumerKey(read_key(record_keys.OwnerKey, key).owner, KeyKind(kind)), value
        )
    return None


def is_as_written(key: bytes) -> bool:
    """Return whether the key has the canonical form that `encode_key` writes. Otherwise different
    bytes may stand for the same key."""
    kind, at = key[:2], 2
    try:
        for _ in range(_KEYS_WRITTEN[kind]):
            if key[at] > 0x7F:
                return False  # a null
            at += 2 + (key[at] << 8 | key[at + 1])
    except LookupError:
        return False
    return len(key) == at + (_PARTITION_BYTES if kind == _OFFSET_KIND else 0)


def _decode_offset_key(data: bytes) -> OffsetKey:
    try:
        group_end = 4 + (data[2] << 8 | data[3])
        topic_end = group_end + 2 + (data[group_end] << 8 | data[group_end + 1])
        # In a longer key, a length could be negative, which means null.
        if len(data) == topic_end + _PARTITION_BYTES <= 0x7FFF:
            group, topic = data[4:group_end].decode(), data[group_end + 2 : topic_end].decode()
            return _new(OffsetKey, (group, topic, _INT32.unpack_from(data, topic_end)[0]))
    except IndexError, UnicodeDecodeError:
        pass  # The schema's decoder reads the key, or says what is wrong with it.
    key = read_key(record_keys.OffsetKey, data)
    return OffsetKey(key.group, key.topic, key.partition)


def _decode_offset(data: bytes) -> CommittedOffset:
    start, end = _OFFSET_HEAD_BYTES, len(data) - _OFFSET_TAIL_BYTES
    if start <= end < start + 0x7F and (text := data[start:end]).isascii():
        version, offset, epoch, size = _OFFSET_HEAD.unpack_from(data)
        commit_ms, tags, topic_id = _OFFSET_TAIL.unpack_from(data, end)
        is_usual = version == _OFFSET_WRITTEN and size == len(text) + 1 and tags == _TOPIC_ID_HEAD
        if is_usual and topic_id != _NO_TOPIC_ID:
            return _new(CommittedOffset, (offset, epoch, text.decode(), commit_ms, -1, topic_id, 0))
    value = read_value(schema.OffsetValue, data)
    topic_id = value.topic_id if value.topic_id and value.topic_id != _NO_TOPIC_ID else b""
    history_epoch = value.history_epoch
    if value.version == _WITH_EXPIRY:
        rest = data[_WITH_EXPIRY_BYTES + _bytes_of(value.metadata) :]
        history_epoch = _INT32.unpack(rest)[0] if len(rest) == _INT32.size else 0
        topic_id = rest if len(rest) == len(_NO_TOPIC_ID) else b""
    fields = value.offset, value.leader_epoch, value.metadata, value.commit_ms, value.expire_ms
    return CommittedOffset(*fields, topic_id, history_epoch)


def decode_group(data: bytes) -> GroupValue:
    """Decode the value of a classic group's record. Raise BadRecord if it is malformed."""
    value = read_value(schema.GroupValue, data)
    members = tuple(map(_member, value.members))
    snapshot = GroupSnapshot(
        value.protocol_type, value.generation, value.protocol, value.leader, members
    )
    return GroupValue(snapshot, value.since_ms)


def _member(value: schema.Member) -> MemberSnapshot:
    rebalance_ms, session_ms = value.rebalance_timeout_ms, value.session_timeout_ms
    return MemberSnapshot(
        member_id=value.member_id,
        group_instance_id=value.group_instance_id,
        client_id=value.client_id,
        client_host=value.client_host,
        rebalance_timeout_ms=session_ms if rebalance_ms < 0 else rebalance_ms,
        session_timeout_ms=session_ms,
        subscription=value.subscription,
        assignment=value.assignment,
    )
