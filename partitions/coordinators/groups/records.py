"""Records of `__consumer_offsets` as bytes: Kafka's own schemas, so that Kafka's tools read them.

Keys begin with an int16 for their type (0 and 1: a committed offset, 2: a classic group, from 3 on:
`consumer.records`), values with the version of their layout. A null value is a tombstone. Offsets
are written in version 4, which has a field for the topic's id, and classic groups in version 3:
their version 4 differs only in being flexible.
"""

from __future__ import annotations

from struct import Struct
from typing import NamedTuple, TypeVar

from partitions.coordinators.groups.classic.messages import GroupSnapshot, MemberSnapshot
from partitions.coordinators.groups.consumer.records import KINDS_WITH_NAME, ConsumerKey, Kind
from partitions.coordinators.runtime.record_reader import RecordReader, read, value_reader
from partitions.coordinators.runtime.record_writer import text as flexible_text
from partitions.coordinators.runtime.state import BadRecord, Change

T = TypeVar("T")

OFFSET_KEYS, GROUP_KEY = (0, 1), 2
"""Versions of keys."""
FLEXIBLE = 4
_OFFSET_KEY_WRITTEN, _OFFSET_WRITTEN, _GROUP_WRITTEN = 1, 4, 3
_WITH_EXPIRY = 1
"""The only version of an offset's value with an expiry time (and without a leader epoch)."""
_INT16, _INT32, _INT64 = Struct(">h"), Struct(">i"), Struct(">q")
_OFFSET_HEAD = Struct(">hqi")
_NO_TIME = -1
_STRING_BYTES_MAX = 32_767
_TOPIC_ID_TAG, _TOPIC_ID_BYTES = 0, 16
_TOPIC_ID_HEAD = bytes([1, _TOPIC_ID_TAG, _TOPIC_ID_BYTES])
"""The bytes before the id, if it is the only tagged field."""
_OFFSET_KIND, _GROUP_KIND = _INT16.pack(_OFFSET_KEY_WRITTEN), _INT16.pack(GROUP_KEY)
_KEYS_WRITTEN = {_OFFSET_KIND: 2, _GROUP_KIND: 1} | {
    _INT16.pack(kind): 2 if kind in KINDS_WITH_NAME else 1 for kind in Kind
}
"""Number of strings in a key of each type."""
RECORD_OVERHEAD_BYTES = 84
"""Upper limit of a record's size in a batch, without its strings and a group's members."""
_NO_TOPIC_ID = bytes(_TOPIC_ID_BYTES)
"""Kafka's value for "not set"."""
_OFFSET_VALUE = _INT16.pack(_OFFSET_WRITTEN)


class OffsetKey(NamedTuple):
    """The group and partition of a committed offset."""

    group: str
    topic: str
    partition: int


class GroupKey(NamedTuple):
    """The key of a group's metadata record."""

    group: str


class CommittedOffset(NamedTuple):
    """A group's committed offset in one partition."""

    offset: int
    leader_epoch: int
    """Leader epoch of the last consumed record; -1 if unknown."""
    metadata: str
    """Metadata from the client."""
    commit_ms: int
    """Wall-clock time of the commit."""
    expire_ms: int = _NO_TIME
    """Wall-clock time of expiry, chosen by old clients; -1 for the broker's retention."""
    topic_id: bytes = b""
    """Id of the topic; empty if unknown, then only the name identifies it. The layout with
    `expire_ms` has no field for it."""


class GroupValue(NamedTuple):
    """A group's members and when its state last changed."""

    snapshot: GroupSnapshot
    since_ms: int
    """Wall-clock time; -1 if unknown."""


Key = OffsetKey | GroupKey | ConsumerKey


# --- writing


