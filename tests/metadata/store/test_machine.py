"""The whole state machine: entries, leases and snapshots."""

from collections.abc import Iterator
from random import Random
from typing import Any

import pytest

from metadata.store.errors import Refused
from metadata.store.operations import (
    AddMember,
    Compact,
    Delete,
    Expire,
    FoundMembers,
    Grant,
    OpenSession,
    Operation,
    Put,
    Range,
    RemoveMember,
    Revoke,
)
from metadata.store.state import machine as module
from metadata.store.state.machine import StoreMachine, checked_write, encode_entry, encode_write
from metadata.store.state.rows import KEY
from raftlog.errors import CorruptLog
from raftlog.types import ZERO_POSITION
from tests.metadata.store.histories import Histories, dated


class Applied:
    """A machine with what it answered."""

    def __init__(self, machine: StoreMachine) -> None:
        self.machine = machine
        self.answers: list[Any] = []
        machine.on_answer = lambda session, number, answer: self.answers.append(as_lists(answer))

    def apply(self, *writes: bytes) -> list[Any]:
        """The answers to one entry."""
        before = len(self.answers)
        self.machine.apply(encode_entry(writes), ZERO_POSITION)
        return self.answers[before:]

    def do(self, *operations: Operation) -> list[Any]:
        """The values of what is applied in one entry, without a session."""
        return [
            value for _, _, value in self.apply(*[encode_write(0, 0, 0, o) for o in operations])
        ]


def as_lists(value: Any) -> Any:
    return [as_lists(each) for each in value] if isinstance(value, list | tuple) else value


def restored(snapshot: bytes) -> Applied:
    machine = StoreMachine()
    machine.restore(snapshot)
    return Applied(machine)


def drive(machine: Applied, random: Random, first: int, count: int) -> Iterator[bytes]:
    """Apply a history as writes of three sessions, numbered from `first`; some are sent again."""
    sent: list[bytes] = []
    for number, operation in enumerate(Histories(random).history(count), start=first):
        arrived = max(1, number - random.randrange(20))
        operation = dated(operation, machine.machine.keys.revision)
        write = encode_write(random.randint(1, 3), number, arrived, operation)
        try:
            checked_write(write)
        except Refused:
            continue
        sent.append(write)
        for each in (write, random.choice(sent)):
            machine.apply(each)
            yield each


@pytest.mark.parametrize("seed", range(30))
def test_a_restored_machine_goes_on_as_the_others_do(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "SLICE_ITEMS", 3)
    random, original = Random(seed), Applied(StoreMachine())
    original.do(*[OpenSession()] * 3)
    for _ in drive(original, random, 1, 60):
        pass
    at_once = b"".join(original.machine.snapshot())
    snapshot, parts, later = original.machine.snapshot(), list[bytes](), list[bytes]()
    for write in drive(original, random, 61, 60):
        later.append(write)
        parts += [next(snapshot, b"")]
    parts += snapshot
    assert b"".join(parts) == at_once  # what was applied meanwhile is not in it
    again = restored(at_once)
    assert b"".join(again.machine.snapshot()) == at_once
    for write in later:
        again.apply(write)
    assert again.answers == original.answers[-len(later) :]
    present = original.machine.keys.revision
    for revision in range(present + 1):
        assert again.machine.keys.changes(revision) == original.machine.keys.changes(revision)
    for compact in ((), (Compact(present),)):
        again.do(*compact)
        original.do(*compact)
        assert b"".join(again.machine.snapshot()) == b"".join(original.machine.snapshot())


def test_parts_of_a_snapshot_are_cut_by_bytes_too() -> None:
    machine = Applied(StoreMachine())
    machine.do(OpenSession())
    for number in range(1, 11):  # a large answer is kept with each
        machine.do(Put(b"a", b"v" * 200_000))
        machine.apply(encode_write(1, number, 1, Put(b"a", b"v" * 500_000, previous=True)))
    parts = list(machine.machine.snapshot())
    assert max(map(len, parts)) < 2 * module.SLICE_BYTES
    again = restored(b"".join(parts)).machine
    assert again.sessions.answer(1, 10) == machine.answers[-1]
    assert list(again.snapshot()) == parts


def test_a_snapshot_that_is_cut_off_or_of_a_later_release_is_not_read() -> None:
    machine = Applied(StoreMachine())
    machine.do(Put(b"a", b"1"))
    snapshot = b"".join(machine.machine.snapshot())
    with pytest.raises(ValueError, match="ends inside"):
        restored(snapshot[:-1])
    header = module._part([module.LEVEL_MAX + 1])
    with pytest.raises(ValueError, match="levels up to"):
        restored(header)


def test_sessions_opened_in_one_entry_are_different() -> None:
    machine = Applied(StoreMachine())
    one, other = machine.do(OpenSession(), OpenSession())
    assert one != other
    first, second = (encode_write(session, 1, 1, Put(b"a", b"")) for session in (one, other))
    assert [answer[0] for answer in machine.apply(first, second, first)] == [2, 3, 2]


def test_a_lease_ends_with_its_keys_in_one_revision_and_their_order() -> None:
    machine = Applied(StoreMachine())
    heard: list[tuple[int, bool]] = []
    machine.machine.on_lease = lambda lease, granted: heard.append((lease, granted))
    machine.do(Grant(7, 10), Grant(8, 10), Grant(9, 10))
    machine.do(*[Put(key, b"", lease=7) for key in (b"c", b"a", b"b")], Put(b"d", b"", lease=8))
    machine.do(Put(b"b", b"", lease=8), Revoke(7))
    keys = machine.machine.keys
    assert [row[KEY] for row, _ in keys.changes(keys.revision)] == [b"a", b"c"]
    machine.do(Expire([8, 6, 8, 9]))
    assert heard == [(7, True), (8, True), (9, True), (7, False), (8, False), (9, False)]
    assert (len(keys), len(keys.leases)) == (0, 0)


def test_a_deleted_key_leaves_its_lease() -> None:
    machine = Applied(StoreMachine())
    machine.do(Grant(7, 10), Put(b"a", b"", lease=7), Delete(b"a"), Put(b"a", b""), Revoke(7))
    assert machine.do(Range(b"a", count_only=True)) == [[[], False, 1]]


def test_an_entry_of_a_later_release_takes_the_copy_out_of_service() -> None:
    entry = bytearray(encode_entry([encode_write(0, 0, 0, Compact(1))]))
    entry[0] = module.LEVEL_MAX + 1
    with pytest.raises(CorruptLog, match="upgrade"):
        StoreMachine().apply(bytes(entry), ZERO_POSITION)


def test_members_are_part_of_a_snapshot() -> None:
    machine = Applied(StoreMachine())
    machine.do(FoundMembers([[1, b"d" * 16, "a:1"]]), AddMember("b:1"), RemoveMember(2, False))
    again = restored(b"".join(machine.machine.snapshot()))
    assert again.machine.members.listed == machine.machine.members.listed
    assert again.do(AddMember("b:1")) == [3]
