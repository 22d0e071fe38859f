"""Calls of replicated methods: who hears what they come to, and what they may consist of."""

import asyncio
import enum
import os
import threading
from collections import namedtuple
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from metadata.syncobj import (
    FAIL_REASON,
    ResultLost,
    SyncObj,
    SyncObjException,
    replicated,
    replicated_sync,
    values,
)
from metadata.syncobj.batteries import ReplDict
from metadata.syncobj.objects import LOST_RESULT
from tests.kits.live.waiting import wait_for
from tests.metadata.syncobj.conftest import PATIENCE_S, Answers, Nothing, Start, take_snapshot


class Bank(SyncObj):
    """A program's own class."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.money = 0
        self.log: list[Any] = []

    @replicated
    def add(self, amount: int, *, why: str = "") -> int:
        self.log.append((amount, why))
        self.money += amount
        return self.money

    @replicated_sync
    def add_at_once(self, amount: int) -> int:
        self.money += amount
        return self.money

    @replicated
    def twice(self, amount: int) -> Any:
        """Calls another, as programs do that know PySyncObj or do not."""
        self.add(amount, why="first", sync=True, timeout=1.0)
        return self.add(amount, _doApply=True), self.add_at_once(0)

    @replicated
    def fail(self, name: str) -> None:
        self.money += 1
        raise ERRORS[name]


class OutOfMoney(Exception):
    pass


class Unspeakable(Exception):
    def __str__(self) -> str:
        raise AttributeError("no text")


ERRORS = {
    "KeyError": KeyError(("a", 1)),
    "FileNotFoundError": FileNotFoundError(2, "no such file"),
    "OutOfMoney": OutOfMoney("by", 5),
    "ValueError": ValueError("\udcff"),
    "UnicodeEncodeError": UnicodeEncodeError("utf-8", "\ud800", 0, 1, "surrogates"),
    "ExceptionGroup": ExceptionGroup("several", [ValueError(1)]),
    "SystemExit": SystemExit(3),
    "Unspeakable": Unspeakable(object()),
}


def test_who_hears_the_result(start: Start) -> None:
    bank, answers = start(kind=Bank), Answers()
    assert bank.add(1) is None
    assert bank.add(2, why="because", callback=answers, sync=True) is None
    assert answers.next() == (3, FAIL_REASON.SUCCESS)
    assert bank.add(3, sync=True, timeout=30.0) == 6
    assert bank.add_at_once(4) == 10
    assert bank.add_at_once(5, sync=False) is None
    assert bank.add_at_once(0) == 15
    assert start(kind=Bank).money == 15
    assert bank.log == [(1, ""), (2, "because"), (3, "")]


@pytest.mark.parametrize("name", ERRORS)
def test_whoever_calls_hears_what_a_method_raises(start: Start, name: str) -> None:
    """And it stops nobody else, neither now nor after a restart."""
    bank, answers, error = start(kind=Bank), Answers(), ERRORS[name]
    bank.fail(name, callback=answers)
    heard, reason = answers.next()
    assert reason == FAIL_REASON.REQUEST_DENIED
    with pytest.raises(type(heard)) as raised:
        bank.fail(name, sync=True)
    assert raised.value.args == heard.args
    assert type(heard) is type(error) or heard.args[0] == name
    assert bank.add(1, sync=True) == 3
    assert start(kind=Bank).money == 3


def test_a_callback_that_raises_is_no_affair_of_the_member(start: Start) -> None:
    bank = start(kind=Bank)
    bank.add(1, callback=lambda result, reason: 1 / 0)
    assert bank.add(1, sync=True) == 2


def test_a_method_that_another_one_calls_is_part_of_its_command(start: Start) -> None:
    bank = start(kind=Bank)
    assert bank.twice(5, sync=True) == (10, 10)
    assert (bank.raftLastApplied, bank.log) == (1, [(5, "first"), (5, "")])
    assert start(kind=Bank).money == 10


def test_a_method_is_not_carried_out_on_one_member_alone(start: Start) -> None:
    bank = start(kind=Bank)
    with pytest.raises(SyncObjException, match="add: _doApply"):
        bank.add(1, _doApply=True)
    assert bank.money == 0


# --- classes that inherit from each other


class Counted(ReplDict):  # type: ignore[misc]
    """Methods that go on to those they override."""

    def __init__(self) -> None:
        super().__init__()
        self.calls = 0

    @replicated
    def set(self, key: Any, value: Any) -> int:
        self.calls += 1
        super().set(key, value)
        return self.calls

    @replicated
    def pop(self, key: Any, default: Any = None) -> Any:
        return "popped", super().pop(key, default)

    def update(self, other: Any, **how: Any) -> None:
        """Not replicated itself."""
        super().update({key.lower(): value for key, value in other.items()}, **how)


class CountedTwice(Counted):
    @replicated
    def set(self, key: Any, value: Any) -> Any:
        return super().set(key, value), super(Counted, self).set(key, -value)


class Careful(Bank):
    @replicated
    def add(self, amount: int, *, why: str = "") -> int:
        return super().add(max(amount, 0), why=why) if amount < 100 else -1


def test_methods_that_override_others(start: Start) -> None:
    counted, twice = Counted(), CountedTwice()
    bank = start(counted, twice, kind=Careful)
    assert counted.set("a", 1, sync=True) == 1
    assert counted.pop("a", sync=True) == ("popped", 1)
    counted.update({"B": 2}, sync=True)
    assert counted.rawData() == {"b": 2}
    assert twice.set("c", 3, sync=True) == (1, None)
    assert twice.rawData() == {"c": -3}
    assert (bank.add(-5, sync=True), bank.add(5, sync=True), bank.add(500, sync=True)) == (0, 5, -1)
    assert bank.raftLastApplied == 7


# --- what cannot be


Point = namedtuple("Point", "x y")


class Colour(enum.Enum):
    RED = 1


@pytest.mark.parametrize(
    "value", [Colour.RED, Point(1, 2), object(), len], ids=lambda value: type(value).__name__
)
def test_arguments_that_cannot_be_replicated_are_refused_at_the_call(
    start: Start, value: Any
) -> None:
    things = ReplDict()
    program = start(things)
    for how in ({}, {"sync": True}, {"callback": print}):
        with pytest.raises(TypeError, match=f"{type(value).__name__} cannot be replicated"):
            things.set("key", [value], **how)
    things.set("key", 1, sync=True)
    assert program.raftLastApplied == 1


def test_waiting_in_the_thread_that_carries_out_calls_is_an_error(start: Start) -> None:
    bank, answers = start(kind=Bank), Answers()

    def heard(result: Any, reason: int) -> None:
        try:
            bank.add(1, sync=True)
        except SyncObjException as error:
            answers(str(error))

    bank.add(1, callback=heard)
    assert "use a callback instead" in answers.next()[0]
    assert bank.add(1, sync=True) == 2


def test_calls_of_a_program_that_has_ended_are_refused(start: Start) -> None:
    bank, answers = start(kind=Bank), Answers()
    start.end()
    bank.add(1, callback=answers)
    assert answers.next() == (None, FAIL_REASON.REQUEST_DENIED)
    with pytest.raises(SyncObjException) as refused:
        bank.add(1, sync=True)
    assert refused.value.errorCode == FAIL_REASON.REQUEST_DENIED


def test_a_process_that_was_forked_from_a_member_is_told(start: Start) -> None:
    """The loop's thread is not there: it would wait for ever."""
    bank = start(kind=Bank)
    child = os.fork()
    if not child:
        try:
            bank.add(1, sync=True)
        except BaseException as error:
            os._exit(0 if "create the SyncObj after forking" in str(error) else 3)
        os._exit(2)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0


