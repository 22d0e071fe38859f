"""The same programs on trio, on asyncio and in a thread, as a member and as a client."""

import asyncio
import inspect
import threading
import time
from contextlib import asynccontextmanager, suppress

import pytest
import trio

import metadata
from metadata import Closed, LeaseLost, aio, blocking
from raftlog import free_ports
from tests.kits.live.waiting import wait_for

PATIENCE_S = 60


class Awaiting:
    """How a program on an event loop calls, enters a block and iterates."""

    next = staticmethod(anext)

    def __init__(self, module, sleep, run):
        self.module, self.sleep, self.run = module, sleep, run

    async def __call__(self, result):
        return await result

    def enter(self, block):
        return block

    async def until(self, condition):
        deadline = time.monotonic() + PATIENCE_S
        while not condition():
            assert time.monotonic() < deadline
            await self.sleep(0.005)


class Blocking(Awaiting):
    next = staticmethod(next)

    async def __call__(self, result):
        assert not inspect.isawaitable(result)
        return result

    @asynccontextmanager
    async def enter(self, block):
        with block as entered:
            yield entered


APIS = {
    "trio": Awaiting(metadata, trio.sleep, trio.run),
    "asyncio": Awaiting(aio, asyncio.sleep, lambda main: asyncio.run(main())),
    "threads": Blocking(blocking, trio.sleep, trio.run),
}


async def keys(do, store):
    first = await do(store.put("a/1", "1"))
    last = (await do(store.txn([], [metadata.put("b", "2")]))).revision
    found = await do(store.range(prefix="a/"))
    assert (found, found.revision) == ([await do(store.get("a/1"))], last)
    assert (await do(store.range(revision=first))).revision == first
    assert await do(store.count()) == await do(store.delete(prefix="")) == 2
    await do(store.compact(last))
    with pytest.raises(metadata.Compacted):
        await do(store.get("b", revision=first))
    with pytest.raises(TypeError):
        await do(store.put("a", 1))


async def watches(do, store):
    async with do.enter(store.watch("w")) as events:
        revisions = [await do(store.put("w", each)) for each in "123"]
        assert [(await do(do.next(events))).value for _ in "12"] == [b"1", b"2"]
    with pytest.raises(Closed):
        await do(do.next(events))
    assert events.revision == revisions[0]


async def leases(do, store):
    async with do.enter(store.lease(600)) as lease:
        await do(store.put("leased", "", lease=lease))
        assert 0 < await do(store.keep_alive(lease)) <= lease.ttl
        assert [each.id for each in await do(store.leases())] == [int(lease)] == [lease.id]
        assert lease.is_held and lease.proven_s and lease.check() is None
    assert not (lease.is_held or lease.proven_s or await do(store.get("leased")))
    with pytest.raises(metadata.LeaseNotFound):
        await do(store.revoke(lease))


async def elections(do, store):
    async with do.enter(store.elect("boss", "first", ttl=600)) as held:
        await do(held.proclaim("second"))
        assert (await do(store.leader(held.name)))[:3] == (held.key, b"second", held.token)
        assert held.is_held and held.check() is None
        with pytest.raises(metadata.Locked):
            async with do.enter(store.lock("boss", wait=0.01)):
                pass
    with pytest.raises(LeaseLost):
        held.check()
    with pytest.raises(LeaseLost):
        await do(held.proclaim("third"))


async def patterns(do, store):
    def increment(value):
        threads.add(threading.current_thread())
        return str(int(value or 0) + 1)

    threads = set()
    async with do.enter(store.lease(600)) as lease:
        async with (
            do.enter(store.elect("boss", lease=lease)) as boss,
            do.enter(store.lock("cron", lease=lease)) as held,
        ):
            await do(boss.proclaim("me"))
            assert len(await do(store.leases())) == 1
            for key in ("p/1", "p/2", "p/3", "p/3"):
                await do(store.update(key, increment, when=[boss.is_owner, held.is_owner]))
        assert lease.is_held and not await do(store.leader("boss"))
        with pytest.raises(metadata.ConditionFailed):
            await do(store.update("p/1", increment, when=[held.is_owner]))
    assert threads == {threading.current_thread()}
    pages = store.pages(prefix="p/", page_size=2)
    values = [[each.value for each in await do(do.next(pages))] for _ in range(2)]
    assert values == [[b"1", b"1"], [b"2"]]
    assert await do(do.next(pages, None)) is None
    with pytest.raises(LeaseLost):
        async with (
            do.enter(store.lease(600)) as lease,
            do.enter(store.lock("cron", lease=lease)) as held,
        ):
            await do(store.revoke(lease))
            await do.until(lambda: not held.is_held)


async def losses(do, store):
    async def lose(held):
        await do(store.revoke(held.lease))
        await do.until(lambda: not held.is_held)

    with pytest.raises(LeaseLost, match="was deleted"):
        async with do.enter(store.lock("lost", ttl=600)) as held:
            await lose(held)
    with pytest.raises(ZeroDivisionError):
        async with do.enter(store.lock("lost", ttl=600)) as held:
            try:
                await lose(held)
            finally:
                raise ZeroDivisionError


