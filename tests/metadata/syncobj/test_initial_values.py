"""A new release's initial values do not change an acknowledged state."""

from functools import partial

import pytest

from metadata.syncobj import (
    SyncObj,
    SyncObjConf,
    SyncObjException,
    initial_values,
    replicated_sync,
    state_file,
)
from metadata.syncobj.objects import REPLACE, ObjectTable, encode_arguments
from raftlog import free_ports
from raftlog.addresses import split
from tests.kits.live.waiting import wait_for
from tests.metadata.syncobj.conftest import PATIENCE_S, Answers, Nothing, take_snapshot


class Account(SyncObj):
    def __init__(self, *arguments, **initial):
        super().__init__(*arguments)
        vars(self).update(initial)

    @replicated_sync
    def spend(self, name, amount):
        vars(self)[name] -= amount
        return vars(self)[name]

    @replicated_sync
    def drop(self, name):
        delattr(self, name)


def release(**initial):
    return partial(Account, **initial)


@pytest.fixture
def file(tmp_path):
    return tmp_path / "member" / initial_values.FILE_NAME


def test_the_directory_keeps_those_of_each_release(start):
    assert start(kind=release(credit=100)).spend("credit", 30) == 70
    assert start(kind=release(credit=500, bonus=10)).spend("bonus", 3) == 7
    program = start(kind=release(credit=900, bonus=50))
    assert (program.credit, program.bonus) == (70, 7)


@pytest.mark.parametrize("saved", [False, True], ids=["log", "snapshot"])
def test_members_with_and_without_a_snapshot_have_the_same_attributes(start, saved):
    program = start(nothing := Nothing(), kind=release(credit=100, debt=5))
    program.drop("debt")
    if saved:
        take_snapshot(program, nothing)
    for bonus, left in [(10, 7), (50, 4)]:
        program = start(Nothing(), kind=release(credit=100, debt=5, bonus=bonus))
        assert program.spend("bonus", 3) == left
        assert not hasattr(program, "debt")


def test_the_log_has_them_for_a_member_that_joins_later(start, file, monkeypatch):
    monkeypatch.setattr(state_file, "PART_BYTES", 10)
    start(kind=release(credit=100)).spend("credit", 30)
    file.unlink()
    program = start(kind=release(credit=500))
    assert program.credit == 70
    assert not program._SyncObj__objects.not_in_log


def test_a_directory_of_an_earlier_release_opens_as_it_is_and_keeps_them(start, file):
    with pytest.MonkeyPatch.context() as earlier:
        earlier.setattr(ObjectTable, "calls_to_record_initial_values", lambda objects: iter([]))
        start(kind=release(credit=100)).spend("credit", 30)
    file.unlink()
    program = start(kind=release(credit=100), onReady=None)  # It calls before it has caught up.
    assert program.spend("credit", 30) == 40
    program = start(kind=release(credit=500))
    assert program.credit == 40
    log = program._SyncObj__host.store.member.replica.log
    wait_for(lambda: log.snapshot().position.index, PATIENCE_S, "a snapshot for new members")


def test_they_take_no_room_in_the_queue_of_calls(start, monkeypatch):
    monkeypatch.setattr(state_file, "PART_BYTES", 10)
    monkeypatch.setattr("metadata.syncobj.host.BATCH_MAX", 1)
    program = start(kind=release(credit=100, text="x" * 200), commandsQueueSize=2, autoTick=False)
    answers, host = Answers(), program._SyncObj__host
    program.spend("credit", 30, callback=answers)
    wait_for(lambda: program.doTick(0) or host._under_way, PATIENCE_S, "the first write")
    program.spend("credit", 30, callback=answers)
    wait_for(lambda: program.doTick(0) or answers._heard.qsize() == 2, PATIENCE_S, "the answers")
    assert [answers.next(), answers.next()] == [(70, 0), (40, 0)]


def test_a_damaged_file_is_named(start, file):
    start(kind=release(credit=100))
    file.write_bytes(file.read_bytes()[:-1])
    program = start(kind=release(credit=500), onReady=None)
    with pytest.raises(SyncObjException, match="initial-values is damaged"):
        wait_for(program.waitReady, PATIENCE_S, "the member's end")


def test_a_directory_that_has_never_been_a_member_takes_new_ones(tmp_path):
    for own in ({"self": {"credit": b"1"}}, {"self": {"credit": b"5"}}):
        assert initial_values.recorded_in(str(tmp_path), own, sync=False).first == own


