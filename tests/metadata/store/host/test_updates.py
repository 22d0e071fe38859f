"""Programs wait for a view's changes and for an election's leaders."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest
import trio

from metadata import Closed, StoreLimits, aio, blocking, connect
from tests.kits.store import virtual_hosts
from tests.kits.store.virtual import VirtualStore

PATIENCE_S = 60


def test_a_view_reports_changes_and_staleness_and_nothing_else():
    store = VirtualStore(1)
    store.leader()

    async def main(nursery):
        reader, writer = (virtual_hosts.local(store, number, nursery) for number in (1, 2))
        async with reader.view("c/") as view:
            changes = view.changes(timeout=8)
            assert await anext(changes) == view.revision
            await writer.put("c/a", "1")
            revision = await writer.put("c/a", "2")
            await trio.sleep(1)  # Both arrive between the read and the wait.
            assert await anext(changes) == revision
            await writer.put("other", "")
            with pytest.raises(TimeoutError):
                await anext(changes)
            store.service.network.partition([1], [2, 3])
            await anext(changes)
            assert view.is_stale and view.age_s < 5.1
            store.service.network.heal()
            await anext(changes)
            assert not view.is_stale and view.age_s < 7
            with pytest.raises(TypeError, match="async for"):
                next(changes)
        with pytest.raises(Closed):
            await anext(changes)

    virtual_hosts.run(store, main)


@pytest.mark.parametrize(
    ("writes", "expected"),
    [(0, [b"a", b"A", b"b", None, b"c"]), (80, [b"c"])],
    ids=["kept", "compacted"],
)
def test_leaders_are_followed_through_a_cut(writes, expected):
    store = VirtualStore(1, StoreLimits(history_revisions=10))
    store.leader()

    async def main(nursery):
        reader, writer = (virtual_hosts.local(store, number, nursery) for number in (1, 2))
        async with reader.observe("e", timeout=15) as leaders:
            assert await anext(leaders) is None
            store.service.network.partition([1], [2, 3])
            lease = await writer.grant(600)
            async with writer.elect("e", "a") as first:
                await writer.put("e/0", "b", lease=lease)
                await first.proclaim("A")
            await writer.revoke(lease)
            async with writer.elect("e", "c"):
                for _ in range(writes):
                    await writer.put("other", "")
                await trio.sleep(15)
                assert leaders.is_stale
                store.service.network.heal()
                found = [await anext(leaders) for _ in expected]
                assert [each and each.value for each in found] == expected
                assert found[-1] == await writer.leader("e")
                with pytest.raises(TimeoutError):
                    await anext(leaders)

    virtual_hosts.run(store, main)


@pytest.mark.guard
@pytest.mark.parametrize("loop", ["trio", "asyncio"])
def test_tasks_wait(member, loop):
    async def main():
        async with (
            (connect if loop == "trio" else aio.connect)(member) as store,
            store.view("e/") as view,
            store.observe("e") as leaders,
        ):
            impatient = view.changes(timeout=0.01)
            await anext(impatient)
            with pytest.raises(TimeoutError):
                await anext(impatient)
            assert await anext(leaders) is None
            async with store.elect("e", "0") as held:
                for number in range(1, 20):
                    await held.proclaim(str(number))
            assert [int((await anext(leaders)).value) for _ in range(20)] == list(range(20))
            assert await anext(leaders) is None
            await store.put("e/short", "", lease=await store.grant(1))
            assert (await anext(leaders)).key == b"e/short"
            assert await anext(leaders) is None

    trio.run(main) if loop == "trio" else asyncio.run(main())


def test_threads_miss_no_change_and_are_woken_by_the_end(member):
    def take_turns(parity):
        written = 0
        for _ in view.changes(timeout=PATIENCE_S):
            count = int(view.get("count", 0))
            if count >= 40:
                return count
            if count % 2 == parity and count >= written:
                store.put("count", str(written := count + 1))
        return None

    with ThreadPoolExecutor(2) as pool, blocking.connect(member) as store:
        with store.view("count") as view, store.observe("e", timeout=0) as leaders:
            assert list(pool.map(take_turns, (0, 1))) == [40, 40]
            waiting = pool.submit(list, view.changes())
            assert next(leaders) is None
            with pytest.raises(TimeoutError):
                next(leaders)
        assert isinstance(waiting.exception(PATIENCE_S), Closed)
