"""A store and a real etcd continue from each other's snapshots."""

import json
from pathlib import Path
from random import Random
from typing import Any

import pytest

from metadata.store.etcd.snapshots import read, saved
from metadata.store.operations import Compact, Delete, Grant, Operation, Put, Range, Txn
from metadata.store.snapshots import GAP, successor
from metadata.store.state.rows import LEASE, MODIFIED
from tests.kits.soak import DRAWN_SEED
from tests.kits.store import real_etcd as etcd
from tests.kits.store.etcd_commands import run
from tests.metadata.store.beside_etcd import Ours
from tests.metadata.store.histories import LEASES, TTL_S, Histories, dated

pytestmark = pytest.mark.soak

KEYS = 5_000
LENGTH = 500
SIZES = (0, 10, 100, 1_000, 4_000, 100_000)
ALL = Range(b"\0", b"")


def writes(random: Random) -> list[Operation]:
    """Thousands of keys, some of them large, some deleted, with a compacted history."""
    operations: list[Operation] = [Grant(lease, TTL_S) for lease in LEASES]
    for number in range(KEYS):
        size = random.choices(SIZES, (20, 20, 40, 20, 10, 1))[0]
        operations.append(Put(b"%d" % random.randrange(KEYS), bytes(size), random.choice((0, 1))))
        if number % 50 == 0:
            operations.append(Delete(b"%d" % number, b"%d" % (number + 5)))
    operations.insert(-KEYS // 4, Compact(KEYS // 4))
    return operations


def asked(etcd: Any, ours: Ours, history: list[Operation]) -> None:
    """Both answer alike."""
    for each in history:
        operation = dated(each, ours.keys.revision)
        theirs, answer = etcd.ask(operation), ours.ask(operation)
        if not (isinstance(operation, Txn) and theirs[1] and answer[1]):
            assert answer == theirs, operation


@pytest.mark.parametrize("seed", [pytest.param(1, marks=pytest.mark.guard), DRAWN_SEED])
@pytest.mark.parametrize("compacted", ["partly", "wholly"])
def test_an_etcd_continues_from_a_snapshot_of_a_store(
    tmp_path: Path, compacted: str, seed: int
) -> None:
    ours, histories, file = Ours(1), Histories(Random(seed)), tmp_path / "store.db"
    for operation in (*writes(Random(seed)), *histories.history(LENGTH)):
        ours.ask(dated(operation, ours.keys.revision))
    if compacted == "wholly":
        ours.ask(Compact(ours.keys.revision))
    file.write_bytes(b"".join([part for _, part in saved(ours.keys, ours.auth)]))
    status = json.loads(run("etcdutl", "snapshot", "status", file, "-w", "json"))
    assert status["revision"] == ours.keys.revision
    assert status["totalSize"] == file.stat().st_size - 32
    run("etcdutl", "snapshot", "restore", file, "--data-dir", tmp_path / "data")
    first = ours.keys.compacted + 1
    with etcd.running(tmp_path) as restored:
        # The watch ends at this put. Without history, it would have no other event to wait for.
        asked(restored, ours, [ALL, Put(b"last", b"")])
        events = [event for event in ours.events() if event[0][MODIFIED] >= first]
        assert restored.events(first, ours.keys.revision) == events
        asked(restored, ours, [*histories.history(LENGTH), ALL])


@pytest.mark.parametrize("seed", [DRAWN_SEED])
def test_a_store_continues_from_a_snapshot_of_an_etcd(tmp_path: Path, seed: int) -> None:
    random, file = Random(seed), tmp_path / "etcd.db"
    with etcd.running(tmp_path) as original:
        for operation in writes(random):
            original.ask(operation)
        revision, _, (rows, _, _) = original.ask(ALL)
        run("etcdctl", "--endpoints", f"127.0.0.1:{original.port}", "snapshot", "save", file)
    keys = successor(read(file.read_bytes())).keys
    assert list(keys.rows(b"\0", b"")) == rows
    assert keys.revision == revision + GAP
    assert dict(keys.leases.captured()) == dict.fromkeys(LEASES, TTL_S)
    assert keys.leases.count(1) == sum(row[LEASE] == 1 for row in rows)
