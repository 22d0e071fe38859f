"""Snapshot files of etcd: what is written can be read, and nothing damaged is."""

import sys
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from random import Random

import pytest

from metadata.store.auth.table import Auth
from metadata.store.etcd.bbolt import writer
from metadata.store.etcd.bbolt.pages import BRANCH, BRANCH_PAGE, HEAD
from metadata.store.etcd.snapshots import DIGEST_BYTES, read, saved
from metadata.store.host.snapshots import restore
from metadata.store.snapshots import successor
from metadata.store.state.keyspace import Keyspace
from raftlog.errors import CannotSave, Misconfigured
from tests.kits.soak import SEEDS

DAMAGED = 200


def filled(keys: Keyspace, revisions: int) -> Keyspace:
    """With a lease, several versions of each key, and deletions."""
    keys.leases.grant(7, 60)
    for number in range(revisions):
        keys.put(b"key-%d" % (number // 2), bytes(number * 50 % 6_000), 7 * (number % 2))
        keys.put(b"same revision", b"%d" % number, 0)
        if number % 5 == 0:
            keys.delete(b"key-%d" % (number // 4))
        keys.commit()
    return keys


def file_of(keys: Keyspace) -> bytes:
    return b"".join([part for _, part in saved(keys, Auth())])


def with_digest(database: bytes) -> bytes:
    return database + sha256(database).digest()


def test_what_is_written_is_read(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also with trees of many levels."""
    monkeypatch.setattr(writer, "CHILDREN", 2)
    for revisions in (0, 1, 20, 300):
        keys = filled(Keyspace(), revisions)
        found = read(file_of(keys)).keys
        assert list(found.rows(b"\0", b"")) == list(keys.rows(b"\0", b""))
        assert found.revision == keys.revision
        assert list(found.leases.captured()) == [(7, 60)]
        assert found.leases.keys(7) == keys.leases.keys(7)


def test_a_compacted_store_without_keys_keeps_its_revision() -> None:
    keys = filled(Keyspace(), 10)
    keys.restore(1_000, 1_000, [])
    assert read(file_of(keys)).keys.revision == 1_000


def test_the_file_has_the_state_of_its_beginning_and_the_announced_size() -> None:
    keys = filled(Keyspace(), 200)
    before, parts = file_of(keys), saved(keys, Auth())
    file = b""
    for number, (left, part) in enumerate(parts):
        file += part
        if part:
            assert left == len(before) - len(file)
        keys.put(b"key-%d" % number, b"later", 0)
        keys.compact(keys.commit())
    assert file == before


def test_a_restored_store_can_be_saved_again() -> None:
    keys = successor(read(file_of(filled(Keyspace(), 100)))).keys
    keys.put(b"a", b"", 0)
    keys.commit()
    assert list(read(file_of(keys)).keys.rows(b"\0", b"")) == list(keys.rows(b"\0", b""))
    keys = Keyspace()
    keys.restore(9, 9, [(b"a", b"", 5, 5, 1, 0), (b"b", b"", 4, 4, 1, 0)])
    with pytest.raises(CannotSave):
        file_of(keys)


def test_damaged_files_are_refused(tmp_path: Path) -> None:
    file = file_of(filled(Keyspace(), 50))
    for damaged in (file[:-1], file[: len(file) // 2], file[:-DIGEST_BYTES], file[:20]):
        (tmp_path / "file").write_bytes(damaged)
        with pytest.raises(Misconfigured, match="SHA-256"):
            restore(tmp_path / "file", tmp_path / "new", "127.0.0.1:1")


def test_reading_needs_protobuf(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(sys.modules, "metadata.store.etcd.snapshots")
    monkeypatch.setitem(sys.modules, "google.protobuf.message", None)
    (tmp_path / "file").write_bytes(file_of(Keyspace()))
    with pytest.raises(Misconfigured, match=r"pip install .*protobuf"):
        restore(tmp_path / "file", tmp_path / "new", "127.0.0.1:1")


def overwritten(random: Random, database: bytearray) -> None:
    """Some bytes of a page's structures, or anywhere."""
    page = random.randrange(len(database) // writer.PAGE_BYTES) * writer.PAGE_BYTES
    at = page + random.randrange(random.choice((16, 64, 200, writer.PAGE_BYTES)))
    database[at] = random.choice((0, 1, 2, 0xFF, random.randrange(256)))


def moved(random: Random, database: bytearray) -> None:
    """A page in the place of another, with or without its own number."""
    pages = len(database) // writer.PAGE_BYTES
    source, target = (random.randrange(2, pages) * writer.PAGE_BYTES for _ in range(2))
    keep = random.choice((0, 8))
    page = database[source + keep : source + writer.PAGE_BYTES]
    database[target + keep : target + writer.PAGE_BYTES] = page


@pytest.mark.parametrize("damage", [overwritten, moved])
@pytest.mark.parametrize("seed", SEEDS)
def test_hostile_files_are_read_or_refused(
    damage: Callable[[Random, bytearray], None], seed: int
) -> None:
    """With a correct SHA-256. A value may be another one then, but nothing else happens."""
    original = file_of(filled(Keyspace(), 60))[:-DIGEST_BYTES]
    refused = 0
    for number in range(seed, seed + DAMAGED):
        random, database = Random(number), bytearray(original)
        for _ in range(random.randrange(1, 4)):
            damage(random, database)
        try:
            list(successor(read(with_digest(bytes(database)))).keys.captured())
        except ValueError:
            refused += 1
        except Exception as error:
            pytest.fail(f"seed {number}: {error!r}")
    assert refused > DAMAGED // 10


def test_every_page_is_read_at_most_once() -> None:
    """So a branch that refers to itself does not make an endless file."""
    database = bytearray(file_of(filled(Keyspace(), 300))[:-DIGEST_BYTES])
    heads = range(3 * writer.PAGE_BYTES, len(database), writer.PAGE_BYTES)
    branch = next(at for at in heads if HEAD.unpack_from(database, at)[1] == BRANCH_PAGE)
    leaf = 3 * writer.PAGE_BYTES
    itself = branch // writer.PAGE_BYTES
    for at, change in (
        (branch + HEAD.size, BRANCH.pack(0, 0, itself)),
        (leaf, HEAD.pack(3, 2, 0, 1)),
    ):
        damaged = database[:]
        damaged[at : at + len(change)] = change
        with pytest.raises(ValueError, match="several others"):
            read(with_digest(bytes(damaged)))
