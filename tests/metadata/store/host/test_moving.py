"""A member's address changes, and opening it at another one never passes silently."""

from contextlib import AsyncExitStack, asynccontextmanager

import pytest
import trio
from structlog.testing import capture_logs

from metadata.store.errors import InvalidRequest, NotAMember
from metadata.store.host.opening import open_store
from raftlog.errors import Misconfigured
from tests.kits.store.ports import free_ports
from tests.metadata.store.host.processes import PATIENCE_S


def addresses(count: int) -> list[str]:
    return [f"127.0.0.1:{port}" for port in free_ports(count)]


async def listed(store) -> set[str]:
    return {member.address for member in await store.members()}


async def test_the_only_member_moves_and_says_so(tmp_path) -> None:
    old, new = addresses(2)
    async with open_store(tmp_path, old) as store:
        await store.put("a", "1")
    for moves in (True, False):
        with capture_logs() as logs:
            async with open_store(tmp_path, new) as store:
                assert await listed(store) == {new}
                assert (await store.get("a")).value == b"1"
        assert any("has moved" in each["event"] for each in logs) == moves


async def test_peers_that_are_no_members_do_not_pass_silently(tmp_path):
    me, other = addresses(2)
    for peers, named in ([me], []), ([me, other], [[other]]), ([], []):
        with capture_logs() as logs:
            async with open_store(tmp_path, me, peers) as store:
                assert await listed(store) == {me}
        assert [each["peers"] for each in logs if each.get("add_with") == "add_member"] == named


@asynccontextmanager
async def two_of_three(tmp_path, peers):
    """The third member has bootstrapped the store with them, and is stopped."""
    stores, done, first_opened, third_ended = {}, trio.Event(), trio.Event(), trio.Event()

    async def run(number: int) -> None:
        async with open_store(tmp_path / str(number), peers[number], peers) as stores[number]:
            await stores[number].put("a", "1")
            if number == 0:
                first_opened.set()
            if number < 2:
                await done.wait()
        third_ended.set()

    async with AsyncExitStack() as stack:
        nursery = await stack.enter_async_context(trio.open_nursery())
        stack.callback(done.set)
        for number in range(3):
            nursery.start_soon(run, number)
        await third_ended.wait()
        await first_opened.wait()
        yield stores[0]


async def test_one_of_several_moves_when_the_store_was_told(tmp_path) -> None:
    *peers, new = addresses(4)
    async with two_of_three(tmp_path, peers) as store:
        with pytest.raises(Misconfigured, match=f"member update {peers[2]} {new}"):
            async with open_store(tmp_path / "2", new):
                pass
        with pytest.raises(NotAMember):
            await store.update_member(new, new)
        async with open_store(tmp_path / "2", peers[2]) as third:  # all have to know the operation
            with pytest.raises(InvalidRequest, match="another member"):
                await third.update_member(peers[2], peers[0])
        await store.update_member(peers[2], new)
        async with open_store(tmp_path / "2", new) as third:
            await third.put("a", "2")
            assert await listed(third) == await listed(store) == {*peers[:2], new}
        with pytest.raises(Misconfigured, match=f"the member at {new}"):
            async with open_store(tmp_path / "2", peers[2]):
                pass


async def test_all_members_move_while_they_are_stopped(tmp_path) -> None:
    every = addresses(6)
    old, new = every[:3], every[3:]

    async def start(where: list[str], value: str, **options) -> None:
        done = [trio.Event() for _ in where]

        async def run(number: int) -> None:
            async with open_store(tmp_path / str(number), where[number], where, **options) as store:
                await store.put(f"{value}/{number}", "")
                while await listed(store) != set(where):
                    await store.count()  # it waits for what the others have written
                assert await store.get(f"old/{number}")
                done[number].set()
                for each in done:
                    await each.wait()

        async with trio.open_nursery() as nursery:
            for number in range(3):
                nursery.start_soon(run, number)

    with trio.fail_after(PATIENCE_S):
        await start(old, "old")
        with pytest.raises(Misconfigured, match="--moved"):
            async with open_store(tmp_path / "0", new[0]):
                pass
        await start(new, "moved", moved=dict(zip(old, new, strict=True)))
        await start(new, "new")
