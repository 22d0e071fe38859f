"""What a kind of coordinator gives to the runtime: its records."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple, Protocol

from partitions.errors import ErrorCode

Done = Callable[[ErrorCode], None]
Key = Any
"""A NamedTuple. Its first field is the owner: a group's or a transactional id."""


class StateChange(NamedTuple):
    """One record: `key` gets `value`; None deletes it."""

    key: Key
    value: Any


class BadRecord(Exception):
    """A record that this release cannot read: the text says which part."""


class RecordCodec(Protocol):
    """The records of an internal topic as bytes; a module implements it."""

    def encode_key(self, key: Key, /) -> bytes:
        """The record's key."""

    def encode_value(self, value: Any, /) -> bytes | None:
        """The record's value; None: a tombstone."""

    def decode(self, key: bytes | None, value: bytes | None, /) -> StateChange | None:
        """Decode a record; None if the type of its key is unknown. Raises BadRecord."""

    def is_as_written(self, key: bytes, /) -> bool:
        """Is the key in the form of `encode_key`? Otherwise other bytes may encode the same key."""

    def size_of(self, change: StateChange, /) -> int:
        """Upper limit of the record's size in a batch."""


_TO_CLIENTS = {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_ENOUGH_REPLICAS: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.REQUEST_TIMED_OUT: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_LEADER_OR_FOLLOWER: ErrorCode.NOT_COORDINATOR,
    ErrorCode.KAFKA_STORAGE_ERROR: ErrorCode.NOT_COORDINATOR,
    ErrorCode.MESSAGE_TOO_LARGE: ErrorCode.UNKNOWN_SERVER_ERROR,
    ErrorCode.RECORD_LIST_TOO_LARGE: ErrorCode.UNKNOWN_SERVER_ERROR,
    ErrorCode.INVALID_FETCH_SIZE: ErrorCode.UNKNOWN_SERVER_ERROR,
}


def to_client(error: ErrorCode) -> ErrorCode:
    """The error code for clients if an append of their record fails with `error`."""
    return _TO_CLIENTS.get(error, error)
