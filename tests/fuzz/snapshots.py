"""Snapshot files, ours and etcd's. One that is accepted has to give a store that works."""

from hashlib import sha256
from struct import Struct

from crc32c import crc32c

from metadata.store import snapshots
from metadata.store.etcd import snapshots as etcd
from metadata.store.etcd.bbolt import pages
from metadata.store.etcd.bbolt.reader import DatabaseReader
from metadata.store.etcd.bbolt.writer import database
from metadata.store.etcd.users import AUTH as AUTH_BUCKET
from metadata.store.etcd.users import ROLES, USERS
from metadata.store.operations import Compare, Delete, OpenSession, Put, Revoke, Txn
from metadata.store.stale_snapshots import STALE
from metadata.store.state.machine import StoreMachine, encode_entry, encode_write
from raftlog.types import ZERO_POSITION
from tests.fuzz import SEPARATOR, divided, joined
from tests.fuzz.store import AUTH, LEASE, running

WHOLE, PARTS, LOG, DATABASE, PAIRS = range(5)
"""The items are: our file's content; its parts; the kinds and frames of a stale one; a file of
bbolt; a bucket's number, a key's length, the key and its value."""
_BUCKETS = (etcd.KEYS, etcd.LEASES, etcd.META, AUTH_BUCKET, USERS, ROLES)
_LENGTH = Struct(">I")


def run(given: bytes) -> bytes:
    kind, items = divided(given)
    kind %= PAIRS + 1
    file = _file(kind, items)
    try:
        saved = etcd.read(file) if kind >= DATABASE else snapshots.read(file)
    except ValueError:
        return b""
    state, opened = b"".join(snapshots.successor(saved).snapshot()), StoreMachine()
    opened.restore(state)
    rows = list(saved.keys.rows(b"\0", b""))
    assert list(opened.keys.rows(b"\0", b"")) == rows
    assert all(part is not None for _, part in etcd.saved(opened.keys, opened.auth))
    for operation in (Put(b"a", b""), *map(Revoke, opened.keys.leases), Delete(b"\0", b"")):
        opened.apply(encode_entry([encode_write(0, 1, 0, operation)]), ZERO_POSITION)
    assert not len(opened.keys)
    return state


def _file(kind: int, items: list[bytes]) -> bytes:
    content = SEPARATOR.join(items)
    if kind == PARTS:
        content = b"".join(_LENGTH.pack(len(each)) + each for each in items)
    elif kind == LOG:
        framed = [each[:1] + _LENGTH.pack(len(each) - 1) + each[1:] for each in items if each]
        content = STALE + b"".join(framed)
    elif kind == PAIRS:
        buckets: dict[bytes, list[pages.Pair]] = {name: [] for name in _BUCKETS}
        for each in (each for each in items if len(each) >= 2):
            key, value = each[2 : 2 + each[1]], each[2 + each[1] :]
            buckets[_BUCKETS[each[0] % len(_BUCKETS)]].append((key, value))
        content = b"".join(part for _, part in database(buckets, buckets))
    if kind < DATABASE:
        return snapshots.MAGIC + content + crc32c(snapshots.MAGIC + content).to_bytes(4)
    end = pages.HEAD.size + pages.META.size
    checksum = pages.CHECKSUM.pack(pages.checksum(content[pages.HEAD.size : end]))
    content = content[:end] + checksum + content[end + len(checksum) :]
    return content + sha256(content).digest()


def seeds() -> list[bytes]:
    found = []
    txn = Txn((Compare(b"a", None, 1, 0, b"1"),), (Put(b"d", b"4", LEASE),), (Delete(b"a"),))
    writes = [encode_write(0, 1, 0, each) for each in (OpenSession(), txn, Revoke(LEASE))]
    for options in (0, AUTH):
        with running(options) as store:
            machine = store.members[1].machine
        parts = list(machine.snapshot())
        file = b"".join(part for _, part in etcd.saved(machine.keys, machine.auth))
        reader = DatabaseReader(file)
        pairs = [
            bytes([number, len(key)]) + key + value
            for number, name in enumerate(_BUCKETS)
            for key, value in reader.bucket(name)
        ]
        found += [
            joined(WHOLE, b"".join(parts)),
            joined(PARTS, *[each[_LENGTH.size :] for each in parts]),
            joined(LOG, b"\0" + b"".join(parts), b"\1" + encode_entry(writes)),
            joined(DATABASE, file[: -etcd.DIGEST_BYTES]),
            joined(PAIRS, *pairs),
        ]
    return found
