"""The store's Raft state machine, which applies batches of writes and produces their answers.

A log entry is one byte with the feature level (the format's version), and a CBOR list of the writes
that the leader has batched together. A write is `[session, number, arrived, operation]`, where the
first three fields deduplicate retries (see `encode_write`). Members may add a fifth field, the
actor, which says whose permissions apply: a user's, or a member's. An answer is
`[revision, error or None, value]`. It is plain data, because it is stored in case the client
retries.

An entry with a number in place of the list makes the store jump to that revision (`encode_skip`).
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice
from struct import Struct
from typing import Any, Final, Protocol

from metadata.store import errors
from metadata.store.auth.changes import (
    ACTOR_BYTES_MAX,
    MEMBER,
    USER,
    Actor,
    AddToken,
    ChangeAuth,
    RequestUser,
)
from metadata.store.auth.permissions import KeyPermissions, RequiredAccess
from metadata.store.auth.table import Auth, row_bytes
from metadata.store.errors import InvalidRequest, LeaseExists, LeaseNotFound, Refused, TooLarge
from metadata.store.operations import (
    KINDS,
    NESTED_MAX,
    REQUEST_BYTES_MAX,
    WITHIN_TXN,
    AddMember,
    CallObjects,
    Compact,
    Expire,
    FoundMembers,
    Grant,
    JoinMember,
    OpenSession,
    Operation,
    Put,
    RemoveMember,
    Revoke,
    Txn,
    UpdateMember,
    as_lists,
    checked,
    decode,
    encode,
    is_plain_put,
    level_of,
)
from metadata.store.state.feature_levels import LEVEL_MAX, LEVEL_MIN, unknown_level
from metadata.store.state.keyspace import STEP_ROWS, Keyspace, StoredRows
from metadata.store.state.members import MemberList
from metadata.store.state.rows import KEY, VALUE, VERSION, Row
from metadata.store.state.sessions import RANDOM_IDS, SessionTable, size
from metadata.store.state.transactions import perform
from raftlog.cbor_encoding import encode_cbor
from raftlog.cbor_schema import ANYTHING, Int, SchemaError, tuple_of
from raftlog.errors import CannotSave, CorruptLog
from raftlog.types import Buffer, LogPosition
from raftlog.untrusted_cbor import ONLY_BIGNUMS, InvalidCbor, decode_plain, decode_stored

GROUP: Final = 1
"""The id of a store's Raft group."""
ENTRY_BYTES_MAX: Final = REQUEST_BYTES_MAX + 64 * 1024
"""A log entry may have this size, which fits the largest request with its envelope."""
SLICE_ITEMS: Final = 500
SLICE_BYTES: Final = 512 * 1024
"""One part of a snapshot has at most SLICE_ITEMS items and about SLICE_BYTES bytes, so that
encoding it takes about a millisecond."""
PART_BYTES_MAX: Final = 2 * SLICE_BYTES
"""A snapshot's part is split if it is larger than this once encoded, unless it has a single
item."""
ALLOCATED_BYTES: Final = 2 * 1024 * 1024
_WRITE: Final = tuple_of(session=Int(0), number=Int(0), arrived=Int(0), operation=ANYTHING)
WRITE_HEAD_BYTES_MAX: Final = 32
"""An encoded write is at most this many bytes larger than its operation. The extra bytes are the
client's session id and the sequence numbers that deduplicate retries."""
WRITE_ITEMS_MAX: Final = 100_000
WRITE_DEPTH_MAX: Final = 4 * NESTED_MAX
_LEASES, _ANSWERS, _ROWS, _OBJECTS, _AUTH = range(5)
_LENGTH = Struct(">I")
_ENTRY_HEAD = Struct(">BBI")
_FOUR, _FIVE = b"\x84", b"\x85"
"""The first byte of a CBOR list of four or five items."""
_ARRAY: Final = 0x9A
"""The first byte of a CBOR list whose length follows in four bytes."""

