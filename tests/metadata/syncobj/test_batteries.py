"""PySyncObj's data types do what they say, and are what they were after a restart."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from random import Random
from types import SimpleNamespace
from typing import Any, NamedTuple

import pytest

from metadata.syncobj import FAIL_REASON, SyncObjException, replicated, values
from metadata.syncobj.batteries import (
    ReplCounter,
    ReplDict,
    ReplList,
    ReplLockManager,
    ReplPriorityQueue,
    ReplQueue,
    ReplSet,
)
from metadata.syncobj.host import SyncObjHost
from metadata.syncobj.objects import INITIAL_VALUE_DIFFERS
from metadata.syncobj.values import in_order
from tests.kits.live.waiting import wait_for
from tests.metadata.syncobj.conftest import PATIENCE_S, Answers, Nothing, Start, take_snapshot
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


def test_locks_are_renewed_by_the_time_after_which_they_expire(start: Start, logged: Any) -> None:
    for seconds in (1, 3600):
        locks = ReplLockManager(seconds, selfID="me")
        program = start(locks)
        try:
            before = program.raftLastApplied
            wait_for(lambda: program.raftLastApplied > before + 1, PATIENCE_S, "two renewals")  # noqa: B023
        finally:
            locks.destroy()
    assert logged(INITIAL_VALUE_DIFFERS)


@pytest.fixture
def stalling(start: Start) -> Iterator[tuple[ReplLockManager, Any]]:
    """A lock manager, and a context manager in which sent calls are not applied yet."""
    locks, nothing, goes_on = ReplLockManager(3600, selfID="me"), Nothing(), threading.Event()
    program = start(locks, nothing)
    nothing.happens(sync=True)

    @contextmanager
    def stalled() -> Iterator[None]:
        has_stopped = threading.Event()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(SyncObjHost, "give_up", lambda host, asked: None)
            program._SyncObj__host.soon(lambda: has_stopped.set() or goes_on.wait(PATIENCE_S))
            assert has_stopped.wait(PATIENCE_S)
            try:
                yield
            finally:
                goes_on.set()
            nothing.happens(sync=True, timeout=PATIENCE_S)

    yield locks, stalled
    locks.destroy()


def holders(locks: ReplLockManager) -> list[str]:
    return [*locks._consumer()._ReplLockManagerImpl__locks]


def time_out(locks: ReplLockManager, name: str) -> None:
    with pytest.raises(SyncObjException, match="Timeout"):
        locks.tryAcquire(name, sync=True, timeout=0)


def test_an_attempt_that_has_timed_out_holds_nothing(stalling: Any) -> None:
    locks, stalled = stalling
    for name in ("held before", "released before"):
        assert locks.tryAcquire(name, sync=True)
    with stalled():
        locks.release("released before")
        locks.tryAcquire("asked for twice", callback=(answers := Answers()))
        for name in ("new", "new", "held before", "released before", "asked for twice"):
            time_out(locks, name)
    assert answers.next() == (True, FAIL_REASON.SUCCESS)
    kept = ["held before", "asked for twice"]
    wait_for(lambda: holders(locks) == kept, PATIENCE_S, "the releases")
    assert all(map(locks.isAcquired, kept))
    wait_for(lambda: not locks._ReplLockManager__claims, PATIENCE_S, "the end of the claims")


def test_the_release_of_such_an_attempt_is_repeated(stalling: Any) -> None:
    locks, stalled = stalling
    with stalled(), pytest.MonkeyPatch.context() as patch:
        queue = SyncObjHost._queue
        patch.setattr(
            SyncObjHost,
            "_queue",
            lambda host, call: "release" not in call.method and queue(host, call),
        )
        time_out(locks, "lock")
    wait_for(lambda: not holders(locks), PATIENCE_S, "the release")


ELEMENTS = [
    [*range(-20, 300, 7)],
    [f"job-{'é' * (number % 3)}{number}" for number in range(40)],
    [0, 1, True, False, 1.0, 2.5, -3, 2**70, None, "a", "bb", b"a", (1,), (True,), frozenset([1])],
]


@pytest.mark.parametrize("seed", range(6))
def test_pop_takes_the_element_that_sorting_finds(seed: int) -> None:
    """Logs of earlier releases are applied again, so the choice must not change."""
    random, jobs, model = Random(seed), ReplSet(), set[Any]()
    jobs._syncObj = SimpleNamespace(_is_applying=True)
    for step in range(3000):
        usual = ELEMENTS[(seed + step // 1000) % 3]
        some = random.choices(usual if random.random() < 0.97 else random.choice(ELEMENTS), k=4)
        name, arguments = random.choices(
            [
                ("pop", []),
                ("add", some[:1]),
                ("discard", some[:1]),
                ("update", [some]),
                ("clear", []),
            ],
            [30, 30, 20, 10, 0.2],
        )[0]
        if random.random() < 0.01:  # as a replicated method of a subclass may
            for data in (jobs.rawData(), model):
                data.symmetric_difference_update(some[:2])
        if name != "pop":
            getattr(jobs, name)(*arguments, _doApply=True)
            getattr(model, name)(*arguments)
        elif model:
            model.remove(first := in_order(model)[0])
            assert types(jobs.pop(_doApply=True)) == types(first)


def test_pop_does_not_look_at_the_whole_set_again(monkeypatch: pytest.MonkeyPatch) -> None:
    jobs, encoded = ReplSet(), list[Any]()
    jobs.update([(number,) for number in range(1000)], _doApply=True)
    jobs.pop(_doApply=True)
    monkeypatch.setattr(values, "encode", lambda value: encoded.append(value) or b"")
    for number in range(10):
        jobs.add((-1 - number,), _doApply=True)
        jobs.pop(_doApply=True)
    assert len(encoded) == 10


def test_an_object_belongs_to_one_program(start: Start) -> None:
    """Its state would be added to what the log makes of it."""
    counter = ReplCounter()
    start(counter)
    counter.inc(sync=True)
    with pytest.raises(SyncObjException, match="create a new one"):
        start(counter)


def test_a_method_that_looks_at_the_set_before_each_pop_builds_no_index(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Jobs(ReplSet):
        @replicated
        def take(self) -> Any:
            return self.pop() if self.rawData() else None

    monkeypatch.setattr("metadata.syncobj.batteries.SetOrder", None)
    start(jobs := Jobs())
    jobs.update(set(range(10)), sync=True)
    assert [jobs.take(sync=True) for _ in range(11)] == [*range(10), None]