def test_a_queue_that_is_full(start: Start) -> None:
    answers = Answers()
    program = start(kind=Bank, commandsQueueSize=1)

    def heard(result: Any, reason: int) -> None:
        """No other is answered before it returns."""
        program.add(1, callback=answers)
        program.add(1, callback=answers)

    program.add(1, callback=heard)
    assert answers.next() == (None, FAIL_REASON.QUEUE_FULL)
    assert answers.next() == (2, FAIL_REASON.SUCCESS)


def test_iterating_over_what_one_changes(start: Start) -> None:
    """In the thread that carries out calls none of them is carried out meanwhile."""
    things, answers = ReplDict(), Answers()
    start(things)
    things.update(dict.fromkeys(range(100)), sync=True)

    def heard(result: Any, reason: int) -> None:
        for key in things.rawData():
            things.pop(key)
        things.clear(callback=answers)
        answers(len(things))

    things.set("key", 1, callback=heard)
    assert answers.next() == (101,)
    assert answers.next() == (None, FAIL_REASON.SUCCESS)
    assert len(things) == 0


class Loose(SyncObj):
    """Its state may become what cannot be replicated."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.colour: Any = None

    @replicated_sync
    def paint(self, red: bool) -> Any:
        self.colour = Colour.RED if red else None
        return nested(60 if red else 59)


def nested(depth: int) -> Any:
    return [nested(depth - 1)] if depth else []


def test_state_that_cannot_be_replicated_ends_nothing(
    start: Start, monkeypatch: pytest.MonkeyPatch, logged: Callable[[str], bool]
) -> None:
    monkeypatch.setattr("metadata.syncobj.objects.COMPARED_AFTER", 3)
    program = start(kind=Loose)
    program._SyncObj__host.store.member.replica._snapshots._max_entries = 1
    with pytest.raises(TypeError, match=r"self\.colour: Colour cannot be replicated"):
        program.paint(True)
    program.paint(False)
    with pytest.raises(ResultLost, match="was applied"):
        program.paint(True)
    assert program.colour is Colour.RED
    assert program.paint(False) == nested(59)
    assert logged("an object cannot be compared")

    def is_noticed() -> bool:
        program.paint(True, sync=False)
        return logged("no snapshot was taken, and the log grows")

    wait_for(is_noticed, PATIENCE_S, "a snapshot that is due")
    program.paint(False)
    assert start(kind=Loose).paint(False) == nested(59)


def test_a_lost_result_is_no_refusal_and_is_as_long_as_in_earlier_releases(start: Start) -> None:
    program, answers = start(kind=Loose), Answers()
    for _ in range(2):
        program.paint(False)
    program.paint(True, callback=answers)
    error, reason = answers.next()
    assert (type(error), reason) == (ResultLost, FAIL_REASON.UNKNOWN_OUTCOME)
    assert len(values.encode(LOST_RESULT)) == len(values.encode([None]))


def test_as_many_arguments_as_fit(start: Start) -> None:
    things = ReplDict()
    start(things)
    many = [0] * 1_000_000
    things.set("many", many, sync=True)
    things.set("deep", tuple_of(60), sync=True)
    assert things.get("many") == many
    assert things.get("deep") == tuple_of(60)


def tuple_of(depth: int) -> Any:
    return (tuple_of(depth - 1),) if depth else ()


class Waits(SyncObj):
    """Waits in its constructor, as programs do."""

    def __init__(self, *arguments: Any, late: bool = False) -> None:
        self.lock = threading.Lock()  # not replicated
        super().__init__(*arguments)
        self.early = 1
        wait_for(self.isReady, PATIENCE_S, "the members")
        if late:
            self.late = 1


def test_constructors(start: Start) -> None:
    assert start(kind=Waits).early == 1
    with pytest.raises(SyncObjException, match="late: set in the constructor after"):
        start(kind=partial(Waits, late=True))
    with pytest.raises(TypeError, match=r"self\.lock: lock .* before super\(\).__init__\(\)"):
        start(kind=Locked)


class Locked(SyncObj):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.lock = threading.Lock()


class Odd(SyncObj):
    """Raises what is no ordinary exception."""

    thing: int

    @replicated_sync
    def fail(self, how: str) -> None:
        if how == "cancelled":
            raise asyncio.CancelledError
        raise Untold

    @replicated_sync
    def forget(self) -> None:
        if hasattr(self, "thing"):
            del self.thing
        else:
            self.thing = 1


class Untold(Exception):
    @property
    def args(self) -> Any:  # type: ignore[override]
        raise RuntimeError


@pytest.mark.parametrize("how", ["cancelled", "untold"])
def test_odd_exceptions_end_nothing(start: Start, how: str) -> None:
    program = start(kind=Odd)
    with pytest.raises(SyncObjException):
        program.fail(how)
    assert program.raftLastApplied == 1
    program = start(kind=Odd)
    assert program.raftLastApplied == 1


def test_attributes_that_methods_make_and_delete(start: Start) -> None:
    nothing = Nothing()
    program = start(nothing, kind=Odd)
    program.forget()
    take_snapshot(program, nothing)
    nothing = Nothing()
    program = start(nothing, kind=Odd)
    assert program.thing == 1
    program.forget()
    take_snapshot(program, nothing)
    assert not hasattr(start(Nothing(), kind=Odd), "thing")


def test_calls_of_one_thread_are_carried_out_in_their_order(start: Start) -> None:
    things = ReplDict()
    start(things)
    for number in range(5000):
        things.set("key", number)
    things.set("key", "last", sync=True)
    assert things.get("key") == "last"
