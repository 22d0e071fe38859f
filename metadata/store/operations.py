"""The store's operations, in etcd's terms, and their encoding as lists.

An encoded operation begins with its index in `KINDS`. `checked` validates operations from clients,
and the log only contains validated ones.

A range is a key and an exclusive end. The end None means only that key, and b"" means all keys from
that one on.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import chain, pairwise
from typing import Any, Final, NamedTuple, NoReturn

from metadata.rpc import TEXT
from metadata.store.auth import changes
from metadata.store.auth.changes import NAME, AddToken, ChangeAuth, PasswordHash
from metadata.store.errors import DuplicateKey, InvalidRequest, TooLarge, TooManyOperations
from metadata.store.state.rows import FIELDS, KEY, LEASE, VALUE
from raftlog.addresses import is_address, is_name, normal, split
from raftlog.cbor_schema import (
    ANYTHING,
    BOOL,
    Bytes,
    CborSchema,
    Id,
    Int,
    Items,
    Maybe,
    SchemaError,
    Struct,
    TooLong,
    tuple_of,
)
from raftlog.disk.properties import DIRECTORY_ID_BYTES, NODE_ID_MAX

REQUEST_BYTES_MAX: Final = 1536 * 1024
"""etcd's limit on one operation, including its keys and values."""
KEY_BYTES_MAX: Final = REQUEST_BYTES_MAX
VALUE_BYTES_MAX: Final = REQUEST_BYTES_MAX
OPERATIONS_MAX: Final = 128
"""A transaction may have this many conditions, and this many operations in each branch. As in etcd,
a nested transaction only gets what the outer one leaves."""
PARTS_MAX: Final = 5_000
"""A transaction may have this many conditions and operations in all, including nested ones. etcd
accepts 64 nested transactions of 64 operations each."""
NESTED_MAX: Final = 48
"""Transactions may be nested this deeply. Protobuf's parser accepts no more."""
LEVEL_1_KEY_BYTES, LEVEL_1_VALUE_BYTES, LEVEL_1_PARTS, LEVEL_1_NESTED = 64 * 1024, 1024**2, 384, 8
"""The lower limits of a store at feature level 1."""
TTL_SECONDS_MAX: Final = 9_000_000_000
SHOWN_BYTES_MAX: Final = 80
ADDRESS_CHARACTERS_MAX: Final = 300
MAJORITY_US: Final = 3_000_000
"""A caller who accepts a stale snapshot waits this long for a majority. An election takes far
less."""
LISTED_MAX: Final = 10_000
"""One answer lists at most this many leases."""
GONE: Final = -1
"""The remaining time of a lease that does not exist."""
WAIT_US: Final = 30_000_000
"""A client's request waits at most this long for a majority."""

EQUAL, GREATER, LESS, NOT_EQUAL = range(4)
NO_TRUTH_VALUE: Final = (
    "a condition is neither true nor false here: only `txn` can check it. For `a and b`, write "
    "when=[a, b]. For `0 < version(k) < 5`, write when=[version(k) > 0, version(k) < 5]. For "
    "`a or b`, run a transaction with [a], and one with [b] if that has not succeeded. For `if`, "
    "read the key with `get`, or ask a lock's `is_held`"
)


class Range(NamedTuple):
    """Reads a key, or a range of keys."""

    key: bytes
    end: bytes | None = None
    limit: int = 0
    """At most this many keys are returned; 0 means no limit."""
    revision: int = 0
    """The keys are read as of this revision; 0 means the current one."""
    keys_only: bool = False
    count_only: bool = False
    sort_by: int = KEY
    descending: bool = False
    modified: Sequence[int] = (0, 0)
    """Only keys that were last modified between these two revisions, inclusive, are returned. A
    bound of 0 does not limit."""
    created: Sequence[int] = (0, 0)


class Put(NamedTuple):
    """Writes a key."""

    key: bytes
    value: bytes
    lease: int = 0
    previous: bool = False
    """Whether the answer has the key's previous version."""
    keep_value: bool = False
    keep_lease: bool = False


