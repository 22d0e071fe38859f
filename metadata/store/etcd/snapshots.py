"""Saves a store as a snapshot file of etcd, and loads a store from such a file.

`etcdutl snapshot restore` can create an etcd from a saved file. The file is a bbolt database
followed by its SHA-256. etcd needs these three buckets:

- `key` has all versions, by revision and the number of the change in this revision. Tombstones are
  marked in the key.
- `lease` has the leases, by id.
- `meta` has the revision of the last compaction.

`metadata.store.etcd.users` handles the buckets of users and roles.
"""

from collections.abc import Iterable, Iterator
from hashlib import sha256
from struct import Struct
from typing import Any, Final

from google.protobuf.message import DecodeError

from metadata.store.auth.table import Auth
from metadata.store.etcd.bbolt.pages import Pair
from metadata.store.etcd.bbolt.reader import DatabaseReader
from metadata.store.etcd.bbolt.writer import Buckets, database
from metadata.store.etcd.messages import KeyValue, Lease
from metadata.store.etcd.users import auth_buckets, read_auth
from metadata.store.operations import (
    KEY_BYTES_MAX,
    SHOWN_BYTES_MAX,
    TTL_SECONDS_MAX,
    VALUE_BYTES_MAX,
    shown,
)
from metadata.store.state.keyspace import Keyspace
from metadata.store.state.leases import LeaseTable, unsigned
from metadata.store.state.machine import StoreMachine
from metadata.store.state.rows import Row
from raftlog.errors import CannotSave

KEYS: Final = b"key"
LEASES: Final = b"lease"
META: Final = b"meta"
COMPACTED: Final = (b"finishedCompactRev", b"scheduledCompactRev")
"""etcd stores the revision of the last compaction under these keys of the bucket `meta`."""
DIGEST_BYTES: Final = 32
REVISION_MAX: Final = 2**62
_REVISION: Final = Struct(">QcQ")
_SEPARATOR: Final = b"_"
_DELETION: Final = b"t"
_LEASE: Final = Struct(">Q")


# --- writing


def saved(keys: Keyspace, auth: Auth) -> Iterator[tuple[int, bytes]]:
    """Yield the store's current state as an etcd snapshot file, in parts.

    Each part comes with the number of bytes that follow, and takes a few milliseconds. The store
    may change between parts without affecting the file. Empty parts come first, while the size is
    computed. The iteration may raise CannotSave.
    """
    leases = sorted(keys.leases.captured(), key=lambda each: unsigned(each[0]))
    compacted, users = keys.compacted, auth_buckets(auth)

    def buckets() -> Buckets:
        position = _REVISION.pack(compacted, _SEPARATOR, 0)
        return {
            KEYS: _versions(keys.captured()),
            LEASES: _leases(leases),
            META: [(name, position) for name in COMPACTED if compacted],
            **users,
        }

    # Both traversals are captured now, before the store can change, so their content is equal.
    return _with_digest(database(buckets(), buckets()))


def _with_digest(parts: Iterator[tuple[int, bytes]]) -> Iterator[tuple[int, bytes]]:
    digest = sha256()
    for left, part in parts:
        digest.update(part)
        yield left + DIGEST_BYTES, part
    yield 0, digest.digest()


def _leases(leases: list[tuple[int, int]]) -> Iterator[Pair]:
    for lease, ttl in leases:
        yield _LEASE.pack(unsigned(lease)), Lease(ID=lease, TTL=ttl).SerializeToString()


def _versions(rows: Iterator[Row]) -> Iterator[Pair]:
    revision = change = 0
    for key, value, created, modified, version, lease in rows:
        if modified < revision:
            raise CannotSave(
                "an early release has restored this store: its revisions are not in order. Save "
                "and restore it with `quorate meta snapshot` first"
            )
        change = change + 1 if modified == revision else 0
        revision = modified
        position = _REVISION.pack(revision, _SEPARATOR, change)
        if version:
            message = KeyValue(
                key=key,
                value=value,
                create_revision=created,
                mod_revision=modified,
                version=version,
                lease=lease,
            )
            yield position, message.SerializeToString()
        else:
            yield position + _DELETION, KeyValue(key=key).SerializeToString()