@pytest.fixture
def pair():
    """Starts two members in the working directory, with these initial values. A function gets
    the member's address."""
    addresses, programs = [f"127.0.0.1:{port}" for port in free_ports.pick(2)], []

    def pair(*initial):
        while programs:
            programs.pop().destroy_synchronous()
        for address, own in zip(addresses, initial, strict=False):
            own = {name: each(address) if callable(each) else each for name, each in own.items()}
            programs.append(Account(address, addresses, SyncObjConf(fsync=False), **own))
        return programs

    yield pair
    pair()


@pytest.mark.parametrize("me", [str, lambda address: split(address)[1]], ids=["address", "port"])
def test_a_new_cluster_refuses_each_members_own_address(pair, me):
    for program in pair({"me": me, "credit": 9}, {"me": me, "credit": 9}):
        with pytest.raises(SyncObjException, match=r"values of self\.me, .* before that call"):
            program.spend("credit", 1, timeout=PATIENCE_S)
    first, _ = pair({"me": "127.0.0.1", "credit": 5}, {"me": "127.0.0.1", "credit": 5})
    assert first.spend("credit", 1, timeout=PATIENCE_S) == 4


def test_a_new_cluster_with_other_differences_starts_and_each_member_warns(pair):
    programs = pair(
        {"started": 1.5, "map": {1: 0, 2: 0}, "credit": 9},
        {"started": 2.5, "map": {2: 0, 1: 0}, "credit": 9},
    )
    for program in programs:  # without a call, so that the log has no record
        warned = program._SyncObj__objects._warned
        wait_for(partial({"self.started"}.__eq__, warned), PATIENCE_S, "the warning")
    assert programs[0].spend("credit", 1, timeout=PATIENCE_S) == 8


class Plain:
    def __init__(self, credit):
        self.credit = credit

    def _serialize(self):
        return dict(vars(self))

    def _deserialize(self, data):
        vars(self).update(data)


def table_of(target):
    table = ObjectTable()
    table.add("self", target)
    table.note_initial_values()
    return table


def test_no_further_part_is_sent_once_the_log_has_a_record(monkeypatch):
    monkeypatch.setattr(state_file, "PART_BYTES", 10)
    table = table_of(Plain(1))
    parts = iter(table.calls_to_record_initial_values())
    table.call([next(parts), *table_of(Plain(2)).calls_to_record_initial_values()])
    assert not [*parts]


def test_an_object_that_loads_its_own_state_gets_all_attributes():
    class Strict(Plain):
        debt = 0

        def _deserialize(self, data):
            self.credit, self.debt = data["credit"], data["debt"]

    target = Strict(500)
    target.debt = 5
    first = initial_values.encoded({"self": {"credit": 100}})
    added = initial_values.encoded({"self": {"debt": 7}})
    table = table_of(target)
    table.begin_from(initial_values.Recorded(first, added))
    assert (target.credit, target.debt) == (100, 7)
    table.restore(table_of(Plain(70)).captured())
    assert (target.credit, target.debt) == (70, 7)


def test_the_first_whole_record_counts(monkeypatch):
    monkeypatch.setattr(state_file, "PART_BYTES", 10)
    first, second = ([*table_of(Plain(n)).calls_to_record_initial_values()] for n in (101, 102))
    table_of(target := Plain(103)).call([*second[:-1], *first, second[-1]])
    assert target.credit == 101


@pytest.mark.parametrize("how", ["restore", "snapshot"])
def test_a_record_does_not_replace_a_state_that_was_loaded(how):
    table = table_of(target := Plain(1))
    if how == "snapshot":
        table.restore(table_of(Plain(70)).captured())
    else:
        parts = enumerate([state_file.encode(0, {"self": {"credit": 70}}), b""])
        table.call([(REPLACE, encode_arguments(part, {})) for part in parts])
    table.call([*table_of(Plain(2)).calls_to_record_initial_values()])
    assert target.credit == 70


@pytest.mark.parametrize(
    ("place", "mistake", "test"),
    [
        (
            "metadata.syncobj.host.recorded_in",
            lambda directory, own, sync: initial_values.Recorded(own, {}),
            lambda start, *_: test_the_directory_keeps_those_of_each_release(start),
        ),
        (
            "metadata.syncobj.objects.ObjectTable.calls_to_record_initial_values",
            lambda objects: iter([]),
            test_the_log_has_them_for_a_member_that_joins_later,
        ),
    ],
    ids=["the directory does not keep them", "the log does not have them"],
)
def test_a_mutant_is_caught(place, mistake, test, start, file, monkeypatch):
    monkeypatch.setattr(place, mistake)
    with pytest.raises(AssertionError):
        test(start, file, monkeypatch)