class Delete(NamedTuple):
    """Deletes a key, or a range of keys."""

    key: bytes
    end: bytes | None = None
    previous: bool = False


class Compare(NamedTuple):
    """One condition of a transaction. With an `end`, it must hold for every key of the range."""

    key: bytes
    end: bytes | None
    field: int
    relation: int
    operand: bytes | int

    def __bool__(self) -> NoReturn:
        raise TypeError(NO_TRUTH_VALUE)


class Txn(NamedTuple):
    """Applies `then` if all conditions hold, and `otherwise` if not, all in one revision."""

    conditions: tuple[Compare, ...]
    then: tuple[Operation, ...]
    otherwise: tuple[Operation, ...] = ()


class Compact(NamedTuple):
    """Deletes the history before `revision`."""

    revision: int


class Grant(NamedTuple):
    """Creates a lease with the given id."""

    lease: int
    ttl: int
    """In seconds."""


class Revoke(NamedTuple):
    """Revokes a lease, and deletes its keys."""

    lease: int


class Expire(NamedTuple):
    """With this operation, the leader expires leases. Leases that no longer exist are ignored."""

    leases: Sequence[int]


class OpenSession(NamedTuple):
    """Opens a session, in which retried writes are applied only once. The answer is its id."""


class FoundMembers(NamedTuple):
    """With this operation, the first leader records the initial members. Each is given as the
    fields of a `members.ListedMember`."""

    founders: Sequence[Sequence[Any]]


class AddMember(NamedTuple):
    """Adds a member to the store. The answer is its node id."""

    address: str


class JoinMember(NamedTuple):
    """Records the directory id of an added member, at its first start."""

    address: str
    directory: bytes


class RemoveMember(NamedTuple):
    """Removes a member from the store."""

    node: int
    replace: bool
    """Whether a new member is added at the same address; the answer is then its node id."""


class UpdateMember(NamedTuple):
    """Changes the address of a member."""

    node: int
    address: str


class CallObjects(NamedTuple):
    """Calls methods of an application's replicated Python objects, in order, as PySyncObj does.

    Every member runs the calls through `machine.ReplicatedObjects`.
    """

    calls: Sequence[Sequence[Any]]
    """Each call is the name of a method, and its encoded arguments."""


Operation = (
    Range
    | Put
    | Delete
    | Txn
    | Compact
    | Grant
    | Revoke
    | Expire
    | OpenSession
    | FoundMembers
    | AddMember
    | JoinMember
    | RemoveMember
    | CallObjects
    | UpdateMember
    | ChangeAuth
    | AddToken
)
KINDS: Final[tuple[type[Any], ...]] = (
    Range,
    Put,
    Delete,
    Txn,
    Compact,
    Grant,
    Revoke,
    Expire,
    OpenSession,
    FoundMembers,
    AddMember,
    JoinMember,
    RemoveMember,
    CallObjects,
    UpdateMember,
    ChangeAuth,
    AddToken,
)
"""An operation's index here is stored in the log, so new kinds must be added at the end."""
_NUMBERS: Final = {kind: number for number, kind in enumerate(KINDS)}
WITHIN_TXN: Final = (Range, Put, Delete, Txn)
INTERNAL: Final = (Expire, FoundMembers, JoinMember, AddToken, CallObjects)
"""Only members may send these operations, and clients may not."""


def prefix_end(prefix: bytes) -> bytes:
    """Return the exclusive end of the range of all keys that begin with `prefix`."""
    stripped = prefix.rstrip(b"\xff")
    return stripped[:-1] + bytes([stripped[-1] + 1]) if stripped else b""


def writes(operation: Operation) -> bool:
    """Return whether the operation may change the store, and so must go through the log."""
    if type(operation) is Txn:
        return any(map(writes, operation.then)) or any(map(writes, operation.otherwise))
    return type(operation) is not Range


def level_of(operation: Operation) -> int:
    """Return the feature level that a store needs for this operation (`state.feature_levels`)."""
    return (
        1 if _NUMBERS[type(operation)] <= _NUMBERS[CallObjects] and _fits_level_1(operation) else 2
    )


