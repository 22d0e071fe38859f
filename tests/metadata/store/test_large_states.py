"""States of many keys: their memory, and the work on them that is done in steps."""

import tracemalloc
from random import Random

import pytest

from metadata.store.errors import NoSpace, TooLarge
from metadata.store.operations import (
    EQUAL,
    Compare,
    Delete,
    Grant,
    Put,
    Range,
    Revoke,
    Txn,
    level_of,
)
from metadata.store.state import index, keyspace, machine, ranges, versions
from metadata.store.state.keyspace import Keyspace
from metadata.store.state.rows import KEY, MODIFIED, VALUE, VERSION
from metadata.store.state.transactions import read
from metadata.store.values import StoreLimits
from raftlog.engine import snapshot_transfer, stepwise
from tests.kits.own_process import in_own_process
from tests.kits.store.virtual import GROUP, VirtualStore


@pytest.fixture
def tiny(monkeypatch: pytest.MonkeyPatch) -> None:
    """A few keys take the ways of millions."""
    for module, name, value in (
        *((each, "CHUNK_MAX", 4) for each in (index, versions)),
        *((each, "STEP_ROWS", 3) for each in (keyspace, ranges, machine)),
        (ranges, "SORTED_ROWS", 5),
        (machine, "SLICE_ITEMS", 5),
        (stepwise, "SLICE_STEPS", 1),
        (snapshot_transfer, "SNAPSHOT_CHUNK_BYTES", 100),
        (snapshot_transfer, "SPOOLED_BYTES", 200),
        (snapshot_transfer, "WAITING_BYTES_MAX", 400),
    ):
        monkeypatch.setattr(module, name, value)


def some_key(random: Random) -> bytes:
    return bytes(random.choices(b"\0\1\xff", k=random.randint(1, 4)))


def within(rows, key, end):
    return [row for row in rows if key <= row[KEY] and (not end or row[KEY] < end)]


