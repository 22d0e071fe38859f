"""Programs that tick by themselves: everything happens in the thread that calls `doTick`."""

import asyncio
import signal
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

import pytest

from metadata.syncobj import FAIL_REASON, SyncObj, SyncObjException, replicated
from tests.metadata.syncobj.conftest import PATIENCE_S, Start

SEEN: set[int] = set()
"""Threads in which methods ran."""


class Seen(SyncObj):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.calls = 0
        self.ticks = 0

    @replicated
    def call(self) -> int:
        SEEN.add(threading.get_ident())
        self.calls += 1
        return self.calls

    def _onTick(self, timeToWait: float = 0.0) -> None:
        self.ticks += 1
        super()._onTick(timeToWait)


def tick_until(program: SyncObj, condition: Callable[[], object]) -> None:
    end = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < end
        program.doTick(0.05)


def test_methods_and_callbacks_run_in_the_thread_that_ticks(start: Start) -> None:
    program = start(kind=Seen, autoTick=False)
    SEEN.clear()
    heard: list[Any] = []
    tick_until(program, program.isReady)
    program.call(callback=lambda *what: heard.append((*what, threading.get_ident())))
    assert heard == []
    tick_until(program, lambda: heard)
    assert heard == [(1, FAIL_REASON.SUCCESS, threading.get_ident())]
    assert {threading.get_ident()} == SEEN
    assert program.ticks > 0


def test_the_program_is_ready_from_the_call_of_on_ready(start):
    seen = []
    program = start(kind=Seen, autoTick=False, onReady=lambda: seen.append(program.isReady()))
    host = program._SyncObj__host
    ready, early = host._ready, []

    def catch_up():
        ready()
        early.append(program.isReady() and not seen)

    host._ready = catch_up
    tick_until(program, lambda: seen and early)
    assert (early, seen) == ([False], [True])


def test_no_thread_starts_before_the_first_tick_so_that_the_program_may_fork(start):
    threads = set(threading.enumerate())
    program = start(kind=Seen, autoTick=False)
    assert not program.isReady()
    assert set(threading.enumerate()) <= threads


def test_calls_fail_if_the_program_ends_before_its_first_tick(start):
    program, reasons = start(kind=Seen, autoTick=False), []
    program.call(callback=lambda result, reason: reasons.append(reason))
    program.destroy()
    assert reasons == [FAIL_REASON.REQUEST_DENIED]


def test_what_cannot_be_done_in_that_thread(start: Start) -> None:
    program = start(kind=Seen, autoTick=False)
    tick_until(program, program.isReady)
    with pytest.raises(SyncObjException, match="use a callback instead"):
        program.call(sync=True)
    refused: list[str] = []

    def tick_elsewhere() -> None:
        try:
            program.doTick()
        except RuntimeError as error:
            refused.append(str(error))

    other = threading.Thread(target=tick_elsewhere)
    other.start()
    other.join()
    assert refused == ["doTick must always be called in the same thread"]


def test_other_threads_may_wait_while_one_ticks(start: Start) -> None:
    program = start(kind=Seen, autoTick=False)
    results: list[int] = []
    waits = threading.Thread(target=lambda: results.append(program.call(sync=True)))
    waits.start()
    tick_until(program, lambda: results)
    waits.join()
    assert results == [1]


def test_a_program_that_ticks_by_itself_has_no_use_for_doTick(start: Start) -> None:
    program = start(kind=Seen)
    with pytest.raises(SyncObjException, match="autoTick=False"):
        program.doTick()
    ticked = threading.Event()
    program.addOnTickCallback(ticked.set)
    assert ticked.wait(PATIENCE_S)
    program.removeOnTickCallback(ticked.set)
    assert program.ticks > 0


def test_a_tick_that_raises_does_not_end_the_program(start: Start) -> None:
    program, ticks = start(kind=Seen), threading.Semaphore(0)

    def fail() -> None:
        ticks.release()
        raise RuntimeError("of the program")

    program.addOnTickCallback(fail)
    assert ticks.acquire(timeout=PATIENCE_S)
    assert ticks.acquire(timeout=PATIENCE_S)
    assert program.call(sync=True) == 1


def test_ctrl_c_reaches_the_program_and_spares_the_member(start: Start) -> None:
    handler = signal.getsignal(signal.SIGINT)
    program = start(kind=Seen, autoTick=False)
    tick_until(program, program.isReady)
    assert signal.getsignal(signal.SIGINT) is handler
    program.call(callback=lambda result, reason: signal.raise_signal(signal.SIGINT))
    with pytest.raises(KeyboardInterrupt):
        tick_until(program, lambda: False)
    program.call()
    tick_until(program, lambda: program.calls == 2)


def test_signals_of_an_asyncio_program_reach_it(start: Start) -> None:
    async def main() -> None:
        stop = asyncio.Event()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
        program = start(kind=Seen, autoTick=False)
        program.call(callback=lambda result, reason: signal.raise_signal(signal.SIGTERM))
        async with asyncio.timeout(PATIENCE_S):
            while not stop.is_set():
                program.doTick(0)
                await asyncio.sleep(0)

    asyncio.run(main())


def test_a_member_that_outlives_an_asyncio_loop_leaves_the_generator_hooks_alone(start):
    hooks = sys.get_asyncgen_hooks()
    program = start(kind=Seen, autoTick=False)

    async def main():
        tick_until(program, program.isReady)

    asyncio.run(main())
    program.destroy_synchronous()
    assert sys.get_asyncgen_hooks() == hooks
