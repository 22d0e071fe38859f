"""The model of a directory: changes are durable in order, and lost from the end."""

import pytest

from raftlog.ready import Ready, SnapshotInstall
from raftlog.testing.invariants.directory import Change, DirectoryModel, Image
from raftlog.testing.invariants.history import Violation
from raftlog.testing.simulation.machine import OPERATION, SimMachine
from raftlog.types import (
    ZERO_POSITION,
    Configuration,
    Entry,
    EntryKind,
    HardState,
    LogPosition,
    ReplicaId,
    SnapshotMeta,
)

ME = ReplicaId(1, bytes(16))
BIRTH = SnapshotMeta(ZERO_POSITION, Configuration((ME,)))


def entries(first: int, last: int, term: int = 1) -> list[Entry]:
    return [
        Entry(index, term, EntryKind.DATA, index - 1, 1, b"%d" % index)
        for index in range(first, last + 1)
    ]


def meta(index: int, term: int = 1) -> SnapshotMeta:
    return SnapshotMeta(LogPosition(index, term, index), BIRTH.configuration)


def image(first: int, last: int, snapshot: SnapshotMeta = BIRTH) -> Image:
    found = Image(snapshot)
    found.entries = entries(first, last)
    return found


def write(model: DirectoryModel, number: int, first: int, last: int) -> None:
    model.decided(Ready(number, must_store=True, entries=entries(first, last)), trusted=0)


def test_an_image_refuses_gaps_and_cuts_below_its_snapshot() -> None:
    found = Image(BIRTH)
    with pytest.raises(AssertionError, match="append"):
        found.append(entries(2, 3))
    found.apply(Change(1, install=meta(9)))
    with pytest.raises(AssertionError, match="truncation"):
        found.truncate(9)


def test_only_what_is_stored_is_durable() -> None:
    model = DirectoryModel(BIRTH)
    write(model, 1, 1, 3)
    write(model, 2, 4, 5)
    model.stored(1)
    assert model.durable.last_index == 3
    assert model.visible.last_index == 5


@pytest.mark.parametrize("last", range(7))
def test_a_crash_leaves_what_is_durable_and_some_of_the_rest(last: int) -> None:
    model = DirectoryModel(BIRTH)
    write(model, 1, 1, 3)
    model.stored(1)
    write(model, 2, 4, 5)
    write(model, 3, 6, 6)
    if last in (3, 5, 6):
        assert model.recovered(image(1, last)) == {3: 2, 5: 1, 6: 0}[last]
        assert model.durable.last_index == model.visible.last_index == last
    else:
        with pytest.raises(Violation, match="what was durable is recovered"):
            model.recovered(image(1, last))


def test_a_snapshot_of_its_own_is_found_or_not() -> None:
    for found in (image(1, 6), image(5, 6, meta(4))):
        model = DirectoryModel(BIRTH)
        write(model, 1, 1, 6)
        model.stored(1)
        model.compacted(meta(4))
        model.recovered(found)


def test_a_snapshot_of_the_leader_may_leave_a_log_that_was_cut_for_it() -> None:
    chunk = SnapshotInstall(ME, meta(5, 2), 0, b"", done=True)
    ready = Ready(2, must_store=True, snapshot=chunk, hard_state=HardState(2, None))
    for found, state in ((image(1, 4), 2), (Image(meta(5, 2)), 2), (image(1, 6), 0)):
        model = DirectoryModel(BIRTH)
        write(model, 1, 1, 6)
        model.stored(1)
        model.decided(ready, trusted=0)
        found.hard_state = HardState(state, None)
        model.recovered(found)


def test_the_machine_survives_its_snapshot() -> None:
    machine, copy = SimMachine(), SimMachine()
    where = LogPosition(1, 1, 1)
    assert [machine.apply(OPERATION.pack(number, 2), where) for number in (7, 8)] == [0, 2]
    copy.restore(b"".join(machine.snapshot()))
    assert copy.apply(OPERATION.pack(9, 1), where) == 4
    assert machine.apply(OPERATION.pack(9, 1), where) == 4
    assert copy.digest == machine.digest
    assert list(copy.operations) == [7, 7, 8, 8, 9]
