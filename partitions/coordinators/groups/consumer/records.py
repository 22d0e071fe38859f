"""Records of consumer groups in `__consumer_offsets`, in Kafka's schemas.

Each member has three: what it subscribes to, its target assignment, and how far it is on the way to
it. The group has its epoch, the epoch of its target assignment, and the topics that each regular
expression matches. Kafka 4.0 also had records with the topics' sizes (type 4); they are ignored.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from enum import IntEnum
from struct import Struct
from typing import Any, NamedTuple, TypeAlias

from partitions.coordinators.groups.assigned.members import (
    Assignment,
    ClassicProtocols,
    MemberState,
    Position,
    Subscription,
    by_topic,
)
from partitions.coordinators.runtime.record_reader import RecordReader, read, value_reader
from partitions.coordinators.runtime.record_writer import count, tags, text, texts

_INT32, _INT64 = Struct(">i"), Struct(">q")
_POSITION_HEAD = Struct(">iib")
_VERSION = bytes(2)
_FLEXIBLE = 0
_TOPICS_HASH_TAG = _CLASSIC_TAG = _EPOCHS_TAG = 0
_ABSENT, _PRESENT = b"\0", b"\1"
"""The byte before a struct that may be null."""


class Kind(IntEnum):
    """The types of keys."""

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
    """The key of one record."""

    group: str
    kind: Kind
    name: str = ""
    """The member's id, or the regular expression; empty for the group's own records."""


KINDS_WITH_NAME = (
    Kind.SUBSCRIPTION,
    Kind.TARGET,
    Kind.POSITION,
    Kind.PATTERN,
    Kind.SHARE_SUBSCRIPTION,
    Kind.SHARE_TARGET,
    Kind.SHARE_POSITION,
    Kind.STREAMS_MEMBER,
    Kind.STREAMS_TARGET,
    Kind.STREAMS_POSITION,
)


class GroupEpoch(NamedTuple):
    """The group's own record."""

    epoch: int = 0
    topics_hash: int = 0
    """Changes with the ids and sizes of the topics that members subscribe to."""


class Matches(NamedTuple):
    """The topics that match a regular expression."""

    topics: frozenset[str] = frozenset()
    image: int = -1
    """The position in the metadata log at which they were looked up."""
    time_ms: int = -1
    """Wall-clock time."""


Since: TypeAlias = Mapping[tuple[Any, int], int]
"""The epoch of a member when it got each of its partitions."""


class Layout(NamedTuple):
    """The records of one kind of groups."""

    group: Kind
    subscription: Kind
    target_epoch: Kind
    target: Kind
    position: Kind
    encode_group_epoch: Callable[[GroupEpoch], bytes]
    decode_group_epoch: Callable[[bytes], GroupEpoch]
    encode_subscription: Callable[[Any], bytes]
    decode_subscription: Callable[[bytes], Subscription]
    encode_position: Callable[[Position, Since], bytes]
    decode_position: Callable[[bytes], tuple[Position, Since]]
    encode_target: Callable[[Assignment], bytes]
    decode_target: Callable[[bytes], Assignment]


# --- writing


def encode_group_epoch(value: GroupEpoch) -> bytes:
    return _VERSION + _INT32.pack(value.epoch) + _tagged_hash(value.topics_hash)


def _tagged_hash(value: int) -> bytes:
    return tags({_TOPICS_HASH_TAG: _INT64.pack(value)} if value else {})


def encode_target_epoch(epoch: int) -> bytes:
    return _VERSION + _INT32.pack(epoch) + tags()


def encode_subscription(value: Subscription) -> bytes:
    return b"".join(
        [
            _VERSION,
            text(value.instance_id),
            text(value.rack_id),
            text(value.client_id),
            text(value.client_host),
            texts(value.topics),
            text(value.pattern),
            _INT32.pack(value.rebalance_timeout_ms),
            text(value.assignor),
            tags({_CLASSIC_TAG: _classic(value.classic)}),
        ]
    )


def _classic(value: ClassicProtocols | None) -> bytes:
    """To Kafka, a missing field means one without protocols."""
    if value is None:
        return _ABSENT
    parts = [_PRESENT, _INT32.pack(value.session_timeout_ms), count(value.protocols)]
    for name, metadata in value.protocols:
        parts += [text(name), count(metadata), metadata, tags()]
    return b"".join([*parts, tags()])


def encode_target(value: Assignment) -> bytes:
    return _VERSION + encode_assignment(value) + tags()


def encode_position(value: Position, since: Since) -> bytes:
    head = _POSITION_HEAD.pack(value.epoch, value.previous_epoch, value.state)
    places = encode_assignment(value.assigned, since) + encode_assignment(value.revoked, since)
    return _VERSION + head + places + tags()


