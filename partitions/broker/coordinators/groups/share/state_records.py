"""Encodes the records of `__share_group_state`, in Kafka's schemas so that Kafka's tools can read
them.

A ShareSnapshot record has a share partition's whole state. A small change of a large state is
written as an incremental update: a value of the same form, with only the offset ranges that have
changed.

Kafka's own ShareUpdate records all share one key, so compaction would lose some of them. Updates
here therefore have their own record type, and each has a key with a different number. They are
deleted when the next snapshot is written.
"""

from collections.abc import Sequence
from typing import NamedTuple

from partitions.broker.coordinators.groups.share.share_partition import (
    DurableState,
    RecordState,
    StateBatch,
)
from partitions.broker.coordinators.runtime.record_codec import key_type, read_key, read_value
from partitions.broker.coordinators.runtime.state import BadRecord, StateChange
from partitions.broker.storage.histories import LogHistory, surviving_offset
from partitions.protocol.wire import encode_data, record_keys
from partitions.protocol.wire import share_state_records as schema

NO_EPOCH = -1
NO_OFFSET = -1
EPOCH_MAX = 2**31 - 1
"""The snapshot epoch and the state epoch are stored in 32 bits."""
EPOCH_RESTART = 2**30
"""From this value on, a share coordinator restarts either epoch at its first safe opportunity. A
stored one may be anywhere in the other half of the range, since earlier releases never did."""
_SNAPSHOT = bytes(2)
"""In `__share_group_state`, the key of a ShareSnapshot record begins with these bytes, for record
type 0. Type 1, Kafka's ShareUpdate, is never written by this broker."""
_UPDATE = (21000).to_bytes(2)
_SLOT_BYTES = 4
_BATCH_BYTES = 20
_DONE_MAX = 2**31 - 1
"""The stored number of finished offsets after a share partition's start offset is capped at this
value. The field has 32 bits, but compaction can leave a longer stretch of empty offsets, which all
count as finished."""
_OVERHEAD_BYTES = 106 + _SLOT_BYTES


class ShareKey(NamedTuple):
    """Identifies a share partition: one share group's view of one topic partition."""

    group_id: str
    topic_id: bytes
    partition: int


class UpdateKey(NamedTuple):
    """The key of an incremental update. Each has its own `slot`, so compaction keeps them all."""

    group_id: str
    topic_id: bytes
    partition: int
    slot: int


class ShareSnapshot(NamedTuple):
    """The stored state of a share partition, with the epochs that fence stale writes."""

    state: DurableState
    """Its start is NO_OFFSET until the partition's leader has chosen where the group begins."""
    done: int = 0
    """How many offsets after the start need no further delivery; for the group's lag (KIP-1226)."""
    state_epoch: int = 0
    """The state epoch rises when an administrator sets the group's offset, and when the snapshot
    epoch restarts."""
    leader_epoch: int = NO_EPOCH
    """The newest partition leader that has read the state has this epoch. Earlier leaders cannot
    write."""
    snapshot_epoch: int = 0
    """The snapshot epoch rises with every write, so that a delayed write can be recognized."""
    created_ms: int = 0
    written_ms: int = 0
    deleted: int = 0
    """How many offsets retention or DeleteRecords removed before the group had finished them. Kafka
    has no such field."""

    def updated(self, update: ShareSnapshot) -> ShareSnapshot:
        """Return the snapshot that results from applying the incremental `update` to this one."""
        return update._replace(state=self.state.updated(update.state))

    @property
    def next_state_epoch(self) -> int:
        """Return the state epoch that fences this one. See `fences` for the step after the last."""
        return (self.state_epoch + 1) % (EPOCH_MAX + 1)

    def fences(self, state_epoch: int) -> bool:
        """Return whether this state refuses a write that has `state_epoch`.

        Only a coordinator raises the state epoch, so a write whose epoch is far ahead dates from
        before the epoch passed its end. (It is a little ahead if a forced recovery has truncated
        the coordinator's log.)
        """
        return not 0 <= state_epoch - self.state_epoch < EPOCH_RESTART

    def restarted_if_due(self) -> ShareSnapshot:
        """Return this snapshot, or if its snapshot epoch has reached EPOCH_RESTART, a copy in which
        that is 0. The copy has the next state epoch, which fences all earlier writes."""
        if self.snapshot_epoch < EPOCH_RESTART:
            return self
        return self._replace(snapshot_epoch=0, state_epoch=self.next_state_epoch)

    def surviving(self, histories: Sequence[LogHistory]) -> ShareSnapshot:
        """Return this state without the offsets that no longer exist because a forced recovery or a
        restore from backup has truncated the partition's log. `histories` says at which leader
        epochs and offsets that happened."""
        start, batches = self.state
        end = max([start, *[each.last + 1 for each in batches[-1:]]])
        cut = surviving_offset(histories, max(self.leader_epoch, 0), end)
        if cut == end:
            return self
        kept = [each._replace(last=min(each.last, cut - 1)) for each in batches if each.first < cut]
        done = sum([each.last + 1 - each.first for each in kept if each.state.is_done])
        return self._replace(state=DurableState(min(start, cut), tuple(kept)), done=done)