def size_of(change: Change) -> int:
    """Upper limit of a record's size in a batch."""
    key, value = change
    size = RECORD_OVERHEAD_BYTES + _bytes_of(key.group)
    if type(key) is OffsetKey:
        size += _bytes_of(key.topic)
    elif type(key) is ConsumerKey:
        size += _bytes_of(key.name)
    if type(value) is CommittedOffset:
        return size + _bytes_of(value.metadata)
    return size + len(value or b"")


def _bytes_of(text: str) -> int:
    """Length of the text in UTF-8."""
    return len(text) if text.isascii() else len(text.encode())


def encode_key(key: Key) -> bytes:
    """The record's key."""
    if type(key) is OffsetKey:
        head = _INT16.pack(_OFFSET_KEY_WRITTEN) + _string(key.group) + _string(key.topic)
        return head + _INT32.pack(key.partition)
    if type(key) is ConsumerKey:
        name = _string(key.name) if key.kind in KINDS_WITH_NAME else b""
        return _INT16.pack(key.kind) + _string(key.group) + name
    return _INT16.pack(GROUP_KEY) + _string(key.group)


def encode_value(value: CommittedOffset | bytes | None) -> bytes | None:
    """The record's value; None: a tombstone."""
    if not isinstance(value, CommittedOffset):
        return value
    if value.expire_ms >= 0:
        head = _INT16.pack(_WITH_EXPIRY) + _INT64.pack(value.offset) + _string(value.metadata)
        return head + _INT64.pack(value.commit_ms) + _INT64.pack(value.expire_ms)
    head = _OFFSET_HEAD.pack(_OFFSET_WRITTEN, value.offset, value.leader_epoch)
    tags = _TOPIC_ID_HEAD + value.topic_id if value.topic_id else b"\0"
    return head + flexible_text(value.metadata) + _INT64.pack(value.commit_ms) + tags


def encode_group(value: GroupValue) -> bytes:
    """The value of a group's record."""
    snapshot = value.snapshot
    parts = [
        _INT16.pack(_GROUP_WRITTEN),
        _string(snapshot.protocol_type),
        _INT32.pack(snapshot.generation),
        _string(snapshot.protocol),
        _string(snapshot.leader),
        _INT64.pack(value.since_ms),
        _INT32.pack(len(snapshot.members)),
    ]
    for member in snapshot.members:
        parts += [
            _string(member.member_id),
            _string(member.group_instance_id),
            _string(member.client_id),
            _string(member.client_host),
            _INT32.pack(member.rebalance_timeout_ms),
            _INT32.pack(member.session_timeout_ms),
            _bytes(member.subscription),
            _bytes(member.assignment),
        ]
    return b"".join(parts)


def _string(text: str | None) -> bytes:
    if text is None:
        return _INT16.pack(-1)
    data = text.encode()
    return _INT16.pack(len(data)) + data


def _bytes(data: bytes) -> bytes:
    return _INT32.pack(len(data)) + data


# --- reading


def decode(key: bytes | None, value: bytes | None) -> Change | None:
    """Decode a record; None if the type of its key is unknown. Raises BadRecord."""
    if key is None:
        raise BadRecord("a record has no key")
    found = read(decode_key, key)
    if found is None:
        return None
    if value is None or type(found) is not OffsetKey:
        return Change(found, value)
    return Change(found, read(_decode_offset, value))


def decode_key(data: bytes) -> Key | None:
    """The key; None if its type is unknown."""
    (kind,) = _INT16.unpack_from(data)
    if kind in OFFSET_KEYS:
        group, at = _text(data, 2)
        topic, at = _text(data, at)
        (partition,) = _INT32.unpack_from(data, at)
        return OffsetKey(group, topic, partition)
    if kind == GROUP_KEY:
        return GroupKey(_text(data, 2)[0])
    if kind not in Kind._value2member_map_:
        return None
    group, at = _text(data, 2)
    return ConsumerKey(group, Kind(kind), _text(data, at)[0] if kind in KINDS_WITH_NAME else "")


