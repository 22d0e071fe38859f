"""Encodes the records of `__transaction_state`, in Kafka's schemas so that Kafka's tools can read
them.

A key is a version (0) and the transactional id. Values are written in version 1, which is flexible.
"""

from typing import NamedTuple

from partitions.broker.coordinators.runtime.record_codec import key_type, read_key, read_value
from partitions.broker.coordinators.runtime.state import BadRecord, StateChange
from partitions.broker.coordinators.transactions.transaction import Transaction, TransactionStatus
from partitions.protocol.wire import encode_data, record_keys
from partitions.protocol.wire import transaction_records as schema

_WRITTEN = 1
_KEY_VERSION = bytes(2)
_OVERHEAD_BYTES = 110
_PARTITION_BYTES = 8
"""A partition takes at most this many bytes in a transaction's record, not counting its topic's
name."""
_COORDINATOR_BYTES = 8


class TransactionKey(NamedTuple):
    """The key of a transactional id's only record."""

    transactional_id: str


def size_of(change: StateChange) -> int:
    """Return an upper bound of the bytes that the record takes in a batch."""
    size = _OVERHEAD_BYTES + len(change.key.transactional_id.encode())
    if change.value is not None:
        topics = {topic for topic, _ in change.value.partitions}
        size += len("".join(topics).encode())
        size += _PARTITION_BYTES * (len(topics) + len(change.value.partitions))
        size += _COORDINATOR_BYTES * len(change.value.coordinators)
    return size


def encode_key(key: TransactionKey) -> bytes:
    """Serialize the key of a transactional id's record."""
    name = key.transactional_id.encode()
    return _KEY_VERSION + len(name).to_bytes(2, "big", signed=True) + name


def encode_value(value: Transaction | None) -> bytes | None:
    """Serialize the state of a transactional id. None stays None, which is a tombstone."""
    if value is None:
        return None
    topics: dict[str, list[int]] = {}
    for topic, partition in sorted(value.partitions):
        topics.setdefault(topic, []).append(partition)
    record = schema.TransactionValue(
        version=_WRITTEN,
        producer_id=value.producer_id,
        epoch=value.epoch,
        timeout_ms=value.timeout_ms,
        status=value.status,
        topics=[schema.TopicPartitions(topic=t, partitions=some) for t, some in topics.items()],
        updated_ms=value.updated_ms,
        started_ms=value.started_ms,
        previous_producer_id=value.previous_producer_id,
        next_producer_id=value.next_producer_id,
        client_version=value.version,
        last_epoch=value.last_epoch,
        coordinators=sorted(value.coordinators) or None,
        number=value.number,
    )
    return encode_data(record, _WRITTEN)


def decode(key: bytes | None, value: bytes | None) -> StateChange | None:
    """Decode a record, or return None if the type of its key is unknown. Raise BadRecord if it is
    malformed."""
    if key is None:
        raise BadRecord("a record has no key")
    if key_type(key):
        return None
    found = TransactionKey(read_key(record_keys.OwnerKey, key).owner)
    return StateChange(found, None if value is None else _decode_value(value))


def is_as_written(key: bytes) -> bool:
    """Return whether the key has the canonical form that `encode_key` writes."""
    return key[:2] == _KEY_VERSION and len(key) == 4 + int.from_bytes(key[2:4])


def _decode_value(data: bytes) -> Transaction:
    value = read_value(schema.TransactionValue, data)
    status = value.status
    if status not in TransactionStatus._value2member_map_:
        raise BadRecord(f"a transaction has status {status}: it was written by a newer release")
    return Transaction(
        value.producer_id,
        value.epoch,
        value.timeout_ms,
        TransactionStatus(status),
        frozenset([(t.topic, each) for t in value.topics or () for each in t.partitions]),
        value.updated_ms,
        value.started_ms,
        value.previous_producer_id,
        value.next_producer_id,
        value.client_version,
        value.last_epoch,
        frozenset(value.coordinators or ()),
        value.number,
    )