Answer = Sequence[Any]
"""The answer to a write is `[revision, error or None, value]`."""
OnAnswer = Callable[[int, int, Answer], None]


def encode_write(
    session: int, number: int, arrived: int, operation: Operation, actor: Actor = None
) -> bytes:
    """Encode one write for the Raft log.

    `session` is the client's session, and `number` the write's sequence number in it; together they
    deduplicate retries. Session 0 is for operations that may be applied twice: opening a session,
    and the members' internal operations. `arrived` is the lowest sequence number whose answer has
    not reached the client yet, so the stored answers before it can be dropped. `actor` is the
    sender, whose permissions apply.
    """
    if actor is None:
        return encode_cbor((session, number, arrived, encode(operation)))
    return encode_cbor((session, number, arrived, encode(operation), actor))


def with_actor(write: bytes, actor: Actor) -> bytes:
    """Return an encoded write with its sender (`actor`) appended, so that the write is checked
    against that sender's permissions when it is applied. The write must have been validated."""
    if not write.startswith(_FOUR):
        write = encode_cbor(_stored(write))
    return b"".join((_FIVE, memoryview(write)[1:], encode_cbor(actor)))


def refuse_if_large(size: int) -> None:
    """Raise TooLarge if an operation's encoded size exceeds REQUEST_BYTES_MAX."""
    if size > REQUEST_BYTES_MAX:
        raise TooLarge(
            f"a request of {size} bytes exceeds the limit of {REQUEST_BYTES_MAX} bytes",
            REQUEST_BYTES_MAX,
        )


def refuse_invalid(operation: Operation) -> None:
    """Validate an operation before it is sent, as `checked_write` does. Raises Refused."""
    if type(operation) is Put and is_plain_put(operation):
        return
    fields = as_lists(encode(operation))
    checked(fields)
    if type(operation) is Txn or level_of(operation) > LEVEL_MIN:  # the others are smaller
        refuse_if_large(len(encode_cbor(fields)))


def checked_write(write: Any, *, forwarded: bool = False) -> tuple[tuple[int, int], Operation]:
    """Decode and validate a write from another process. Return its session id and sequence number
    as a pair, and its operation.

    Raises Refused if the write is invalid. Only a write that another member has `forwarded` may
    state on whose behalf it is sent.
    """
    if type(write) is not bytes:
        raise InvalidRequest("a write must be bytes")
    refuse_if_large(len(write) - WRITE_HEAD_BYTES_MAX - forwarded * ACTOR_BYTES_MAX)
    try:
        fields = decode_plain(write, items_max=WRITE_ITEMS_MAX, depth_max=WRITE_DEPTH_MAX)
    except InvalidCbor as invalid:
        raise InvalidRequest(f"a write cannot be read: {invalid}") from invalid
    try:
        if forwarded and write.startswith(_FIVE) and (actor := fields.pop()) is not MEMBER:
            USER.unpack(actor)
        session, number, _, operation = _WRITE.unpack(fields)
    except SchemaError as error:
        raise InvalidRequest(f"a write's {error}") from error
    return (session, number), checked(operation)


def _stored(data: Buffer) -> Any:
    """Decode CBOR that was validated before: a write, a log entry, or a part of a snapshot. Big
    integers are accepted, because earlier releases let a member's own conditions compare with
    numbers of any size."""
    return decode_stored(data, depth_max=2 * WRITE_DEPTH_MAX, tags=ONLY_BIGNUMS)


def level_of_write(write: bytes) -> int:
    """Return the feature level that a store needs for an encoded, valid write."""
    if len(write) > REQUEST_BYTES_MAX:
        return 2
    return level_of(decode(_stored(write)[3]))


def encode_entry(writes: Sequence[bytes], level: int = LEVEL_MIN) -> bytes:
    """Encode writes as the payload of a log entry. Applying it raises the store to the feature
    level `level`."""
    return b"".join([_ENTRY_HEAD.pack(level, _ARRAY, len(writes)), *writes])


