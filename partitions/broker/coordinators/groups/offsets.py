"""Holds what one partition of `__consumer_offsets` has committed: the offsets of its groups, and
their latest membership records.

`CommittedGroups` is exactly the result of reading the log from its start: a coordinator loads it,
then applies every further record when it is committed. Its `live_bytes` is the size that the log
would have with only the latest value of each key.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import chain
from typing import NamedTuple

from partitions.broker.coordinators.groups.assigned.records import ConsumerKey
from partitions.broker.coordinators.groups.records import (
    CommittedOffset,
    GroupKey,
    Key,
    OffsetKey,
    TopicKey,
    size_of,
    size_of_offset,
)
from partitions.broker.coordinators.runtime.state import StateChange

TopicPartition = tuple[str, int]
NameAndId = tuple[str, bytes]
"""The topic of a committed offset. The id is empty if the record has none."""
EXPIRED_MAX = 10_000
"""One expiry check deletes at most this many offsets of a group, which limits the pending
tombstones."""


class OffsetCommitter(NamedTuple):
    """The sender of an offset commit. Outside the group it has no member id, and generation -1."""

    member_id: str = ""
    group_instance_id: str | None = None
    generation: int = -1


class CommittedGroup:
    """The committed records of one group: its offsets and its membership."""

    __slots__ = ("consumer", "left_ms", "members", "offsets")

    def __init__(self) -> None:
        self.offsets: dict[TopicPartition, CommittedOffset] = {}
        self.members: bytes | None = None
        """The encoded record of a classic group (`records.decode_group`), if there is one."""
        self.consumer: dict[ConsumerKey, bytes] = {}
        """The encoded records of a consumer, share or streams group, in the order of their last
        write."""
        self.left_ms = -1
        """When the last member left, if the coordinator saw that or found it in `EpochTimes`."""

    @property
    def empty(self) -> bool:
        """Whether the log holds neither offsets nor membership of this group."""
        return self.members is None and not (self.offsets or self.consumer)


class CommittedGroups:
    """The committed records of all groups in one partition of `__consumer_offsets`."""

    def __init__(self) -> None:
        self.groups: dict[str, CommittedGroup] = {}
        self.live_bytes = 0
        self._by_topic: dict[NameAndId, dict[str, int]] = {}
        """How many offsets each group has committed in each topic."""
        self.starts: dict[str, dict[str, bytes]] = {}
        """The encoded `start_records`, by group and topic. They make no group exist, and
        are not part of `live_bytes`."""
        self.starts_bytes = 0

    def apply(self, change: StateChange) -> None:
        """Apply a record that was just committed, or read while loading the log."""
        key, value = change
        if isinstance(key, TopicKey):
            self._start(key, value)
            return
        committed = self.groups.get(key.group)
        if committed is None:
            if value is None:
                return
            committed = self.groups[key.group] = CommittedGroup()
        if isinstance(key, OffsetKey):
            self._offset(committed, key, value)
        elif isinstance(key, ConsumerKey):
            self._consumer(committed, key, value)
        else:
            self._members(committed, key, value)
        if committed.empty:
            del self.groups[key.group]

    def _offset(
        self, committed: CommittedGroup, key: OffsetKey, value: CommittedOffset | bytes | None
    ) -> None:
        partition = (key.topic, key.partition)
        before = committed.offsets.get(partition)
        if value is None:
            committed.offsets.pop(partition, None)
            self._count(key, before, -1)
            return
        assert type(value) is CommittedOffset
        committed.offsets[partition] = value
        if before is None or before.topic_id != value.topic_id or before.metadata != value.metadata:
            self._count(key, before, -1)
            self._count(key, value, 1)

    def _count(self, key: OffsetKey, offset: CommittedOffset | None, change: int) -> None:
        """Add an offset to `live_bytes` and to its topic's count, or with -1 subtract it."""
        if offset is None:
            return
        self.live_bytes += change * size_of_offset(key, offset)
        topic = (key.topic, offset.topic_id)
        counts = self._by_topic.get(topic)
        if counts is None:
            counts = self._by_topic[topic] = {}
        if count := counts.get(key.group, 0) + change:
            counts[key.group] = count
        else:
            del counts[key.group]
        if not counts:
            del self._by_topic[topic]

    def _members(
        self, committed: CommittedGroup, key: GroupKey, value: CommittedOffset | bytes | None
    ) -> None:
        assert not isinstance(value, CommittedOffset)
        for sign, data in ((-1, committed.members), (1, value)):
            if data is not None:
                self.live_bytes += sign * size_of(StateChange(key, data))
        committed.members = value

    def _consumer(
        self, committed: CommittedGroup, key: ConsumerKey, value: CommittedOffset | bytes | None
    ) -> None:
        assert not isinstance(value, CommittedOffset)
        before = committed.consumer.pop(key, None)
        if before is not None:
            self.live_bytes -= size_of(StateChange(key, before))
        if value is not None:
            committed.consumer[key] = value
            self.live_bytes += size_of(StateChange(key, value))

    def _start(self, key: TopicKey, value: CommittedOffset | bytes | None) -> None:
        assert not isinstance(value, CommittedOffset)
        values = self.starts.setdefault(key.group, {})
        if key.topic in values:
            self.starts_bytes -= size_of(StateChange(key, values.pop(key.topic)))
        if value is not None:
            values[key.topic] = value
            self.starts_bytes += size_of(StateChange(key, value))
        if not values:
            del self.starts[key.group]

    def keys(self) -> Iterator[Key]:
        """Yield the key of every committed offset and group record that this partition of
        `__consumer_offsets` has, except deleted ones."""
        for group, committed in self.groups.items():
            if committed.members is not None:
                yield GroupKey(group)
            yield from committed.consumer
            for topic, partition in committed.offsets:
                yield OffsetKey(group, topic, partition)
        for group, values in self.starts.items():
            for topic in values:
                yield TopicKey(group, topic)

    def topics(self) -> Iterable[NameAndId]:
        """Return the topics in which any group has a committed offset."""
        return self._by_topic.keys()

    def has_offsets_in(self, group: str, name: str, topic_id: bytes) -> bool:
        """Return whether a group has a committed offset in this topic."""
        return any(group in self._by_topic.get((name, each), ()) for each in (topic_id, b""))

    def offsets_in(
        self, topics: Collection[NameAndId], groups_max: int, offsets_max: int
    ) -> Iterator[list[OffsetKey]]:
        """Yield the keys of all committed offsets in `topics`, in slices, since there may be
        several 100,000. Each slice is the result of reading `groups_max` groups, or about
        `offsets_max` of their offsets, as they are at that time.

        Only those groups are read that have offsets in these topics when the first slice is taken.
        """
        keys: list[OffsetKey] = []
        groups = offsets = 0
        for group in dict.fromkeys(chain(*[self._by_topic[each] for each in topics])):
            if groups >= groups_max or offsets >= offsets_max:
                yield keys
                keys, groups, offsets = [], 0, 0
            groups += 1
            if (committed := self.groups.get(group)) is not None:
                offsets += len(committed.offsets)
                keys += [
                    OffsetKey(group, topic, partition)
                    for (topic, partition), value in committed.offsets.items()
                    if (topic, value.topic_id) in topics
                ]
        if keys:
            yield keys

    def value(self, key: Key) -> CommittedOffset | bytes | None:
        """Return the latest committed value of the `__consumer_offsets` record with this key (an
        offset, or a group's encoded metadata), or None if there is none."""
        if type(key) is TopicKey:
            return self.starts.get(key.group, {}).get(key.topic)
        committed = self.groups.get(key.group)
        if committed is None:
            return None
        if type(key) is OffsetKey:
            return committed.offsets.get((key.topic, key.partition))
        if type(key) is ConsumerKey:
            return committed.consumer.get(key)
        return committed.members