def _fits_level_1(part: Operation | Compare, nested: int = 0) -> bool:
    if type(part) is Put:
        small = len(part.key) <= LEVEL_1_KEY_BYTES and len(part.value) <= LEVEL_1_VALUE_BYTES
        return small and part.lease >= 0
    if isinstance(part, Range | Delete | Compare):
        return max(len(part.key), len(part.end or b"")) <= LEVEL_1_KEY_BYTES
    if type(part) is Txn:
        parts: Iterable[Operation | Compare] = chain(*part)
        few = nested < LEVEL_1_NESTED and (nested > 0 or _parts(part) <= LEVEL_1_PARTS)
        return few and all(_fits_level_1(each, nested + 1) for each in parts)
    return not isinstance(part, Grant | Revoke) or part.lease >= 0


# --- as lists


def encode(operation: Operation) -> list[Any]:
    """Convert an operation to a list that CBOR can serialize."""
    number = _NUMBERS[type(operation)]
    if type(operation) is Txn:
        conditions = [list(condition) for condition in operation.conditions]
        branches = (operation.then, operation.otherwise)
        return [number, conditions, *[[encode(each) for each in branch] for branch in branches]]
    return [number, *operation]


def as_lists(value: Any) -> Any:
    """Convert all tuples within a value to lists, as a round trip through CBOR would."""
    return [as_lists(each) for each in value] if isinstance(value, list | tuple) else value


def decode(fields: Sequence[Any]) -> Operation:
    """Rebuild an operation from the result of `encode`. This does not validate, so use it only for
    entries of the log."""
    kind = KINDS[fields[0]]
    if kind is Txn:
        conditions = tuple([Compare(*condition) for condition in fields[1]])
        then, otherwise = (tuple([decode(each) for each in branch]) for branch in fields[2:])
        return Txn(conditions, then, otherwise)
    return kind(*fields[1:])  # type: ignore[no-any-return]


def checked(fields: Any) -> Operation:
    """Decode and validate an operation from a client. Raises InvalidRequest or TooLarge."""
    operation = _checked(fields, 0, OPERATIONS_MAX)
    if type(operation) is Txn:
        if _parts(operation) > PARTS_MAX:
            most = f"{PARTS_MAX} parts, including nested ones"
            raise TooManyOperations(f"a transaction has more than {most}: split it")
        _changed(operation)
    return operation


def is_plain_put(put: Put) -> bool:
    """Return whether the put is small and has no options, and so is certainly valid. Most puts are,
    and skip the full validation."""
    key, value = put.key, put.value
    return (
        type(key) is type(value) is bytes
        and 0 < len(key) <= LEVEL_1_KEY_BYTES
        and len(value) <= LEVEL_1_VALUE_BYTES
        and type(put.lease) is int
        and put.lease == 0
        and put.previous is put.keep_value is put.keep_lease is False
    )


def _checked(fields: Any, nested: int, remaining: int) -> Operation:
    if type(fields) is not list or not fields or type(fields[0]) is not int:
        raise InvalidRequest(
            "the request is malformed: an operation is a list that begins with its number"
        )
    if not 0 <= fields[0] < len(KINDS):
        raise InvalidRequest(
            f"there is no operation {fields[0]}: is the client of a later release?"
        )
    kind = KINDS[fields[0]]
    if nested and kind not in WITHIN_TXN:
        raise InvalidRequest(f"{kind.__name__} cannot be part of a transaction")
    if kind is Txn:
        return _checked_txn(fields[1:], nested, remaining)
    if kind is Put and len(fields) == 1 + len(Put._fields):
        if is_plain_put(put := Put(*fields[1:])):
            return put
    operation: Operation = _unpack(_SHAPES[kind], fields[1:], kind.__name__)
    if type(operation) is Put and (
        (operation.value and operation.keep_value) or (operation.lease and operation.keep_lease)
    ):
        raise InvalidRequest(
            "a put cannot both give a value or a lease and ask to keep the key's present one"
        )
    if type(operation) is Grant and not operation.lease:
        raise InvalidRequest("Grant.lease: 0 is not the id of a lease")
    return operation