def encode_skip(revision: int, level: int) -> bytes:
    """Encode a log entry that discards all old versions of keys, and makes the store continue at
    the higher revision `revision`. This keeps revisions from being reused after a restore from
    volume snapshots, or from a backup.

    Only the store that runs inside Kafka brokers has such entries, from the cluster's feature level
    10 on.
    """
    return bytes([level]) + encode_cbor(revision)


def changes_auth(entry: Buffer) -> bool:
    """Return whether the payload of a log entry changes users or roles."""
    writes = _stored(entry[1:])
    return type(writes) is list and any(KINDS[write[3][0]] is ChangeAuth for write in writes)


def changes_data(entry: Buffer) -> bool:
    """Return whether a log entry contains anything other than the write with which a new store
    records its initial members."""
    writes = _stored(entry[1:])
    return type(writes) is not list or any(
        KINDS[write[3][0]] is not FoundMembers for write in writes
    )


class ReplicatedObjects(Protocol):
    """Further replicated state, whose methods writes call; `metadata.syncobj` implements it."""

    def call(self, calls: Sequence[Sequence[Any]]) -> Any:
        """Apply a replicated batch of method calls, each a method's name and its arguments, to the
        application's objects. The result must be plain data, and the same on every member. Raises
        CorruptLog."""

    def initial_checksums(self) -> dict[str, int]:
        """Return checksums of the initial values, by name, on which a new store's members must
        agree."""

    def captured(self) -> Iterable[tuple[str, bytes]]:
        """Return the whole state as of this call, in named parts, for a snapshot."""

    def restore(self, parts: Iterable[tuple[str, bytes]]) -> None:
        """Replace the state with parts that `captured` has returned. Raises ValueError."""


