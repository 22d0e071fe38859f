"""Gets and puts of other threads run without a task, and still time out, cancel and close."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from math import inf

import pytest

from metadata import Closed, Unavailable, aio, blocking
from metadata.store.host.threads import StoreThread
from raftlog import free_ports
from tests.kits.live.waiting import wait_for

PATIENCE_S = 60


@pytest.fixture
def address():
    """Nobody listens there yet."""
    return f"127.0.0.1:{free_ports.pick(1)[0]}"


def test_only_a_large_answer_needs_a_task(tmp_path, address, monkeypatch):
    tasks, run = [], StoreThread._run_task
    monkeypatch.setattr(StoreThread, "_run_task", lambda *words: tasks.append(1) or run(*words))
    with (
        blocking.open(tmp_path, address, timeout=PATIENCE_S) as member,
        blocking.connect(address, timeout=PATIENCE_S) as client,
    ):
        for store in (member, client, member.namespace("a/"), client.namespace("b/")):
            store.count()
            tasks.clear()
            revision = store.put("key", "small")
            for options in ({}, {"max_age": inf}, {"revision": revision}):
                assert store.get("key", **options).value == b"small"
            assert not tasks
        member.put("key", large := b"x" * 1_000_000)
        assert client.get("key").value == large
        assert len(tasks) == 1


def test_calls_that_wait_together_all_time_out(address):
    with blocking.connect(address, timeout=0.2) as store, ThreadPoolExecutor(4) as pool:
        calls = [pool.submit(store.put, "key", "") for _ in range(3)] + [
            pool.submit(store.get, "a")
        ]
        assert [type(each.exception(PATIENCE_S)) for each in calls] == [Unavailable] * 4


def test_closing_ends_a_call_that_waits(address):
    with ThreadPoolExecutor(1) as pool, blocking.connect(address, timeout=PATIENCE_S) as store:
        call = pool.submit(store.get, "key")
        wait_for(lambda: store.thread.store._calls._open, PATIENCE_S, "the call")
    assert type(call.exception()) is Closed
    with pytest.raises(Closed):
        store.get("key")


def test_a_cancelled_put_that_was_not_sent_never_is(tmp_path, address):
    async def main():
        async with aio.connect(address, timeout=PATIENCE_S) as store:
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.1):
                    await store.put("cancelled", "")
            async with aio.open(tmp_path, address):
                await store.put("later", "")
                assert await store.count() == 1

    asyncio.run(main())