def _unpack(struct: Struct, fields: Any, name: str) -> Any:
    try:
        return struct.unpack(fields)
    except TooLong as error:
        raise TooLarge(f"{name}.{error}", error.limit) from None
    except SchemaError as error:
        if struct.make in (Range, Put, Delete, Compare) and _has_empty_key(fields):
            raise InvalidRequest("the key must not be empty") from None
        raise InvalidRequest(f"{name}.{error}") from None


def _has_empty_key(fields: Any) -> bool:
    return type(fields) is list and fields[:1] == [b""]


def _checked_txn(fields: list[Any], nested: int, remaining: int) -> Txn:
    if nested >= NESTED_MAX:
        raise TooManyOperations(f"transactions are nested deeper than {NESTED_MAX}")
    if len(fields) != 3 or any(type(part) is not list for part in fields):
        raise InvalidRequest(
            "the transaction is malformed: "
            "a transaction is three lists: conditions, then, otherwise"
        )
    remaining -= max(map(len, fields))
    if remaining < 0:
        raise TooManyOperations(
            f"a transaction has more than {OPERATIONS_MAX} operations: split it"
        )
    conditions = tuple([_checked_condition(condition) for condition in fields[0]])
    then, otherwise = (
        tuple([_checked(each, nested + 1, remaining) for each in part]) for part in fields[1:]
    )
    return Txn(conditions, then, otherwise)


def _parts(txn: Txn) -> int:
    nested = [each for each in (*txn.then, *txn.otherwise) if type(each) is Txn]
    return sum(map(len, txn)) + sum(map(_parts, nested))


def _checked_condition(fields: Any) -> Compare:
    condition: Compare = _unpack(_CONDITION, fields, "condition")
    if type(condition.operand) is not (bytes if condition.field == VALUE else int):
        raise InvalidRequest(
            f"a condition cannot compare its field with {type(condition.operand).__name__}"
        )
    if type(condition.operand) is int and not -(2**63) <= condition.operand < 2**63:
        raise InvalidRequest("a condition compares with a number of more than 64 bits")
    return condition


def _changed(operation: Operation) -> tuple[list[bytes], list[Delete]]:
    """Return the sorted keys that an operation may put, and its deletes. Raises DuplicateKey if one
    branch changes a key twice.

    etcd's documentation forbids that, but etcd does not detect deletes without an end, nor puts in
    one nested transaction and deletes in the next. Here, a revision has one version of each key.
    """
    if type(operation) is Put:
        return [operation.key], []
    if type(operation) is Delete:
        return [], [operation]
    if type(operation) is not Txn:
        return [], []
    (then, deletes), (otherwise, more) = map(_changed_by_all, operation[1:])
    return sorted({*then, *otherwise}), deletes + more


def _changed_by_all(branch: Sequence[Operation]) -> tuple[list[bytes], list[Delete]]:
    changed = [_changed(each) for each in branch]
    puts = sorted(chain.from_iterable([own for own, _ in changed]))
    for key, following in pairwise(puts):
        if key == following:
            raise DuplicateKey(f"a transaction puts key {shown(key)} twice")
    for own, deletes in changed:
        # An operation's own puts do not conflict with its deletes: its branches were already
        # checked, so they can only overlap in different branches.
        for delete in deletes:
            if _covered(puts, delete) > _covered(own, delete):
                raise DuplicateKey(
                    f"a transaction puts a key that it also deletes, at or after "
                    f"{shown(delete.key)}"
                )
    return puts, list(chain.from_iterable([deletes for _, deletes in changed]))


def _covered(keys: list[bytes], delete: Delete) -> int:
    """Count how many of the sorted keys are in the range of the delete."""
    first = bisect_left(keys, delete.key)
    if delete.end is None:
        return bisect_right(keys, delete.key) - first
    return max(0, (bisect_left(keys, delete.end) if delete.end else len(keys)) - first)