def offset_changes(
    group_id: str, offsets: Mapping[TopicPartition, CommittedOffset]
) -> list[StateChange]:
    """Return the records that commit these offsets of a group."""
    return [
        StateChange(OffsetKey(group_id, topic, partition), offset)
        for (topic, partition), offset in offsets.items()
    ]


def expired(
    committed: CommittedGroup,
    in_use: frozenset[str],
    left_ms: int,
    now_ms: int,
    retention_ms: int | None,
) -> list[TopicPartition]:
    """Return the partitions whose committed offsets have expired.

    The offsets of a group expire `retention_ms` after its last member left (`left_ms`, -1 if
    unknown). If there never was a member, or there are members now, each offset expires that long
    after its own commit. An offset with an expiry time from the client expires at that time.
    Without `retention_ms`, no other does. Offsets of topics that are `in_use` never expire.
    """
    return [
        partition
        for partition, offset in committed.offsets.items()
        if partition[0] not in in_use and _is_due(offset, left_ms, now_ms, retention_ms)
    ]


def _is_due(offset: CommittedOffset, left_ms: int, now_ms: int, retention_ms: int | None) -> bool:
    if offset.expire_ms >= 0:
        return now_ms >= offset.expire_ms
    return retention_ms is not None and now_ms >= max(offset.commit_ms, left_ms) + retention_ms
