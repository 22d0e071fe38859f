"""Checks of authentication in threads: their number and time are limited."""

import threading

import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from partitions.broker.security.sasl.authentications import Authentications
from partitions.broker.security.sasl.exchange import (
    Authenticated,
    BlockingCheck,
    NotReady,
    SaslFailed,
)
from partitions.broker.server.host.authentication_threads import THREADS_MAX, run_checks
from raftlog.boundary import watching
from raftlog.host import TrioReactor
from raftlog.timeouts import Timeouts

WAIT_S = 30.0


class Checks:
    """Results of checks that can be awaited."""

    def __init__(self) -> None:
        self._reactor = TrioReactor()
        self._authentications = Authentications(self._reactor, Timeouts(self._reactor), {})
        self._send, self._receive = trio.open_memory_channel[object](100)

    async def start(self, nursery: trio.Nursery) -> None:
        await nursery.start(self._reactor.run)
        nursery.start_soon(run_checks, self._authentications, self._reactor)
        await wait_all_tasks_blocked()

    def add(self, check: BlockingCheck) -> None:
        self._authentications.run_blocking(check, self._send.send_nowait)

    async def next(self) -> object:
        return await self._receive.receive()


def _raise(error: Exception) -> Authenticated:
    raise error


async def test_results() -> None:
    checks = Checks()
    refusal = SaslFailed("wrong")
    async with trio.open_nursery() as nursery:
        await checks.start(nursery)
        checks.add(BlockingCheck(lambda: Authenticated("alice")))
        assert await checks.next() == Authenticated("alice")
        checks.add(BlockingCheck(lambda: _raise(refusal)))
        assert await checks.next() is refusal
        checks.add(BlockingCheck(lambda: _raise(KeyError("secret"))))
        with watching(expected="login"):
            broken = await checks.next()
        assert isinstance(broken, NotReady) and "secret" not in str(broken)
        nursery.cancel_scope.cancel()


async def test_checks_without_an_end(autojump_clock: MockClock) -> None:
    end, begun = threading.Event(), threading.Semaphore(0)

    def hang() -> Authenticated:
        begun.release()
        end.wait(WAIT_S)
        return Authenticated("late")

    checks = Checks()
    async with trio.open_nursery() as nursery:
        await checks.start(nursery)
        try:
            for _ in range(THREADS_MAX + 5):
                checks.add(BlockingCheck(hang))
            for _ in range(THREADS_MAX + 5):
                assert isinstance(await checks.next(), NotReady)
            assert all(begun.acquire(timeout=WAIT_S) for _ in range(THREADS_MAX))
            assert not begun.acquire(blocking=False)
        finally:
            end.set()
        nursery.cancel_scope.cancel()