def shown(key: bytes) -> str:
    """Format a key for an error message. Long keys are truncated, because the store keeps a write's
    error in memory in case the client retries."""
    return repr(key) if len(key) <= SHOWN_BYTES_MAX else f"{key[:SHOWN_BYTES_MAX]!r}..."


# --- fields


@dataclass(frozen=True, slots=True)
class _Address:
    """The schema of a member's address: `host:port`, spelled as `normal` returns it."""

    is_new: bool = False
    """True if the address is being added to the list of members, so that a host with a colon must
    be a real IPv6 address. Other addresses are exempt, because earlier releases accepted any text
    there."""

    def unpack(self, raw: object) -> str:
        if type(raw) is not str or not is_address(raw) or normal(raw) != raw:
            raise SchemaError("not an address: write host:port")
        if len(raw) > ADDRESS_CHARACTERS_MAX:
            raise SchemaError(f"an address has at most {ADDRESS_CHARACTERS_MAX} characters")
        host, _ = split(raw)
        if self.is_new and ":" in host and is_name(host):
            raise SchemaError(f"{host} is not an IPv6 address")
        return raw

    pack = unpack


NEW_ADDRESS: Final = _Address(is_new=True)
_KEY: Final = Bytes(KEY_BYTES_MAX, low=1)
_END: Final = Maybe(Bytes(KEY_BYTES_MAX))
_NUMBER: Final = Int(0)
_LEASE: Final = Int()
"""A lease's id may be negative, because clients of etcd's API may choose their own."""
_REVISIONS: Final = Items(_NUMBER, low=2, high=2)
_MANY: Final = 100_000
_DIRECTORY: Final = Id(DIRECTORY_ID_BYTES)
_INITIAL_VOTER: Final = tuple_of(node=Int(0, NODE_ID_MAX), directory=_DIRECTORY, address=_Address())
_CALL: Final = tuple_of(method=TEXT, arguments=Bytes(REQUEST_BYTES_MAX))
_CONDITION: Final = Struct(
    Compare,
    (
        ("key", _KEY),
        ("end", _END),
        ("field", Int(VALUE, FIELDS - 1)),
        ("relation", Int(EQUAL, NOT_EQUAL)),
        ("operand", ANYTHING),
    ),
)


def _fields(kind: type[Any], *kinds: CborSchema) -> Struct:
    return Struct(kind, tuple(zip(kind._fields, kinds, strict=True)))


_SHAPES: Final = {
    struct.make: struct
    for struct in (
        _fields(
            Range,
            *(_KEY, _END, _NUMBER, _NUMBER, BOOL, BOOL),
            *(Int(KEY, LEASE - 1), BOOL, _REVISIONS, _REVISIONS),
        ),
        _fields(Put, _KEY, Bytes(VALUE_BYTES_MAX), _LEASE, BOOL, BOOL, BOOL),
        _fields(Delete, _KEY, _END, BOOL),
        _fields(Compact, _NUMBER),
        _fields(Grant, _LEASE, Int(1, TTL_SECONDS_MAX)),
        _fields(Revoke, _LEASE),
        _fields(Expire, Items(_LEASE, _MANY)),
        _fields(OpenSession),
        _fields(FoundMembers, Items(_INITIAL_VOTER, low=1, high=_MANY)),
        _fields(AddMember, NEW_ADDRESS),
        _fields(JoinMember, _Address(), _DIRECTORY),
        _fields(RemoveMember, _NUMBER, BOOL),
        _fields(UpdateMember, _NUMBER, NEW_ADDRESS),
        _fields(CallObjects, Items(_CALL, _MANY)),
        _fields(
            ChangeAuth,
            *(Int(changes.ENABLE, changes.REVOKE_PERMISSION), NAME, NAME, PasswordHash()),
            *(Bytes(KEY_BYTES_MAX), _END, Int(changes.READ, changes.READ_WRITE)),
        ),
        _fields(AddToken, Id(32), NAME, _NUMBER, Int()),
    )
}
