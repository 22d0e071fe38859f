"""The types of the store's public API: keys with their values, events, and the conditions and
operations of transactions."""

from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple, NoReturn, Protocol

from metadata.store.arguments import flag, lease_id, whole
from metadata.store.errors import InvalidRequest
from metadata.store.operations import (
    EQUAL,
    GREATER,
    LESS,
    NO_TRUTH_VALUE,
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
"""Keys and values may be given as bytes, or as text, which is encoded as UTF-8."""


class KeptLease(Protocol):
    """A lease from `Store.lease` in any of the APIs: trio, asyncio or threads."""

    @property
    def id(self) -> int: ...
    def __int__(self) -> int: ...


LeaseOrId = KeptLease | int


class KeyValue(NamedTuple):
    """One version of a key, with its value."""

    key: bytes
    value: bytes
    created: int
    """The revision in which the key was created."""
    modified: int
    """The revision in which this value was written."""
    version: int
    """The number of the key's writes since its creation, from 1."""
    lease: int
    """The id of the key's lease, or 0 if it has none."""


class KeyValues(list[KeyValue]):
    """The keys that `Store.range` has read, in order."""

    revision: int = 0
    """The keys were read as of this revision. Pass it to `watch` as `after` to get all later
    changes."""


class Permission(NamedTuple):
    """A role's permission on a range of keys."""

    access: str
    """One of "read", "write" and "readwrite"."""
    key: bytes
    end: bytes | None
    """Exclusive. None means only `key`, and b"" all keys from `key` on."""


class MemberStatus(NamedTuple):
    """One member of the store, as the answering member sees it."""

    node: int
    address: str
    votes: bool
    """A new member becomes a voter after it has started and caught up."""
    leads: bool
    reachable: bool


class Event(NamedTuple):
    """A watch yields this event when a key was written or deleted."""

    key: bytes
    value: bytes | None
    """The new value, or None if the key was deleted."""
    revision: int
    """The revision in which the change happened."""
    current: KeyValue | None
    """The key's new version, or None if it was deleted."""
    previous: KeyValue | None
    """The key's previous version, if there was one."""


class TxnResult(NamedTuple):
    """`Store.txn` returns this result of a transaction."""

    succeeded: bool
    """True if all conditions held, so that `then` was applied instead of `otherwise`."""
    results: list[Any]
    """One for each applied operation: a list of KeyValue for a read, the number of deleted keys for
    a delete, and None for a put."""
    revision: int

    def __bool__(self) -> NoReturn:
        raise TypeError("a transaction's result is neither true nor false: check its `succeeded`")


class LeaseStatus(NamedTuple):
    """A lease, as the store's leader sees it."""

    id: int
    ttl: int
    """As granted, in seconds."""
    left_s: float
    """The lease expires after this many seconds, unless it is kept alive."""
    keys: int
    """The number of attached keys."""


class Status(NamedTuple):
    """The status of one member, which is available even without a majority."""

    member: int
    leader: int | None
    """A node id, or None if this member knows no leader."""
    revision: int
    compacted: int
    """The oldest revision that can be read, or 0 before the first compaction."""
    keys: int
    leases: int
    bytes_used: int
    """Keys, values, their history, and leases count this many bytes towards the quota."""
    quota_bytes: int
    age_ms: int | None
    """A bound on staleness: the member has applied every write that was acknowledged longer ago
    than this. None until the leader has confirmed a read for this member."""
    feature_level: int = 1
    """Which formats the members may use. It rises once all of them support a higher one."""
    warnings: Sequence[str] = ()
    """Sentences on the requests and periodic tasks that recently failed with an unexpected
    exception."""


class Saved(int):
    """`Store.save` returns this integer, the size of the snapshot file in bytes."""

    stale: bool = False
    """True if no majority has confirmed the snapshot, so that it may lack acknowledged writes."""


def as_bytes(key: Key) -> bytes:
    """Convert a key or value to bytes. A number raises TypeError, because `bytes(n)` would be n
    zeros."""
    if isinstance(key, str):
        return key.encode()
    if not isinstance(key, bytes | bytearray | memoryview):
        raise TypeError(f"keys and values are text or bytes, not {shown(key)}")
    return bytes(key)


class Field:
    """Comparing this field of a key creates a condition for a transaction, such as
    `version("a") == 0`."""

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

    def __bool__(self) -> NoReturn:
        raise TypeError(NO_TRUTH_VALUE)

    def _compare(self, relation: int, other: object) -> Compare:
        operand = as_bytes(other) if isinstance(other, str) else other
        wanted = bytes if self._field == rows.VALUE else int
        if not isinstance(operand, wanted):
            raise TypeError(
                f"this field can only be compared with {wanted.__name__}, not with {other!r}"
            )
        return Compare(self._key, None, self._field, relation, operand)


def value(key: Key) -> Field:
    """Refer to a key's value in a condition. Such a condition is false if the key does not
    exist."""
    return Field(key, rows.VALUE)


def version(key: Key) -> Field:
    """Refer, in a condition, to the number of a key's writes since its creation. That is 0 if the
    key does not exist."""
    return Field(key, rows.VERSION)


def created(key: Key) -> Field:
    """Refer, in a condition, to the revision in which a key was created. That is 0 if the key does
    not exist."""
    return Field(key, rows.CREATED)


def modified(key: Key) -> Field:
    """Refer, in a condition, to the revision of a key's last write. That is 0 if the key does not
    exist."""
    return Field(key, rows.MODIFIED)


def lease_of(key: Key) -> Field:
    """Refer, in a condition, to the id of a key's lease. That is 0 if the key has no lease, or does
    not exist."""
    return Field(key, rows.LEASE)


def get(
    key: Key | None = None,
    *,
    prefix: Key | None = None,
    start: Key | None = None,
    end: Key | None = None,
    limit: int = 0,
    keys_only: bool = False,
) -> Operation:
    """Read a key in a transaction, or the keys that `Store.range` reads with these options."""
    if (key, prefix, start, end) == (None, None, None, None):
        raise TypeError("give the keys to read: a key, a prefix, or start and end")
    low, high = narrowed_span(prefix, start, end) if key is None else span(key, prefix, start, end)
    return Range(low, high, whole("limit", limit), keys_only=flag("keys_only", keys_only))


def put(key: Key, value: Key, lease: LeaseOrId = 0) -> Operation:
    """Write a key in a transaction."""
    return Put(as_bytes(key), as_bytes(value), lease_id(lease))


def delete(
    key: Key | None = None,
    *,
    prefix: Key | None = None,
    start: Key | None = None,
    end: Key | None = None,
) -> Operation:
    """Delete a key in a transaction, or the keys that `Store.delete` deletes with these options."""
    if (key, prefix, start, end) == (None, None, None, None):
        raise TypeError("give the keys to delete: a key, a prefix, or start and end")
    low, high = span(key, prefix, start, end)
    if end is not None and not high:
        raise InvalidRequest("end is empty: leave it out to delete all keys from start onward")
    return Delete(low, high)


def span(
    key: Key | None, prefix: Key | None, start: Key | None, end: Key | None
) -> tuple[bytes, bytes | None]:
    """Convert a key, a prefix, or `start` and `end` to the key and end of a range. If all are None,
    the range covers all keys."""
    if (key is not None) + (prefix is not None) + (start is not None or end is not None) > 1:
        raise TypeError("give one of: a key, a prefix, or start and end")
    if key is not None:
        return as_bytes(key), None
    if prefix is not None:
        low = as_bytes(prefix)
        return (low or b"\0"), prefix_end(low)
    low = b"" if start is None else as_bytes(start)
    return (low or b"\0"), (b"" if end is None else as_bytes(end))


def narrowed_span(prefix: Key | None, start: Key | None, end: Key | None) -> tuple[bytes, bytes]:
    """Return the range of the keys that have the prefix and also lie from `start` to before `end`.
    None does not limit."""
    low, high = span(None, prefix, None, None)
    first, stop = span(None, None, start, end)
    return max(low, first), min(filter(None, (high, stop)), default=b"")


def key_values(found: Iterable[Row]) -> list[KeyValue]:
    """Convert rows to KeyValue."""
    return [KeyValue(*row) for row in found]


class StoreLimits(NamedTuple):
    """The limits of one member. For the length of the history, the leader's applies to all."""

    history_revisions: int = 10_000
    """Kept for reads and watches; older ones are compacted."""
    quota_bytes: int = 1024 * 1024 * 1024
    """Keys, values, their history, and leases may use this much memory together."""
    transaction_keys: int = 1_000_000
    """The ranges of one transaction may contain this many keys. All members pause while they scan
    those keys."""
    watches: int = 1_000_000
    """Clients may have this many watches. Each takes about a kilobyte outside the quota."""
    pending_bytes: int = 256 * 1024 * 1024
    """Writes through etcd's API that wait for a majority may have this size together."""
