"""Records of `__share_group_state` as bytes: Kafka's own schemas, so that Kafka's tools read them.

Every change is written as a ShareSnapshot, which has the whole state. Kafka also writes
ShareUpdates, which have only the changes: such a log could not be compacted by keys.
"""

from __future__ import annotations

from struct import Struct
from typing import NamedTuple

from partitions.coordinators.groups.share.share_partition import (
    DurableState,
    RecordState,
    StateBatch,
)
from partitions.coordinators.runtime.record_reader import RecordReader, read, value_reader
from partitions.coordinators.runtime.state import BadRecord, Change
from partitions.wire.varints import write_uvarint

NO_EPOCH = -1
NO_OFFSET = -1
_SNAPSHOT = bytes(2)
"""The type of a key. 1 would be a ShareUpdate."""
_VERSION = 0
_INT16, _INT32 = Struct(">h"), Struct(">i")
_HEAD, _BATCH = Struct(">hiiiqqq"), Struct(">qqbhb")
_DONE = 0
"""A tag."""
_DONE_MAX = 2**31 - 1
"""The field has 32 bits, and a gap in the window may be wider."""
_OVERHEAD_BYTES = 96


class ShareKey(NamedTuple):
    """A partition of a share group."""

    group_id: str
    topic_id: bytes
    partition: int


class ShareSnapshot(NamedTuple):
    """The state of a partition of a share group."""

    state: DurableState
    """`start` is NO_OFFSET until the partition's leader has chosen where the group begins."""
    done: int = 0
    """Offsets in the window that are done (KIP-1226)."""
    state_epoch: int = 0
    """Changes when an administrator sets the offset."""
    leader_epoch: int = NO_EPOCH
    """The last leader epoch that has read the state: earlier leaders cannot write."""
    snapshot_epoch: int = 0
    """Rises with every write."""
    created_ms: int = 0
    written_ms: int = 0


def size_of(change: Change) -> int:
    """Upper limit of a record's size in a batch."""
    batches = 0 if change.value is None else len(change.value.state.batches)
    return _OVERHEAD_BYTES + 4 * len(change.key.group_id) + _BATCH.size * batches


def encode_key(key: ShareKey) -> bytes:
    """The record's key."""
    name = key.group_id.encode()
    return b"".join(
        (_SNAPSHOT, _INT16.pack(len(name)), name, key.topic_id, _INT32.pack(key.partition))
    )


def encode_value(value: ShareSnapshot | None) -> bytes | None:
    """The record's value; None: a tombstone."""
    if value is None:
        return None
    (start, batches), done, state_epoch, leader_epoch, snapshot_epoch, created, written = value
    epochs = snapshot_epoch, state_epoch, leader_epoch
    out = bytearray(_HEAD.pack(_VERSION, *epochs, start, created, written))
    write_uvarint(out, len(batches) + 1)
    for batch in batches:
        out += _BATCH.pack(*batch, 0)
    out += bytes((1, _DONE, _INT32.size)) + _INT32.pack(min(done, _DONE_MAX))
    return bytes(out)


def decode(key: bytes | None, value: bytes | None) -> Change | None:
    """Decode a record; None if the type of its key is unknown. Raises BadRecord."""
    if key is None:
        raise BadRecord("a record has no key")
    found = read(_decode_key, key)
    if found is None:
        return None
    return Change(found, None if value is None else read(decode_value, value))


def is_as_written(key: bytes) -> bool:
    """Is the key in the form of `encode_key`?"""
    return key[:2] == _SNAPSHOT and len(key) == 24 + int.from_bytes(key[2:4])


def _decode_key(data: bytes) -> ShareKey | None:
    reader = RecordReader(data, flexible=False)
    if reader.int16() != 0:
        return None
    return ShareKey(reader.text(), reader.uuid(), reader.int32())


def decode_value(data: bytes) -> ShareSnapshot:
    """The reverse of `encode_value`; to be called with `read`."""
    reader, _ = value_reader(data, _VERSION)
    snapshot_epoch, state_epoch, leader_epoch = reader.int32(), reader.int32(), reader.int32()
    start, created_ms, written_ms = reader.int64(), reader.int64(), reader.int64()
    batches = tuple([_decode_batch(reader) for _ in range(reader.count())])
    done = int.from_bytes(reader.tags().get(_DONE, b""), signed=True)
    return ShareSnapshot(
        DurableState(start, batches),
        done,
        state_epoch,
        leader_epoch,
        snapshot_epoch,
        created_ms,
        written_ms,
    )


def _decode_batch(reader: RecordReader) -> StateBatch:
    first, last, state, deliveries = reader.int64(), reader.int64(), reader.int8(), reader.int16()
    reader.tags()
    if state not in list(RecordState):
        raise BadRecord(f"records have state {state}: it was written by a newer release")
    return StateBatch(first, last, RecordState(state), deliveries)