def check_read(keys: Keyspace, copies: dict, random: Random) -> None:
    revision = random.randint(keys.compacted or 1, keys.revision)
    key, end = some_key(random), random.choice([b"", some_key(random)])
    field, descending = random.randrange(5), random.random() < 0.5
    limit, low = random.choice([0, 1, 7]), random.choice([0, revision // 2])
    wanted = Range(key, end, limit, revision, False, False, field, descending, (low, 0))
    rows = within(sorted(copies[revision].values()), key, end)
    found = [row for row in rows if row[MODIFIED] >= low]
    found.sort(key=lambda row: row[field], reverse=descending)
    assert read(keys, wanted) == [found[: limit or None], 0 < limit < len(found), len(rows)]
    if revision > max(keys.compacted, 1):
        before, after = copies[revision - 1], copies[revision]
        changed = sorted({row[KEY] for row in set(before.values()) ^ set(after.values())})
        changes = [(after.get(k, (k, b"", 0, revision, 0, 0)), before.get(k)) for k in changed]
        assert keys.changes_in(revision, key, end) == [
            c for c in changes if within(c[:1], key, end)
        ]


@pytest.mark.parametrize("seed", range(12))
@pytest.mark.usefixtures("tiny")
def test_reads_are_those_of_a_copy_of_every_revision(seed: int) -> None:
    random, keys, copies = Random(seed), Keyspace(), {1: {}}
    kept = []
    for _ in range(400):
        present, key, choice = dict(copies[keys.revision]), some_key(random), random.random()
        if choice < 0.9:
            value, old = random.randbytes(random.randrange(3)), present.get(key)
            keys.put(key, value, 0)
            created, version = (old[2], old[4]) if old else (keys.revision + 1, 0)
            present[key] = (key, value, created, keys.revision + 1, version + 1, 0)
        elif choice < 0.94:
            gone = within(sorted(present.values()), key, end := some_key(random))
            kept.append((keys.delete(key, end), gone))
            present = {key: row for key, row in present.items() if row not in gone}
        elif choice < 0.99 and keys.compacted < keys.revision:
            keys.compact(random.randint(keys.compacted + 1, keys.revision))
        else:
            saved, keys = keys, Keyspace()
            keys.restore(saved.revision, saved.compacted, saved.captured())
        copies[keys.commit()] = present
        check_read(keys, copies, random)
    assert all(list(rows) == expected for rows, expected in kept)
    live = sum(len(key) + key.count(0) + len(row[VALUE]) + 256 for key, row in present.items())
    assert keys.bytes_used - keys.history_bytes == live


@pytest.mark.parametrize(("key_bytes", "leases"), [(8, 0), (900, 0), (900, 1), (8, 2_000)])
@in_own_process
def test_the_quota_counts_what_keys_cost(key_bytes: int, leases: int) -> None:
    """Also where one version of many is left of the history."""
    tracemalloc.start()
    try:
        keys = Keyspace()
        for lease in range(leases):
            keys.leases.grant(2**60 + lease, 60)
        for number in range(2_000):
            keys.put(b"%*d" % (key_bytes, number), b"", leases and 2**60 + number % leases)
            for _ in range(10 if key_bytes == 8 and not leases else 0):
                keys.commit()
                keys.put(b"busy", b"", 0)
            if not keys.commit() % 100:
                keys.compact(keys.revision)
        keys.compact(keys.put(b"last", b"", 0) or keys.commit())
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used < keys.bytes_used


def test_history_does_not_fill_a_small_store() -> None:
    store = VirtualStore(1, StoreLimits(quota_bytes=100_000))
    member = store.members[store.leader()]
    for _ in range(60):
        store.do(member.me.node, Put(b"status", bytes(20_000)))
        assert member.status().bytes_used < 150_000


def test_a_full_store_has_space_again_after_its_keys_are_deleted() -> None:
    store = VirtualStore(2, StoreLimits(quota_bytes=20_000))
    store.leader()
    store.do(1, Txn((), tuple(Put(b"%d" % number, b"") for number in range(100))))
    with pytest.raises(NoSpace):
        store.do(1, Put(b"a", b""))
    store.do(1, Delete(b"\0", b""))
    for _ in range(3):
        store.do(1, Put(b"a", b""))
        store.service.run(1)
    assert store.members[1].status().bytes_used < 2_000


def test_the_keys_that_a_transaction_looks_at_are_a_setting() -> None:
    store = VirtualStore(3, StoreLimits(transaction_keys=3))
    store.do(1, Txn((), (Put(b"a", b""), Put(b"b", b""))))
    everything = Compare(b"a", b"", VERSION, EQUAL, 1)
    store.members[1].check_ranges(Txn((everything,), ()))
    with pytest.raises(TooLarge, match="more than 3 keys"):
        store.members[1].check_ranges(Txn((everything, everything), ()))


def test_what_earlier_releases_refuse_needs_the_next_feature_level() -> None:
    nested = Txn((), ())
    for _ in range(7):
        nested = Txn((), (nested,))
    wide = (Txn((), (Range(b"k"),) * 63),) * 6
    for before, beyond in (
        (Put(b"k", bytes(2**20)), Put(b"k", bytes(2**20 + 1))),
        (Delete(b"k", bytes(2**16)), Delete(b"k", bytes(2**16 + 1))),
        (Txn((), (Put(bytes(2**16), b""),)), Txn((), (Put(bytes(2**16 + 1), b""),))),
        (nested, Txn((), (nested,))),
        (Txn((), wide), Txn((), (*wide, Range(b"k")))),
        (Put(b"k", b"", 1), Put(b"k", b"", -1)),
        (Grant(1, 1), Grant(-1, 1)),
        (Revoke(1), Revoke(-1)),
    ):
        assert (level_of(before), level_of(beyond)) == (1, 2)


def fill(store: VirtualStore, number: int, value: bytes) -> None:
    for first in range(0, 100, 4):
        store.do(number, Txn((), tuple(Put(b"%02d" % n, value) for n in range(first, first + 4))))


@pytest.mark.parametrize("seed", range(6))
@pytest.mark.usefixtures("tiny")
def test_a_member_has_one_state_at_a_time_and_is_read_only_when_that_is_whole(seed: int) -> None:
    """It gets a snapshot of many chunks, and may lose power while it receives or loads it."""
    store, random = VirtualStore(seed, StoreLimits(history_revisions=10)), Random(seed)
    leader = store.leader()
    behind = leader % 3 + 1
    fill(store, leader, b"old")
    store.service.run(1)
    node = store.service.nodes[behind]
    node.kill()
    for _ in range(3):
        fill(store, leader, b"new")
    store.start(behind)
    if seed % 2:
        member = store.members[behind]
        store.run_until(
            lambda: member.machine.busy if seed == 1 else bool(member.replica.group.sink)
        )
        store.service.run(random.random() / 500)
        node.crash()
        store.start(behind)
    else:
        member = store.members[behind]
        old = member.machine.keys
        store.run_until(lambda: member.machine.keys is not old)
        assert not member.reads.need_not_ask(None)
        seen = []
        member.replica.when_applied(0, lambda: seen.append(len(member.machine.keys)))
        store.run_until(lambda: len(member.machine.keys) > 0)
        assert (old._live._chunks, seen) == ([], [])
        store.run_until(lambda: seen == [100])
    rows, _, _ = store.do(behind, Range(b"\0", b""))
    assert [row[VALUE] for row in rows] == [b"new"] * 100


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.usefixtures("tiny")
def test_a_new_leader_serves_only_when_it_has_applied_its_log(seed: int) -> None:
    store = VirtualStore(seed, snapshot_entries=1_000)
    fill(store, store.leader(), b"")
    for number, node in store.service.nodes.items():
        node.kill()
        store.start(number)
    led = []
    for member in store.members.values():

        def note(state, member=member) -> None:
            if state.leader == member.me and state.confirmed:
                led.append(len(member.machine.keys))

        member.replica.watch_leadership(note)
    reads = [store.ask(number, Range(b"\0", b"", count_only=True)) for number in store.members]
    store.run_until(lambda: all(each.ended for each in reads))
    assert (led, [each.result[2] for each in reads]) == ([100], [100] * 3)


@pytest.mark.usefixtures("tiny")
def test_a_long_deletion_is_one_revision_and_no_snapshot_has_half_of_it() -> None:
    store = VirtualStore(4)
    member = store.members[store.leader()]
    fill(store, member.me.node, b"")
    store.run_until(lambda: not member.replica._snapshots.under_way)
    watcher = member.watchers.add(b"10", b"20", member.machine.keys.revision, lambda: None)
    deleted = store.ask(member.me.node, Delete(b"\0", b""))
    store.run_until(lambda: member.machine.busy)
    assert not store.service.nodes[member.me.node].replicas[GROUP].hasten_snapshot(2**60)
    assert not member.replica._snapshots.under_way
    assert len(member.machine.keys) > 50
    store.run_until(lambda: deleted.ended)
    ((revision, changes),) = watcher.take()
    assert deleted.result == (revision, [100, []])
    assert [row[KEY] for row, _ in changes] == [b"%d" % number for number in range(10, 20)]