def encode_matches(value: Matches) -> bytes:
    times = _INT64.pack(value.image) + _INT64.pack(value.time_ms)
    return _VERSION + texts(tuple(sorted(value.topics))) + times + tags()


def encode_assignment(value: Assignment, since: Since | None = None) -> bytes:
    topics = by_topic(value)
    parts = [count(topics)]
    for topic, partitions in topics.items():
        epochs = [] if since is None else [since[topic, each] for each in partitions]
        parts += [topic, count(partitions), *map(_INT32.pack, partitions), tagged_epochs(epochs)]
    return b"".join(parts)


def tagged_epochs(epochs: Sequence[int]) -> bytes:
    """The tagged fields after an array of partitions."""
    if not epochs:
        return tags()
    return tags({_EPOCHS_TAG: b"".join([count(epochs), *map(_INT32.pack, epochs)])})


# --- reading


def decode_group_epoch(data: bytes) -> GroupEpoch:
    def decode(data: bytes) -> GroupEpoch:
        reader = reader_of(data)
        epoch, found = reader.int32(), reader.tags().get(_TOPICS_HASH_TAG, bytes(8))
        return GroupEpoch(epoch, _INT64.unpack(found)[0])

    return read(decode, data)


def decode_target_epoch(data: bytes) -> int:
    return read(lambda data: reader_of(data).int32(), data)


def decode_subscription(data: bytes) -> Subscription:
    def decode(data: bytes) -> Subscription:
        reader = reader_of(data)
        return Subscription(
            instance_id=reader.optional_text(),
            rack_id=reader.optional_text(),
            client_id=reader.text(),
            client_host=reader.text(),
            topics=tuple([reader.text() for _ in range(reader.count())]),
            pattern=reader.text(),
            rebalance_timeout_ms=reader.int32(),
            assignor=reader.optional_text(),
            classic=_read_classic(reader.tags().get(_CLASSIC_TAG)),
        )

    return read(decode, data)


def _read_classic(data: bytes | None) -> ClassicProtocols | None:
    if data is None or data[:1] != _PRESENT:
        return None
    reader = RecordReader(data, flexible=True)
    reader.int8()
    session_ms, protocols = reader.int32(), []
    for _ in range(reader.count()):
        protocols.append((reader.text(), reader.data()))
        reader.tags()
    return ClassicProtocols(session_ms, tuple(protocols))


def decode_target(data: bytes) -> Assignment:
    return read(lambda data: read_assignment(reader_of(data)), data)


def decode_position(data: bytes) -> tuple[Position, Since]:
    """An unknown state is one of a newer release, whose partitions are the same."""

    def decode(data: bytes) -> tuple[Position, Since]:
        reader = reader_of(data)
        epoch, previous, state = reader.int32(), reader.int32(), reader.int8()
        since: dict[tuple[Any, int], int] = {}
        assigned, revoked = read_assignment(reader, since), read_assignment(reader, since)
        known = state in MemberState._value2member_map_
        position = Position(
            epoch,
            previous,
            MemberState(state) if known else MemberState.UNRELEASED_PARTITIONS,
            assigned,
            revoked,
        )
        return position, since

    return read(decode, data)


def decode_matches(data: bytes) -> Matches:
    def decode(data: bytes) -> Matches:
        reader = reader_of(data)
        topics = frozenset([reader.text() for _ in range(reader.count())])
        return Matches(topics, reader.int64(), reader.int64())

    return read(decode, data)


def reader_of(data: bytes) -> RecordReader:
    reader, _ = value_reader(data, _FLEXIBLE)
    return reader


def read_assignment(
    reader: RecordReader, since: dict[tuple[Any, int], int] | None = None
) -> Assignment:
    """`since` gets the epochs of those partitions that have one."""
    found = []
    for _ in range(reader.count()):
        topic = reader.uuid()
        places = [(topic, reader.int32()) for _ in range(reader.count())]
        found += places
        epochs = read_epochs(reader)
        if since is not None:
            since.update(zip(places, epochs, strict=False))
    return frozenset(found)


def read_epochs(reader: RecordReader) -> list[int]:
    """See `tagged_epochs`."""
    data = reader.tags().get(_EPOCHS_TAG)
    if data is None:
        return []
    epochs = RecordReader(data, flexible=True)
    return [epochs.int32() for _ in range(epochs.optional_count())]


LAYOUT = Layout(
    Kind.GROUP,
    Kind.SUBSCRIPTION,
    Kind.TARGET_EPOCH,
    Kind.TARGET,
    Kind.POSITION,
    encode_group_epoch,
    decode_group_epoch,
    encode_subscription,
    decode_subscription,
    encode_position,
    decode_position,
    encode_target,
    decode_target,
)
