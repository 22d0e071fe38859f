"""Types of the public API: keys with their values, changes, conditions, operations."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple, Protocol

from metadata.store.arguments import lease_id
from metadata.store.operations import (
    EQUAL,
    GREATER,
    LESS,
    NOT_EQUAL,
    Compare,
    Delete,
    Operation,
    Put,
    Range,
    prefix_end,
)
from metadata.store.state import rows
from metadata.store.state.rows import Row
from raftlog.cbor_schema import shown

Key = str | bytes
"""Text is encoded as UTF-8."""


class _Lease(Protocol):
    """A lease as `Store.lease` gives it, in any of the three APIs."""

    @property
    def id(self) -> int: ...
    def __int__(self) -> int: ...


LeaseOrId = _Lease | int


class KeyValue(NamedTuple):
    """One version of a key."""

    key: bytes
    value: bytes
    created: int
    """Revision of the key's creation."""
    modified: int
    """Revision of this value."""
    version: int
    """Writes since it was created, from 1."""
    lease: int
    """Id of the key's lease; 0: none."""


class KeyValues(list[KeyValue]):
    """The keys of a range."""

    revision: int = 0
    """The revision in which they were read: watch `after` it for all later changes."""


class Permission(NamedTuple):
    """A role's permission on a range of keys."""

    access: str
    """One of read, write and readwrite."""
    key: bytes
    end: bytes | None
    """None: only that key; b"": all keys from that one on."""


class MemberStatus(NamedTuple):
    """A member, as the answering member sees it."""

    node: int
    address: str
    votes: bool
    """Whether it is a voter: only after it was started and has caught up."""
    leads: bool
    reachable: bool


class Event(NamedTuple):
    """A key that was written or deleted."""

    key: bytes
    value: bytes | None
    """None: it was deleted."""
    revision: int
    current: KeyValue | None
    previous: KeyValue | None
    """The previous version, if there was one."""


class TxnResult(NamedTuple):
    """The result of a transaction."""

    succeeded: bool
    """Whether the conditions held."""
    results: list[Any]
    """One result per operation: a list of KeyValue for a read, the number of keys for a delete,
    None for a put."""
    revision: int


class LeaseStatus(NamedTuple):
    """A lease as the leader sees it."""

    id: int
    ttl: int
    """The granted time-to-live in seconds."""
    left_s: float
    """Remaining seconds, unless it is kept alive."""
    keys: int
    """Number of its keys."""


class Status(NamedTuple):
    """The status of one member, also without a majority."""

    member: int
    leader: int | None
    """Node id of the leader; None: this member knows none."""
    revision: int
    compacted: int
    """The oldest revision that can be read; 0: all of them."""
    keys: int
    leases: int
    bytes_used: int
    """Memory of keys, values and their history."""
    quota_bytes: int
    age_ms: int | None
    """Writes acknowledged longer ago than this are applied here; None: unknown, because there was
    no read."""
    feature_level: int = 1
    """Which formats the members may use; it rises when all of them support a higher one."""
    warnings: Sequence[str] = ()
    """The requests and periodic tasks that an unexpected exception has ended lately."""


class Saved(int):
    """The size of a snapshot file in bytes."""

    stale: bool = False
    """Whether no majority has confirmed it, so that it may lack acknowledged writes."""


def as_bytes(key: Key) -> bytes:
    """The stored form of a key or value. TypeError for numbers: `bytes(n)` would be n zeros."""
    if isinstance(key, str):
        return key.encode()
    if not isinstance(key, bytes | bytearray | memoryview):
        raise TypeError(f"keys and values are text or bytes, not {shown(key)}")
    return bytes(key)


class Field:
    """A field of a key for conditions of a transaction, such as `version("a") == 0`."""

    __slots__ = ("_field", "_key")
    __hash__ = None  # type: ignore[assignment]  # == makes a condition

    def __init__(self, key: Key, field: int) -> None:
        self._key = as_bytes(key)
        self._field = field

    def __eq__(self, other: object) -> Compare:  # type: ignore[override]
        return self._compare(EQUAL, other)

    def __ne__(self, other: object) -> Compare:  # type: ignore[override]
        return self._compare(NOT_EQUAL, other)

    def __lt__(self, other: object) -> Compare:
        return self._compare(LESS, other)

    def __gt__(self, other: object) -> Compare:
        return self._compare(GREATER, other)

    def _compare(self, relation: int, other: object) -> Compare:
        operand = as_bytes(other) if isinstance(other, str) else other
        wanted = bytes if self._field == rows.VALUE else int
        if not isinstance(operand, wanted):
            raise TypeError(f"this is compared with {wanted.__name__}, not with {other!r}")
        return Compare(self._key, None, self._field, relation, operand)


def value(key: Key) -> Field:
    """The value. Conditions on it are false for a missing key."""
    return Field(key, rows.VALUE)


def version(key: Key) -> Field:
    """The number of writes since the key's creation; 0: it does not exist."""
    return Field(key, rows.VERSION)


def created(key: Key) -> Field:
    """The revision of the key's creation; 0: it does not exist."""
    return Field(key, rows.CREATED)


def modified(key: Key) -> Field:
    """The revision of the key's last write; 0: it does not exist."""
    return Field(key, rows.MODIFIED)


def lease_of(key: Key) -> Field:
    """The id of the key's lease; 0: it has none, or does not exist."""
    return Field(key, rows.LEASE)


def get(key: Key) -> Operation:
    """Read a key in a transaction."""
    return Range(as_bytes(key))


def put(key: Key, value: Key, lease: LeaseOrId = 0) -> Operation:
    """Write a key in a transaction."""
    return Put(as_bytes(key), as_bytes(value), lease_id(lease))


def delete(key: Key) -> Operation:
    """Delete a key in a transaction."""
    return Delete(as_bytes(key))


def span(
    key: Key | None, prefix: Key | None, start: Key | None, end: Key | None
) -> tuple[bytes, bytes | None]:
    """The range (key and end) of a key, of a prefix, or from start to before end; else of all
    keys."""
    if (key is not None) + (prefix is not None) + (start is not None or end is not None) > 1:
        raise TypeError("give one of: a key, a prefix, or start and end")
    if key is not None:
        return as_bytes(key), None
    if prefix is not None:
        low = as_bytes(prefix)
        return (low or b"\0"), prefix_end(low)
    low = b"" if start is None else as_bytes(start)
    return (low or b"\0"), (b"" if end is None else as_bytes(end))


def key_values(found: Iterable[Row]) -> list[KeyValue]:
    """Convert rows to KeyValue."""
    return [KeyValue(*row) for row in found]