class StoreMachine:
    """The store's `StateMachine`. It is deterministic: the same entries give the same state."""

    def __init__(self, objects: ReplicatedObjects | None = None) -> None:
        self.objects = objects
        self.level = LEVEL_MIN
        """The store's feature level."""
        self.term = 0
        """Of the last applied entry; not part of a snapshot."""
        self.keys = Keyspace()
        self.sessions = SessionTable()
        self.members = MemberList()
        self.auth = Auth()
        self.permissions = KeyPermissions(self.auth)
        self.on_answer: OnAnswer = lambda session, number, answer: None
        """Called with the session, number and answer of every applied write."""
        self.on_lease: Callable[[int, bool], None] = lambda lease, granted: None
        """Called with True when a lease was granted, and with False when it was revoked or has
        expired."""
        self.on_restored: Callable[[], None] = lambda: None
        self.on_allocated: Callable[[int], None] = lambda bytes_used: None
        """Called with the store's memory use in bytes, whenever applying entries or restoring a
        snapshot has read or freed a few more megabytes."""
        self._allocated = self._noted = 0
        self.in_steps = False
        """With True, `apply` only starts an entry, and the caller must call `step` until it is
        done. That keeps a large entry from blocking the event loop."""
        self._work: Iterator[None] | None = None
        self._restoring = False

    def apply(self, command: bytes, position: LogPosition) -> None:
        """Apply one log entry. Raises CorruptLog if it has a feature level that this release does
        not know."""
        if command[0] != self.level:
            if not LEVEL_MIN <= command[0] <= LEVEL_MAX:
                raise CorruptLog(unknown_level(f"entry {position.index} of the store", command[0]))
            self.level = max(self.level, command[0])
        content, self.term = _stored(self._counted(command)[1:]), position.term
        self._work = self._skip(content) if type(content) is int else self._apply(content)
        while not self.in_steps and self.step():
            pass

    def _counted(self, data: bytes) -> bytes:
        self._allocated += len(data)
        self._note_memory()
        return data

    def _note_memory(self) -> None:
        used = self.keys.bytes_used
        if self._allocated + abs(used - self._noted) >= ALLOCATED_BYTES:
            self._allocated, self._noted = 0, used
            self.on_allocated(used)

    def step(self) -> bool:
        """Do one step of the work that `apply` or `begin_restore` has begun, and return whether
        more remains."""
        if self._work is not None and next(self._work, self) is self:
            self._work = None
        elif self._work is not None:
            self._note_memory()
        return self._work is not None

    @property
    def busy(self) -> bool:
        """Return whether work on the keys is unfinished, so that reading them now would take
        long."""
        return self._restoring or self.keys.busy

    def _skip(self, revision: int) -> Iterator[None]:
        """Make the store jump to the higher revision `revision`, yielding between steps of work.
        Old versions of keys are discarded, and the live keys and leases move to a new `Keyspace`,
        as when a backup is restored."""
        old, new = self.keys, Keyspace()
        if revision <= old.revision:
            return
        if old.compacted < old.revision:
            old.compact(old.revision)
        while old.step():
            yield
        for lease, ttl in old.leases.captured():
            new.leases.grant(lease, ttl)
        new.operations = old.operations
        new.begin_restore(revision, revision, _live_parts(old.captured()), old)
        self.keys, self._restoring = new, True
        while new.step():
            yield
        self._restoring = False

    def _apply(self, writes: list[Any]) -> Iterator[None]:
        keys = self.keys
        until = keys.written + STEP_ROWS
        for session, number, arrived, fields, *actor in writes:
            until -= 1
            if keys.written > until:
                yield
                until = keys.written + STEP_ROWS
            if self.auth.enabled:
                answer = self._write_as(_actor(actor), session, number, arrived, decode(fields))
            else:
                answer = self._write(session, number, arrived, decode(fields))
            while keys.step():
                yield
            self.on_answer(session, number, answer)

    def _write(
        self, session: int, number: int, arrived: int, operation: Operation, actor: Actor = None
    ) -> Answer:
        if not session:
            return self._answer(operation, number, actor)
        try:
            # From feature level 2 on, the guessable session ids of level 1 accept no new writes.
            # They only answer retries of writes that were applied before.
            if session < RANDOM_IDS and self.level > LEVEL_MIN:
                return self.sessions.retired(session, number)
            return self.sessions.once(
                session, number, arrived, lambda: self._answer(operation, number, actor)
            )
        except Refused as error:
            return (self.keys.revision, errors.encode(error), None)

    def _write_as(
        self, actor: Actor, session: int, number: int, arrived: int, operation: Operation
    ) -> Answer:
        """Apply a write with the permissions of its sender, `actor`, while authentication is
        enabled.

        A write that has neither a session nor a sender gets a member's full permissions. That is
        safe, because the only write that a client can send without a session is the one that opens
        a session.
        """
        if not session and actor is None:
            actor = MEMBER
        try:
            self.permissions.check(actor, RequiredAccess.USER)
            if session and isinstance(actor, RequestUser) and not actor.relayed:
                self.sessions.check_owner(session, actor.name)
        except Refused as error:
            return (self.keys.revision, errors.encode(error), None)
        return self._write(session, number, arrived, operation, actor)

    def _answer(self, operation: Operation, number: int, actor: Actor) -> Answer:
        value: Any
        try:
            if actor is not None:
                self.permissions.check_operation(actor, operation, self.keys.leases)
            if type(operation) is OpenSession:
                owner = actor.name if isinstance(actor, RequestUser) else ""
                value = self.sessions.open(number if self.level > LEVEL_MIN else None, owner)
            else:
                value = self._carry_out(operation)
        except Refused as error:
            return (self.keys.revision, errors.encode(error), None)
        return (self.keys.revision, None, value)

    def _carry_out(self, operation: Operation) -> Any:
        keys = self.keys
        if type(operation) in WITHIN_TXN:
            return perform(keys, operation)
        if type(operation) is Compact:
            return keys.compact(operation.revision)
        if type(operation) is Grant:
            return self._grant(operation)
        if type(operation) is Revoke:
            if operation.lease not in keys.leases:
                raise LeaseNotFound(f"there is no lease {operation.lease}")
            return self._end([operation.lease])
        if type(operation) is Expire:
            leases = dict.fromkeys(operation.leases)
            return self._end([lease for lease in leases if lease in keys.leases])
        if type(operation) is ChangeAuth:
            return self.auth.change(operation)
        if type(operation) is AddToken:
            return self.auth.add_token(operation)
        if type(operation) is CallObjects:
            return self._objects().call(*operation)
        assert isinstance(
            operation, FoundMembers | AddMember | JoinMember | RemoveMember | UpdateMember
        )
        return self._change_members(operation)

    def _objects(self) -> ReplicatedObjects:
        if self.objects is None:
            raise CorruptLog(
                "this store has replicated objects: open it with `quorate.store.syncobj`"
            )
        return self.objects

    def _change_members(
        self, operation: FoundMembers | AddMember | JoinMember | RemoveMember | UpdateMember
    ) -> int | None:
        members = self.members
        if type(operation) is AddMember:
            return members.add(operation.address)
        if type(operation) is RemoveMember:
            return members.remove(*operation)
        if type(operation) is JoinMember:
            members.join(*operation)
        elif type(operation) is UpdateMember:
            members.update(*operation)
        elif type(operation) is FoundMembers:
            members.bootstrap(operation.founders)
        return None

    def _grant(self, grant: Grant) -> None:
        if grant.lease in self.keys.leases:
            raise LeaseExists(f"lease {grant.lease} already exists")
        self.keys.leases.grant(grant.lease, grant.ttl)
        self.keys.operations.grants += 1
        self.on_lease(grant.lease, True)

    def _end(self, leases: Sequence[int]) -> None:
        """Remove leases and delete their keys, with a separate revision for each lease."""
        for lease in leases:
            self.keys.end_lease(lease)
            self.keys.commit()
            self.keys.operations.revocations += 1
            self.on_lease(lease, False)

    # --- snapshots: a header and slices of five tables, as CBOR, each behind its length

    def snapshot(self) -> Iterator[bytes]:
        """Return the current state in parts. `apply` may be called between two parts, and does not
        affect them. Raises CannotSave."""
        if self._restoring:
            raise CannotSave("this member is loading the leader's snapshot")
        keys = self.keys
        sessions, answers = self.sessions.captured()
        members = self.members.captured()
        header = [self.level, keys.revision, keys.compacted, sessions, members]
        objects = self.objects.captured() if self.objects is not None else []
        parts = _parts(header, keys.leases.captured(), answers, objects, keys.captured())
        return chain(parts, _slices(_AUTH, self.auth.captured(), row_bytes))

    def restore(self, snapshot: bytes) -> None:
        """Replace the state with a snapshot, in one call. Raises ValueError if the snapshot is
        invalid."""
        keys = self.keys
        try:
            self._begin_restore(iter([snapshot]), Keyspace())
            while self.step():
                pass
        except BaseException:
            self.keys, self._work, self._restoring = keys, None, False
            raise

    def begin_restore(self, chunks: Iterator[bytes]) -> None:
        """Begin to replace the state with a snapshot. `step` then frees the old keys first, and
        reads the snapshot afterwards. Raises ValueError."""
        self._begin_restore(map(self._counted, chunks), self.keys)

    def _begin_restore(self, chunks: Iterator[bytes], replaced: Keyspace) -> None:
        parts = map(_stored, encoded_parts(chunks))
        level, *header = next(parts, ()) or [0]
        if level not in range(LEVEL_MIN, LEVEL_MAX + 1):
            raise ValueError(unknown_level("the snapshot", level))
        revision, compacted, sessions, members = header
        keys = Keyspace()
        tables: dict[int, list[Any]] = {_ANSWERS: [], _OBJECTS: [], _AUTH: []}
        keys.operations = self.keys.operations
        keys.begin_restore(revision, compacted, _rows(parts, keys, tables), replaced)
        self.keys, self._restoring = keys, True
        self._work = self._restore(level, sessions, members, tables)

    def _restore(
        self, level: int, sessions: Any, members: Any, tables: dict[int, list[Any]]
    ) -> Iterator[None]:
        """Finish loading a snapshot into the state machine, yielding between steps of work.

        The keys are loaded first, because that pass over the snapshot also collects the other data
        (stored answers, users, replicated objects) in `tables`.
        """
        while self.keys.step():
            yield
        if tables[_OBJECTS]:
            self._objects().restore(tables[_OBJECTS])
        self.sessions.restore(sessions, tables[_ANSWERS])
        self.members.restore(members)
        self.auth.restore(tables[_AUTH])
        self.level, self._restoring = level, False
        self.on_restored()


