"""The driver of coroutines, and the pauses between retries."""

import gc

import pytest

from raftlog.backoff import Backoff, pause_after
from raftlog.boundary import PAUSE_US, watching
from raftlog.tasks import Call, Task, Wakeup, run, sleep
from raftlog.testing.reactor import VirtualReactor


@pytest.fixture
def clock():
    return VirtualReactor(1)


def test_pauses_double_up_to_a_limit():
    backoff = Backoff(2, 9)
    assert [backoff.next() for _ in range(5)] == [2, 4, 8, 9, 9]
    backoff.reset()
    assert (backoff.next(), pause_after(0, 2, 9), pause_after(10**9, 0.5, 9.0)) == (2, 0, 9)


def test_immediate_answers_need_no_stack_and_count_once():
    async def work():
        return sum([await Call(lambda done: (done(1), done(7))) for _ in range(5000)])

    results = []
    run(work(), results.append, KeyError)
    assert results == [5000]


@pytest.mark.parametrize("begin", [lambda done: done(KeyError()), lambda done: {}[done(1)]])
def test_only_an_expected_error_is_a_result(begin):
    async def work():
        await Call(begin)

    results = []
    run(work(), results.append, KeyError)
    with pytest.raises(KeyError):
        run(work(), results.append, ValueError)
    assert [type(each) for each in results] == [KeyError]


@pytest.mark.parametrize("end", ["leadership", "cancel", "own cancel"])
def test_nothing_runs_after_the_end(clock, end):
    reactor, seen, leads = clock.process("p"), [], [True]

    async def work():
        if end == "own cancel":
            task.cancel()
            await Call(seen.append)
        await sleep(reactor, 1000)
        seen.append("too late")

    task = Task(
        reactor, "x", work, as_long_as=lambda: any(leads), on_end=lambda: seen.append("end")
    )
    clock.run_until(clock.now_us() + 500)
    (leads.clear if end == "leadership" else task.cancel)()
    clock.run_until(clock.now_us() + 5000)
    assert seen == ["end"]


def test_work_begins_again_after_a_contained_exception(clock):
    reactor, began = clock.process("p"), []

    async def work():
        began.append(reactor.now_us())
        await sleep(reactor, 0)
        return began[1]

    with watching(expected="duty x") as contained:
        Task(reactor, "x", work)
        clock.run_until(clock.now_us() + 3 * PAUSE_US)
    assert (len(contained), len(began), began[1] - began[0]) == (1, 2, PAUSE_US)


def test_a_wakeup_is_neither_lost_nor_repeated(clock):
    reactor, woken = clock.process("p"), []
    wakeup, start_us = Wakeup(reactor), reactor.now_us()

    async def work():
        for timeout_us in (None, 100, 1000, None):
            await wakeup.wait(timeout_us)
            woken.append(reactor.now_us() - start_us)

    wakeup.set()
    reactor.call_at(start_us + 300, wakeup.set)
    Task(reactor, "x", work)
    clock.run_until(clock.now_us() + 5000)
    assert woken == [0, 100, 300]


@pytest.mark.parametrize("raiser", ["the work", "a call"])
def test_an_exception_keeps_nothing_of_the_caller(raiser):
    async def work():
        if raiser == "a call":
            await Call(lambda done: {}["absent"])
        raise KeyError

    def handle(view):
        run(work(), lambda error: None, KeyError)

    received = bytearray(b"request")
    gc.disable()
    try:
        handle(memoryview(received))
        received.clear()  # This raises BufferError while a view exists.
    finally:
        gc.enable()
    assert not received