def is_as_written(key: bytes) -> bool:
    """Is the key in the form of `encode_key`? Otherwise other bytes may encode the same key."""
    kind, at = key[:2], 2
    if kind not in _KEYS_WRITTEN:
        return False
    for _ in range(_KEYS_WRITTEN[kind]):
        size = int.from_bytes(key[at : at + 2])
        if size > _STRING_BYTES_MAX:
            return False  # a null
        at += 2 + size
    return len(key) == at + (_INT32.size if kind == _OFFSET_KIND else 0)


def _text(data: bytes, at: int) -> tuple[str, int]:
    """A non-flexible string ("" for null), and the position after it."""
    (size,) = _INT16.unpack_from(data, at)
    at += _INT16.size
    if size < 0:
        return "", at
    end = at + size
    if end > len(data):
        raise IndexError(f"a length of {size} does not fit")
    return data[at:end].decode(), end


def decode_group(data: bytes) -> GroupValue:
    """The value of a group's record; raises BadRecord."""
    return read(_decode_group, data)


def _decode_offset(data: bytes) -> CommittedOffset:
    if data[:2] == _OFFSET_VALUE and (found := _decode_as_written(data)) is not None:
        return found
    reader, version = value_reader(data, FLEXIBLE)
    offset = reader.int64()
    epoch = reader.int32() if version >= 3 else -1
    metadata = reader.text()
    commit_ms = reader.int64()
    expire_ms = reader.int64() if version == 1 else _NO_TIME
    topic_id = reader.tags().get(_TOPIC_ID_TAG, b"")
    if len(topic_id) not in (0, _TOPIC_ID_BYTES):
        raise IndexError(f"a topic id of {len(topic_id)} bytes")
    if topic_id == _NO_TOPIC_ID:
        topic_id = b""
    return CommittedOffset(offset, epoch, metadata, commit_ms, expire_ms, topic_id)


def _decode_as_written(data: bytes) -> CommittedOffset | None:
    """Fast path for offsets in the layout written here, with short metadata: most of all
    records."""
    start = _OFFSET_HEAD.size + 1
    end = start + data[start - 1] - 1
    tags = end + _INT64.size
    if not start <= end < start + 0x7F or len(data) != tags + 3 + _TOPIC_ID_BYTES:
        return None
    topic_id = data[tags + 3 :]
    if data[tags : tags + 3] != _TOPIC_ID_HEAD or topic_id == _NO_TOPIC_ID:
        return None
    _, offset, epoch = _OFFSET_HEAD.unpack_from(data)
    (commit_ms,) = _INT64.unpack_from(data, end)
    text = data[start:end].decode()
    return CommittedOffset(offset, epoch, text, commit_ms, _NO_TIME, topic_id)


def _decode_group(data: bytes) -> GroupValue:
    reader, version = value_reader(data, FLEXIBLE)
    protocol_type, generation = reader.text(), reader.int32()
    protocol, leader = reader.optional_text(), reader.optional_text()
    since_ms = reader.int64() if version >= 2 else _NO_TIME
    members = tuple([_decode_member(reader, version) for _ in range(reader.count())])
    snapshot = GroupSnapshot(
        protocol_type=protocol_type,
        generation=generation,
        protocol=protocol,
        leader=leader,
        members=members,
    )
    return GroupValue(snapshot, since_ms)


def _decode_member(reader: RecordReader, version: int) -> MemberSnapshot:
    member_id = reader.text()
    instance = reader.optional_text() if version >= 3 else None
    client_id, client_host = reader.text(), reader.text()
    rebalance_ms = reader.int32() if version >= 1 else -1
    session_ms = reader.int32()
    subscription, assignment = reader.data(), reader.data()
    reader.tags()
    return MemberSnapshot(
        member_id=member_id,
        group_instance_id=instance,
        client_id=client_id,
        client_host=client_host,
        rebalance_timeout_ms=session_ms if rebalance_ms < 0 else rebalance_ms,
        session_timeout_ms=session_ms,
        subscription=subscription,
        assignment=assignment,
    )
