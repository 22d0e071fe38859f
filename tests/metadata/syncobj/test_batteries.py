"""PySyncObj's data types do what they say, and are what they were after a restart."""

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import pytest

from metadata.syncobj import FAIL_REASON, SyncObjException
from metadata.syncobj.batteries import (
    ReplCounter,
    ReplDict,
    ReplList,
    ReplLockManager,
    ReplPriorityQueue,
    ReplQueue,
    ReplSet,
)
from tests.metadata.syncobj.conftest import Answers, Nothing, Start, take_snapshot
from tests.metadata.syncobj.values import types

Step = tuple[Any, ...]
"""A method, its arguments, and last what it returns, or the type of what it raises."""


class Case(NamedTuple):
    """What is done to an object, and what it says afterwards."""

    make: Callable[[], Any]
    steps: list[Step]
    reads: list[Step]


CASES = {
    "counter": Case(
        ReplCounter,
        [("set", 42, 42), ("add", 10, 52), ("sub", 20, 32), ("inc", 33), ("add", 0.5, 33.5)],
        [("get", 33.5)],
    ),
    "list": Case(
        ReplList,
        [
            *(("reset", [3, 1, 2], None), ("append", 5, None), ("extend", [9, 7], None)),
            *(("insert", 1, 4, None), ("set", 0, 8, None), ("__setitem__", 2, 6, AttributeError)),
            *(("pop", 7), ("pop", 0, 8), ("pop", 70, IndexError)),
            *(("remove", 1, None), ("remove", 1, ValueError), ("sort", None)),
            *(("append", (1, [2]), None), ("reset", (1,), AssertionError)),
        ],
        [
            *(("rawData", [2, 4, 5, 9, (1, [2])]), ("index", 5, 2), ("count", 9, 1)),
            *(("get", 0, 2), ("__getitem__", 4, (1, [2])), ("__len__", 5)),
        ],
    ),
    "dict": Case(
        ReplDict,
        [
            *(("reset", {1: 1, "1": "one"}, None), ("set", (1, 2), {3}, None)),
            *(("__setitem__", b"1", None, None), ("setdefault", 1, 5, 1), ("setdefault", 2, 5, 5)),
            *(("update", {6: 7, 2: 8}, None), ("pop", 6, 7), ("pop", 6, None), ("pop", 6, 0, 0)),
            ("set", [], 1, TypeError),
        ],
        [
            ("rawData", {1: 1, "1": "one", (1, 2): {3}, b"1": None, 2: 8}),
            *(("get", 9, None), ("get", 9, 1, 1), ("__getitem__", "1", "one"), ("__len__", 5)),
            *(("__contains__", (1, 2), True), ("__contains__", 6, False)),
        ],
    ),
    "set": Case(
        ReplSet,
        [
            *(("reset", {1, 4}, None), ("add", 10, None), ("remove", 1, None)),
            *(("remove", 1, KeyError), ("discard", 1, None), ("pop", 4), ("pop", 10)),
            *(("pop", KeyError), ("update", {9, (2, 3)}, None), ("add", frozenset([1]), None)),
        ],
        [("rawData", {9, (2, 3), frozenset([1])}), ("__len__", 3), ("__contains__", 9, True)],
    ),
    "queue": Case(
        lambda: ReplQueue(3),
        [
            *(("put", (1, 2), True), ("put", 33, True), ("put", 14, True), ("put", 19, False)),
            *(("get", (1, 2)), ("get", 33), ("get", 14), ("get", None), ("get", -1, -1)),
            *(("put", 1, True), ("put", 2, True), ("put", 3, True)),
        ],
        [("full", True), ("empty", False), ("qsize", 3), ("__len__", 3)],
    ),
    "priority queue": Case(
        lambda: ReplPriorityQueue(4),
        [
            *(("put", (3, "c"), True), ("put", (1, "a"), True), ("put", (9, "z"), True)),
            *(("put", (2, "b"), True), ("put", (0, ""), False), ("get", (1, "a"))),
            *(("put", (2, "a"), True), ("get", (2, "a")), ("get", (2, "b")), ("put", 1, TypeError)),
        ],
        [("full", False), ("empty", False), ("qsize", 3)],
    ),
}


def do(target: Any, steps: list[Step], **how: Any) -> None:
    for name, *arguments, expected in steps:
        if isinstance(expected, type) and issubclass(expected, Exception):
            with pytest.raises(expected):
                getattr(target, name)(*arguments, **how)
        else:
            assert types(getattr(target, name)(*arguments, **how)) == types(expected), name


@pytest.mark.parametrize("saved", [False, True], ids=["log", "snapshot"])
@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_methods(start: Start, case: Case, saved: bool) -> None:
    """With a restart in between, and one behind it."""
    half = len(case.steps) // 2
    for steps in (case.steps[:half], case.steps[half:]):
        target, nothing = case.make(), Nothing()
        program = start(target, nothing)
        do(target, steps, sync=True)
        if saved:
            take_snapshot(program, nothing)
    again = case.make()
    start(again, Nothing())
    assert types(again._serialize()) == types(target._serialize())
    do(again, case.reads)


@pytest.fixture
def lock_of(start: Start) -> Iterator[Callable[[str], ReplLockManager]]:
    """Starts the program as somebody with this name."""
    managers = []

    def lock_of(name: str) -> ReplLockManager:
        managers.append(ReplLockManager(30.0, selfID=name))
        start(managers[-1])
        return managers[-1]

    yield lock_of
    for manager in managers:
        manager.destroy()


def test_locks(lock_of: Callable[[str], ReplLockManager]) -> None:
    """Held by one program, in the way of another, which gets them once they are released."""
    first = lock_of("first")
    assert first.tryAcquire("lock", sync=True) and first.isAcquired("lock")
    second = lock_of("second")
    assert not second.tryAcquire("lock", sync=True) and not second.isAcquired("lock")
    second.release("lock", sync=True)
    first = lock_of("first")
    assert first.isAcquired("lock")
    first.release("lock", sync=True)
    answers = Answers()
    lock_of("second").tryAcquire("lock", callback=answers)
    assert answers.next() == (True, FAIL_REASON.SUCCESS)


def test_an_object_belongs_to_one_program(start: Start) -> None:
    """Its state would be added to what the log makes of it."""
    counter = ReplCounter()
    start(counter)
    counter.inc(sync=True)
    with pytest.raises(SyncObjException, match="create a new one"):
        start(counter)