# --- reading


def read(file: bytes) -> StoreMachine:
    """Load an etcd snapshot file as a store's state, without history. Raise ValueError if bad."""
    if sha256(memoryview(file)[:-DIGEST_BYTES]).digest() != file[-DIGEST_BYTES:]:
        raise ValueError(
            "the snapshot's SHA-256 is wrong or missing: the file is damaged, "
            "or `etcdctl snapshot save` did not write it"
        )
    buckets, machine = DatabaseReader(file), StoreMachine()
    for _, value in buckets.bucket(LEASES):
        lease = _parsed(Lease, value)
        if not lease.ID or not 1 <= lease.TTL <= TTL_SECONDS_MAX:
            raise ValueError(f"lease {lease.ID} has a time-to-live of {lease.TTL} seconds")
        machine.keys.leases.grant(lease.ID, lease.TTL)
    revision, rows = _live_rows(buckets.bucket(KEYS), machine.keys.leases)
    for name, value in buckets.bucket(META):
        if name in COMPACTED:
            revision = max(revision, _place(value)[0])
    read_auth(buckets.bucket, machine.auth)
    machine.keys.restore(revision, revision, rows)
    # If this etcd was restored from a store, clients may still have sessions of that store. New
    # session ids start above the revision, so they cannot collide with the old ones.
    machine.sessions.restore([revision, []], [])
    return machine


def _live_rows(pairs: Iterator[Pair], leases: LeaseTable) -> tuple[int, Iterable[Row]]:
    """Return the last revision, and the newest version of each live key in revision order."""
    last = (1, 0)
    rows = dict[bytes, Row]()
    for key, value in pairs:
        revision, change, deleted = _place(key)
        if (revision, change) <= last:
            raise ValueError(f"revision {revision} is not in order")
        last = (revision, change)
        if value:  # else `etcdutl snapshot restore --bump-revision` has added it
            version = _parsed(KeyValue, value)
            rows.pop(version.key, None)
            if not deleted:
                rows[version.key] = _row(version, revision, leases)
    return last[0], rows.values()


def _place(key: bytes) -> tuple[int, int, bool]:
    """Parse a bucket key into its revision, its change number, and whether it is a tombstone."""
    if len(key) >= _REVISION.size and key[_REVISION.size :] in (b"", _DELETION):
        revision, separator, change = _REVISION.unpack_from(key)
        if separator == _SEPARATOR and revision <= REVISION_MAX:
            return revision, change, len(key) > _REVISION.size
    raise ValueError(f"{key[:SHOWN_BYTES_MAX]!r} is not a valid revision")


def _row(found: Any, revision: int, leases: LeaseTable) -> Row:
    key, value = found.key, found.value
    if not 1 <= len(key) <= KEY_BYTES_MAX or len(value) > VALUE_BYTES_MAX:
        raise ValueError(
            f"key {shown(key)} has {len(key)} bytes and its value {len(value)}; a store takes at "
            f"most {KEY_BYTES_MAX} and {VALUE_BYTES_MAX}"
        )
    if found.mod_revision != revision or not (
        0 < found.create_revision <= revision and 0 < found.version <= revision
    ):
        raise ValueError(f"the revisions of key {shown(key)} are wrong")
    lease = found.lease if found.lease in leases else 0  # as in etcd, such a key does not expire
    return key, value, found.create_revision, revision, found.version, lease


def _parsed(kind: Any, message: bytes) -> Any:
    try:
        return kind.FromString(message)
    except DecodeError as error:
        raise ValueError(f"a record is damaged: {error}") from error
