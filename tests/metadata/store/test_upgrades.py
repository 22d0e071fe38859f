"""The store's feature level rises when all members support it, and not before."""

import pytest

from metadata.rpc import RpcAnswer
from metadata.store.errors import InvalidRequest
from metadata.store.operations import Delete, Put
from metadata.store.state import machine
from metadata.store.state.feature_levels import LEVEL_MAX
from metadata.store.state.machine import StoreMachine, encode_entry
from metadata.store.upgrades import SUPPORTED
from raftlog.cbor_schema import ANYTHING
from raftlog.errors import CorruptLog
from raftlog.types import LogPosition
from tests.kits.store.virtual import VirtualStore


@pytest.fixture(autouse=True)
def deletes_are_new(monkeypatch) -> None:
    monkeypatch.setattr(machine, "level_of", lambda each: 2 if type(each) is Delete else 1)


def levels(store: VirtualStore) -> set[int]:
    return {member.status().feature_level for member in store.members.values()}


def test_a_new_store_takes_new_operations_at_once() -> None:
    store = VirtualStore(1)
    assert store.do(2, Delete(b"key"))
    store.run_until(lambda: levels(store) == {LEVEL_MAX})


@pytest.mark.parametrize("seed", range(4))
def test_a_member_of_an_earlier_release_keeps_the_level_until_it_is_upgraded(seed: int) -> None:
    store = VirtualStore(seed)
    store.members[3].rpc.serve(SUPPORTED, ANYTHING, lambda sender, _, tell: tell(RpcAnswer(1)))
    store.do(1, Put(b"key", b""))
    with pytest.raises(InvalidRequest, match=r"needs feature level 2 .* an earlier release"):
        store.do(1, Delete(b"key"))
    store.service.nodes[3].kill()
    store.service.run(5)
    with pytest.raises(InvalidRequest, match="member:3 does not respond"):
        store.do(1, Delete(b"key"))
    assert levels(store) == {1}
    store.start(3)
    store.run_until(lambda: levels(store) == {LEVEL_MAX})
    assert store.do(1, Delete(b"key"))[1][0] == 1


def test_the_level_never_falls_and_is_in_snapshots() -> None:
    saved, restored = StoreMachine(), StoreMachine()
    for level in (2, 1):
        saved.apply(encode_entry([], level), LogPosition(1, 1, 0))
    restored.restore(b"".join(saved.snapshot()))
    assert restored.level == 2


def test_an_unknown_level_is_refused() -> None:
    later = StoreMachine()
    with pytest.raises(CorruptLog, match="upgrade"):
        later.apply(encode_entry([], LEVEL_MAX + 1), LogPosition(1, 1, 0))
    later.level = LEVEL_MAX + 1
    with pytest.raises(ValueError, match="upgrade"):
        StoreMachine().restore(b"".join(later.snapshot()))