async def views(do, store):
    await do(store.put("v/old", "1"))
    async with do.enter(store.view("v/", max_age=600)) as view:
        assert (view, view["v/old"], view.is_stale) == ({b"v/old": b"1"}, b"1", False)
        change = [metadata.delete("v/old"), metadata.put("v/new", "2"), metadata.put("x", "")]
        revision = (await do(store.txn([], change))).revision
        await do.until(lambda: view.revision >= revision)
        assert view.copy() == {b"v/new": b"2"}
    assert view.is_stale
    with pytest.raises(metadata.InvalidRequest, match="max_age"):
        async with do.enter(store.view("v/", max_age=0)):
            pass


async def recipes(do, store):
    shop = store.namespace("shop/")
    for program in (watches, elections, patterns, losses, views):
        await program(do, shop)
    async with do.enter(shop.lock("calls", limit=2)), do.enter(shop.lock("calls", limit=2)) as held:
        with pytest.raises(metadata.Locked):
            async with do.enter(store.lock("shop/calls", limit=2, wait=0)):
                pass
        moving = [metadata.get(prefix="p/", limit=2), metadata.delete(prefix="p/")]
        found, count = (await do(shop.txn([held.is_owner], moving))).results
    assert ([each.key for each in found], count) == ([b"p/1", b"p/2"], 3)
    assert await do(store.count(prefix="p/")) == 3


@pytest.mark.parametrize("role", ["member", "client"])
@pytest.mark.parametrize("do", APIS.values(), ids=APIS)
def test_a_program_sees_the_same(do, role, tmp_path, request):
    async def main():
        if role == "member":
            opened = do.module.open(tmp_path, f"127.0.0.1:{free_ports.pick(1)[0]}", sync=False)
        else:
            opened = do.module.connect(request.getfixturevalue("member"))
        async with do.enter(opened) as store:
            for program in (keys, watches, leases, elections, patterns, losses, views, recipes):
                await program(do, store)
        for call in (store.status, store.leases, store.count, lambda: store.keep_alive(1)):
            with pytest.raises(Closed):
                await do(call())
        for block in (store.lock, store.view, lambda key: store.watch(key, after=1)):
            with pytest.raises(Closed):
                async with do.enter(block("a")):
                    pass

    do.run(main)


@pytest.mark.parametrize("module", [aio, blocking])
def test_every_method_is_that_of_trio(module):
    methods = dict(inspect.getmembers(metadata.Store, inspect.isfunction))
    for name in methods.keys() - {"end", "fail", "watch", "view", "observe", "namespace"}:
        assert name.startswith("_") or getattr(module.Store, name).__wrapped__ is methods[name]


def test_a_group_of_tasks_that_loses_its_shared_lease_raises_one_error(member):
    async def lead(store, name, lease, leading):
        async with store.elect(name, lease=lease):
            await leading.wait()
            await asyncio.Event().wait()

    async def main():
        leading = asyncio.Barrier(4)
        async with (
            aio.connect(member) as store,
            store.lease(600) as lease,
            asyncio.TaskGroup() as tasks,
        ):
            for name in "abc":
                tasks.create_task(lead(store, name, lease, leading))
            await leading.wait()
            store.thread.soon(lambda: lease._lose("as the test wants"))

    with pytest.raises(LeaseLost, match="as the test wants"):
        asyncio.run(main())


def test_a_task_that_swallows_its_cancellation_gets_another(member, monkeypatch):
    async def main():
        async with aio.connect(member) as store:
            with pytest.raises(LeaseLost):
                async with store.lock("a", ttl=600) as held:
                    with suppress(asyncio.CancelledError):
                        await store.delete(prefix=held.key)
                        await asyncio.sleep(PATIENCE_S)
                    await asyncio.sleep(PATIENCE_S)
                    pytest.fail("it works on")
            assert not asyncio.current_task().cancelling()

    monkeypatch.setattr(aio, "CANCEL_AGAIN_S", 0.01)
    asyncio.run(main())


def test_a_loss_at_the_end_of_a_block_cancels_nothing_after_it(member):
    async def main():
        async with aio.connect(member) as store:
            with pytest.raises(LeaseLost):
                async with store.lock("a", ttl=600) as held:
                    other.delete(held.key)
                    # The loop does not run meanwhile.
                    wait_for(lambda: not other.leases(), PATIENCE_S, "the end of the lease")
            await store.put("b", "")

    with blocking.connect(member) as other:
        asyncio.run(main())


def test_a_write_that_asyncio_cancels_before_it_is_sent_stays_unsent(tmp_path):
    async def main():
        async with aio.connect(address, timeout=PATIENCE_S) as store:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(store.put("cancelled", ""), 0.05)
            async with aio.open(tmp_path, address):
                await store.put("later", "")
                assert await store.count() == 1

    address = f"127.0.0.1:{free_ports.pick(1)[0]}"
    asyncio.run(main())