def _rows(
    parts: Iterator[Any], keys: Keyspace, tables: dict[int, list[Any]]
) -> Iterator[StoredRows]:
    """Yield the key versions in each decoded part of a snapshot. Parts with other data yield
    nothing but an empty batch: their leases are added to `keys`, and all other items are appended
    to their list in `tables`."""
    for table, items in parts:
        if table == _LEASES:
            for lease, ttl in items:
                keys.leases.grant(lease, ttl)
        elif table != _ROWS:
            tables[table] += items
        yield items if table == _ROWS else ()


def _live_parts(rows: Iterator[Row]) -> Iterator[StoredRows]:
    """Yield the rows in parts, without tombstones."""
    while part := list(islice(rows, SLICE_ITEMS)):
        yield [row for row in part if row[VERSION]]


def _actor(given: list[Any]) -> Actor:
    """Decode who sent a write (a user, a member, or None if not stated) from the optional field
    that follows the write's operation in the log."""
    if not given:
        return None
    return MEMBER if given[0] is MEMBER else RequestUser(*given[0])


def _parts(
    header: list[Any],
    leases: Iterable[tuple[int, int]],
    answers: Iterable[tuple[int, int, Answer]],
    objects: Iterable[tuple[str, bytes]],
    rows: Iterable[Row],
) -> Iterator[bytes]:
    yield _part(header)
    yield from _slices(_LEASES, leases, lambda lease: 0)
    yield from _slices(_ANSWERS, answers, lambda answer: size(answer[-1]))
    yield from _slices(_OBJECTS, objects, lambda part: len(part[1]))
    yield from _slices(_ROWS, rows, lambda row: len(row[KEY]) + len(row[VALUE]))


