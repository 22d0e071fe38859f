"""A lock ends with its `with` statement, wherever an exception leaves that, and never before."""

import asyncio
import gc
import sys
from contextlib import ExitStack
from itertools import count

import pytest
import trio

from metadata import aio, blocking
from metadata.store.host import leases, threads
from metadata.store.host.statements import Statement
from tests.kits.live.waiting import wait_for
from tests.kits.raftlog.signals import LineInterrupter, TimeLimit

PATIENCE_S = 30
TTL_S = 600
"""No lease runs out by itself during a test."""


@pytest.fixture(autouse=True)
def frequent_sweeps(monkeypatch):
    monkeypatch.setattr(threads, "SWEEP_S", 0.005)


def interrupt_at(line):
    interrupter = LineInterrupter([line], lambda frame: TimeLimit())
    interrupter.is_armed = True
    sys.settrace(interrupter.trace)


def test_a_thread_s_lock_is_released_after_an_exception_at_any_line(member):
    kept = []  # as a worker keeps the errors of its tasks, with their frames
    with blocking.connect(member) as store:
        for line in count():
            try:
                interrupt_at(line)
                with store.lock("job", ttl=TTL_S):
                    pass
                break
            except TimeLimit as error:
                kept.append(error)
            finally:
                sys.settrace(None)
            with store.lock("job", wait=PATIENCE_S):
                pass
    assert len(kept) > 50


def test_an_asyncio_task_s_lock_is_released_after_an_exception_at_any_line(member):
    kept = []

    async def main():
        async with aio.connect(member) as store:
            for line in count():
                try:
                    interrupt_at(line)
                    async with store.lock("job", ttl=TTL_S):
                        pass
                    break
                except TimeLimit as error:
                    kept.append(error)
                finally:
                    sys.settrace(None)
                async with store.lock("job", wait=PATIENCE_S):
                    pass

    asyncio.run(main())
    assert len(kept) > 50


def test_an_asyncio_task_is_not_cancelled_for_a_lease_whose_statement_has_ended():
    async def main():
        statement, manager = Statement(), ExitStack()
        statement.begin(manager)
        aio._Cancellation(statement).request()
        del manager
        await asyncio.sleep(0)
        assert not asyncio.current_task().cancelling()

    asyncio.run(main())


async def test_a_lease_on_trio_is_revoked_once_its_statement_has_ended(autojump_clock):
    class Store:
        def __init__(self, nursery):
            self.nursery = nursery
            self.written = []

        async def _write(self, operation):
            self.written.append(type(operation).__name__)

        async def keep_alive(self, lease):
            pass

        def _next_write_is_barrier(self):
            return True

        def _keeping(self, ttl):
            return ExitStack()

    async with trio.open_nursery() as nursery:
        store, statement, manager = Store(nursery), Statement(), ExitStack()
        statement.begin(manager)
        async with leases.keep(store, 4, statement) as lease:
            await trio.sleep(60)
            assert store.written == ["Grant"]
            del manager
            await trio.sleep(60)  # The task is not cancelled: its program may have gone on.
            assert store.written == ["Grant", "Revoke"]
            lease._until = float("inf")  # so that the block ends quietly


def test_a_lock_whose_body_runs_is_kept_however_it_was_entered(member, monkeypatch):
    sweeps = []
    sweep = threads.HeldBlock.end_if_abandoned
    monkeypatch.setattr(
        threads.HeldBlock, "end_if_abandoned", lambda block: sweeps.append(sweep(block))
    )
    with blocking.connect(member) as store, ExitStack() as stack:

        @store.lock("decorator")
        def check():
            gc.collect()
            sweeps.clear()
            wait_for(lambda: len(sweeps) > 50, PATIENCE_S, "ten sweeps of five blocks")
            names = ("statement", "stack", "by hand", "helper", "decorator")
            assert all(store.leader(name) for name in names)

        def acquire(manager):
            leave = manager.__exit__
            if not manager.__enter__():
                leave(None, None, None)
            return manager

        stack.push(acquire(store.lock("helper")))
        stack.enter_context(store.lock("stack"))
        by_hand = store.lock("by hand")
        assert hasattr(by_hand, "__exit__")
        by_hand.__enter__()
        assert hasattr(by_hand, "__exit__")
        with store.lock("statement"):
            check()
        by_hand.__exit__(None, None, None)
