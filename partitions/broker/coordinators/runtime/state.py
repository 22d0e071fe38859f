"""Defines the interface between the code that all coordinators share and each kind of coordinator
(group, share or transaction): a change of state as a key and a value, and its encoding as a record
in the log."""

from collections.abc import Callable
from typing import Any, NamedTuple, Protocol

from partitions.protocol.errors import ErrorCode

Done = Callable[[ErrorCode], None]
Key = Any
"""A record's decoded key is a NamedTuple whose first field is its owner: a group id or a
transactional id."""


class StateChange(NamedTuple):
    """A decoded record of a coordinator's log. A value of None deletes the key."""

    key: Key
    value: Any


class BadRecord(Exception):
    """A record is malformed, or in a format unknown to this release; the message names the part."""


class RecordCodec(Protocol):
    """The codec of one internal topic's records, implemented by a module rather than a class."""

    def encode_key(self, key: Key, /) -> bytes:
        """Serialize a record's key in its canonical form."""

    def encode_value(self, value: Any, /) -> bytes | None:
        """Serialize a record's value, or return None for a tombstone."""

    def decode(self, key: bytes | None, value: bytes | None, /) -> StateChange | None:
        """Decode a record, or return None if the type of its key is unknown. Raise BadRecord if it
        is malformed."""

    def is_as_written(self, key: bytes, /) -> bool:
        """Return whether the key has the canonical form that `encode_key` writes. Otherwise
        different bytes may stand for the same key."""

    def size_of(self, change: StateChange, /) -> int:
        """Return an upper bound of the bytes that the record takes in a batch."""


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
    """Translate the error of an append to a coordinator's log into the error that its client should
    get."""
    return _TO_CLIENTS.get(error, error)