def _slices[Item](
    table: int, items: Iterable[Item], weigh: Callable[[Item], int]
) -> Iterator[bytes]:
    slice_, weight = list[Item](), 0
    for item in items:
        slice_.append(item)
        weight += weigh(item)
        if len(slice_) == SLICE_ITEMS or weight > SLICE_BYTES:
            yield from _fitting_parts(table, slice_)
            slice_, weight = [], 0
    if slice_:
        yield from _fitting_parts(table, slice_)


def _fitting_parts[Item](table: int, items: list[Item]) -> list[bytes]:
    """Encode items of one table of the state as a part of a snapshot. If the result exceeds
    PART_BYTES_MAX, split the items over several parts; a single item is never split."""
    part, half = _part([table, items]), len(items) // 2
    if len(part) <= PART_BYTES_MAX or not half:
        return [part]
    return _fitting_parts(table, items[:half]) + _fitting_parts(table, items[half:])


def _part(value: Any) -> bytes:
    data = encode_cbor(value)
    return _LENGTH.pack(len(data)) + data


def encoded_parts(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Split the chunks of a snapshot into its parts, and yield the CBOR of each. Raises ValueError
    if the snapshot is truncated."""
    data, at = b"", 0
    for chunk in chunks:
        data, at = data[at:] + chunk, 0
        while (start := at + _LENGTH.size) <= len(data):
            end = start + _LENGTH.unpack_from(data, at)[0]
            if end > len(data):
                break
            yield data[start:end]
            at = end
    if at < len(data):
        raise ValueError("the snapshot ends inside one of its parts")