def size_of(change: StateChange) -> int:
    """Return an upper bound of the bytes that the record takes in a batch."""
    batches = 0 if change.value is None else len(change.value.state.batches)
    return _OVERHEAD_BYTES + 4 * len(change.key.group_id) + _BATCH_BYTES * batches


def encode_key(key: ShareKey | UpdateKey) -> bytes:
    """Serialize the key of a snapshot or of an incremental update."""
    if isinstance(key, UpdateKey):
        return _UPDATE + encode_key(ShareKey(*key[:3]))[2:] + key.slot.to_bytes(_SLOT_BYTES)
    group, topic_id, partition = key
    return encode_data(record_keys.ShareKey(group=group, topic_id=topic_id, partition=partition), 0)


def encode_value(value: ShareSnapshot | None) -> bytes | None:
    """Serialize a share partition's state. None stays None, which is a tombstone."""
    if value is None:
        return None
    record = schema.SnapshotValue(
        snapshot_epoch=value.snapshot_epoch,
        state_epoch=value.state_epoch,
        leader_epoch=value.leader_epoch,
        start=value.state.start,
        created_ms=value.created_ms,
        written_ms=value.written_ms,
        batches=[
            schema.StateBatch(first=first, last=last, state=state, deliveries=deliveries)
            for first, last, state, deliveries in value.state.batches
        ],
        done=min(value.done, _DONE_MAX),
        deleted=value.deleted,
    )
    return encode_data(record, 0)


def decode(key: bytes | None, value: bytes | None) -> StateChange | None:
    """Decode a record, or return None if the type of its key is unknown. Raise BadRecord if it is
    malformed."""
    if key is None:
        raise BadRecord("a record has no key")
    found: ShareKey | UpdateKey
    if key.startswith(_UPDATE):
        found = UpdateKey(*_place(key[:-_SLOT_BYTES]), int.from_bytes(key[-_SLOT_BYTES:]))
    elif key_type(key):
        return None
    else:
        found = _place(key)
    return StateChange(found, None if value is None else decode_value(value))


def _place(key: bytes) -> ShareKey:
    place = read_key(record_keys.ShareKey, key)
    return ShareKey(place.group, place.topic_id, place.partition)


def is_as_written(key: bytes) -> bool:
    """Return whether the key has the canonical form that `encode_key` writes."""
    rest = len(key) - 24 - int.from_bytes(key[2:4])
    return (key[:2], rest) in ((_SNAPSHOT, 0), (_UPDATE, _SLOT_BYTES))


def decode_value(data: bytes) -> ShareSnapshot:
    """Deserialize a share partition's state. Raise BadRecord if it is malformed or from a newer
    release."""
    value = read_value(schema.SnapshotValue, data)
    return ShareSnapshot(
        DurableState(value.start, tuple(map(_batch, value.batches))),
        value.done or 0,
        value.state_epoch,
        value.leader_epoch,
        value.snapshot_epoch,
        value.created_ms,
        value.written_ms,
        value.deleted,
    )


def _batch(value: schema.StateBatch) -> StateBatch:
    if value.state not in RecordState._value2member_map_:
        raise BadRecord(
            f"a share group's stored records have the unknown state {value.state}: a newer "
            "release wrote it"
        )
    return StateBatch(value.first, value.last, RecordState(value.state), value.deliveries)
