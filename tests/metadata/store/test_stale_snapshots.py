"""The whole log of a member, as a snapshot."""

import pytest

from metadata.store import stale_snapshots
from metadata.store.operations import Put
from metadata.store.stale_snapshots import parts_of_replica, replayed
from raftlog.errors import CannotSave
from tests.kits.store.virtual import VirtualStore

KEYS = 50
"""More than the entries of two snapshots."""


@pytest.fixture
def store(monkeypatch) -> VirtualStore:
    monkeypatch.setattr(stale_snapshots, "PART_BYTES", 8_000)
    store = VirtualStore(1)
    for number in range(KEYS):
        store.do(1, Put(b"%d" % number, bytes(5_000)))  # the write-ahead log is recycled
        store.service.run(0.01)
    return store


def test_it_has_the_snapshot_and_the_entries_that_are_not_applied(store: VirtualStore) -> None:
    for node in store.service.nodes.values():
        node.kill()
    store.start(1)
    member = store.members[1]
    assert 0 < member.replica.log.snapshot().position.index < KEYS
    assert len(member.machine.keys) < KEYS
    assert len(replayed(b"".join(parts_of_replica(member.replica))).keys) == KEYS


def test_it_ends_when_the_log_is_compacted_meanwhile(store: VirtualStore) -> None:
    parts = parts_of_replica(store.members[1].replica)
    for _ in range(KEYS):
        store.do(1, Put(b"key", b""))
        store.service.run(0.01)
    with pytest.raises(CannotSave, match="again"):
        list(parts)
