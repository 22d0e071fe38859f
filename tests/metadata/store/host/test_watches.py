"""Watches whose callers do not wait for every event until it comes."""

import asyncio
import gc
import signal
import threading
from contextlib import AsyncExitStack, suppress

import pytest
import trio

import metadata.aio
import metadata.blocking
from metadata.store.errors import Closed, Unavailable
from metadata.store.host.client import connect
from metadata.store.host.event_reader import AHEAD_MAX


async def test_an_event_comes_to_who_asks_again(member: str) -> None:
    async with connect(member) as store, store.watch("a") as events:
        with trio.move_on_after(0.05):
            await anext(events)
        await store.put("a", "1")
        await store.put("b", "")  # by now the member has told of "a", when nobody waited
        with trio.fail_after(10):
            assert (await anext(events)).value == b"1"


async def test_a_quiet_watch_outlasts_the_time_out(member: str) -> None:
    async with connect(member, timeout=0.1) as store, AsyncExitStack() as stack:
        events = None
        with trio.fail_after(60):
            while events is None:
                with suppress(Unavailable):  # a busy machine needs longer
                    events = await stack.enter_async_context(store.watch("a"))
        connection = store.connection
        with trio.move_on_after(0.5):
            await anext(events)
        assert store.connection == connection


def test_on_asyncio_an_event_comes_to_who_asks_again(member: str) -> None:
    async def main() -> None:
        async with metadata.aio.connect(member) as store, store.watch("a") as events:
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.05):
                    await anext(events)
            before = events.revision
            await store.put("a", "1")
            async with asyncio.timeout(10):
                assert (await anext(events)).value == b"1"
            assert events.revision == before

    asyncio.run(main())


def test_cancelled_calls_and_watches_log_nothing_on_asyncio(member: str, caplog) -> None:
    async def watch(store) -> None:
        async with store.watch("quiet") as events:
            await anext(events)

    async def lose_lease(store) -> None:
        async with store.lease(5) as lease:
            await store.revoke(lease.id)
            await asyncio.Event().wait()

    async def main() -> None:
        async with metadata.aio.connect(member) as store:
            for work in (watch, lose_lease, lambda store: store.put("a", "1")):
                for round_trips in range(5):
                    task = asyncio.create_task(work(store))
                    for _ in range(round_trips):
                        await store.get("a")
                    while task.cancel():  # noqa: ASYNC110 - also while it leaves its block
                        await asyncio.sleep(0)
                    await asyncio.gather(task, return_exceptions=True)

    asyncio.run(main())
    gc.collect()
    assert [each for each in caplog.records if each.name in ("asyncio", "concurrent.futures")] == []


def test_leaving_a_watch_ends_the_thread_that_waits(member: str) -> None:
    with metadata.blocking.connect(member) as store:
        ended = threading.Event()
        with store.watch("a") as events:

            def wait() -> None:
                with pytest.raises(Closed):
                    next(events)
                ended.set()

            waiting = threading.Thread(target=wait, daemon=True)
            waiting.start()
        assert ended.wait(10)


def test_who_is_interrupted_while_waiting_for_a_lock_does_not_get_it(member: str) -> None:
    class Interrupted(Exception):
        pass

    def interrupt(*_: object) -> None:
        raise Interrupted

    before = signal.signal(signal.SIGALRM, interrupt)
    with metadata.blocking.connect(member) as store:
        with store.lock("cron"):
            signal.setitimer(signal.ITIMER_REAL, 0.1)
            with pytest.raises(Interrupted), store.lock("cron"):
                pass
        assert store.leader("cron") is None
    signal.signal(signal.SIGALRM, before)


def test_events_that_were_read_ahead_do_not_count_as_processed(member: str) -> None:
    with metadata.blocking.connect(member, timeout=60) as store:
        with store.watch("a", timeout=60) as events:
            revisions = [store.put("a", "") for _ in range(2 * AHEAD_MAX + 3)]
            for revision in revisions[:-2]:
                assert next(events).revision == revision
                store.get("a")
                assert events.revision == revision - 1
                assert len(events._following._coming) <= AHEAD_MAX + 1
        with pytest.raises(Closed):
            next(events)
        assert events.revision < revisions[-2]
