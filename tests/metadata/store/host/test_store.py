"""What programs call, against members that run in this process: on trio, in threads, on asyncio."""

import asyncio
import gc
import math
import os
import socket
import threading
from collections.abc import Iterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
import trio

import metadata.aio
import metadata.blocking
from metadata.store.errors import Closed, InvalidRequest, LeaseLost, TooLarge, Unavailable
from metadata.store.host.client import connect
from metadata.store.host.opening import open_store
from metadata.store.operations import Revoke
from metadata.store.values import Event, get, put, value, version
from raftlog.host import format_quorum
from tests.kits.store.ports import free_ports


@pytest.fixture
def address(tmp_path: Path) -> str:
    """Of a member that is formatted and does not run."""
    (port,) = free_ports(1)
    format_quorum(tmp_path / "store", "test", {1: ("127.0.0.1", port)})
    return f"127.0.0.1:{port}"


@pytest.fixture
def served(tmp_path: Path, address: str) -> Iterator[str]:
    """Of one that runs."""
    with metadata.blocking.open(tmp_path / "store" / "1", address):
        yield address


async def test_keys_are_read_as_they_were_written(tmp_path: Path, address: str) -> None:
    async with open_store(tmp_path / "store" / "1", address) as store:
        first = await store.put("a", "1")
        await store.put("a", b"2")
        found = await store.get("a")
        assert found is not None
        assert (found.key, found.value, found.version) == (b"a", b"2", 2)
        past = await store.get("a", revision=first)
        assert past is not None
        assert past.value == b"1"
        assert await store.get("b") is None
        await store.put("b", "")
        assert [each.key for each in await store.range()] == [b"a", b"b"]
        assert await store.count(prefix="a") == await store.count(start="a", end="b") == 1
        assert await store.count(start="zz") == 0
        assert await store.delete("a") == 1
        assert await store.delete("a") == 0


async def test_transactions_compare_and_answer(tmp_path: Path, address: str) -> None:
    async with open_store(tmp_path / "store" / "1", address) as store:
        mine = [version("leader") == 0], [put("leader", "me")], [get("leader")]
        assert (await store.txn(*mine)).succeeded
        done = await store.txn(*mine)
        assert not done.succeeded
        assert done.results[0][0].value == b"me"  # type: ignore[index]
        assert (await store.txn([value("leader") == "me"], [put("leader", "you")])).succeeded
        with pytest.raises(InvalidRequest, match="twice"):
            await store.txn([], [put("a", ""), put("a", "")])


async def test_what_is_too_large_is_refused_by_name(tmp_path: Path, address: str) -> None:
    async with open_store(tmp_path / "store" / "1", address) as store:
        with pytest.raises(TooLarge, match="1572864"):
            await store.put("a" * 100, b"x" * (1572864 - 100))
        await store.put("a", b"x" * (1572864 - 30))
        with pytest.raises(TooLarge, match="1572864"):
            await store.txn([], [put("a", b"x" * 800_000), put("b", b"x" * 800_000)])
        assert await store.count() == 1


async def test_what_is_no_text_and_no_bytes_is_refused(served: str) -> None:
    async with connect(served) as store:
        with pytest.raises(TypeError, match="5"):
            await store.put("key", 5)  # type: ignore[arg-type]
        with pytest.raises(TypeError, match="host:port"):
            await connect([served]).__aenter__()  # type: ignore[arg-type]


async def test_a_closed_store_says_so(tmp_path: Path, address: str) -> None:
    async with open_store(tmp_path / "store" / "1", address) as store, connect(address) as client:
        pass
    for closed in (store, client):
        with pytest.raises(Closed):
            await closed.get("key")
        with pytest.raises(Closed):
            await closed.put("key", "")


async def test_watches_go_on_where_they_were(tmp_path: Path, served: str) -> None:
    async with connect(served) as store:
        async with store.watch(prefix="a") as events:
            for name in ("a1", "b", "a2"):
                await store.put(name, "")
            seen = [await anext(events)]
        await store.delete("a1")
        async with store.watch(prefix="a", after=events.revision) as events:
            seen += [await anext(events), await anext(events)]
        assert [(each.key, each.value) for each in seen] == [
            *((b"a1", b""), (b"a1", b""), (b"a2", b""))
        ]


async def test_a_watch_goes_on_when_its_member_is_back(tmp_path: Path, address: str) -> None:
    member = tmp_path / "store" / "1"
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(connect(address))
        async with open_store(member, address) as store:
            events = await stack.enter_async_context(client.watch("a", after=1))
            await store.put("a", "1")
            seen = [await anext(events)]
        async with open_store(member, address) as store:
            await store.put("a", "2")
            seen.append(await anext(events))
        assert [event.value for event in seen] == [b"1", b"2"]


async def test_a_connection_that_is_given_up_is_closed() -> None:
    """The member has not said hello yet."""
    with socket.create_server(("127.0.0.1", 0)) as silent:
        async with connect(f"127.0.0.1:{silent.getsockname()[1]}"):
            accepted, _ = await trio.to_thread.run_sync(silent.accept)
            assert await trio.to_thread.run_sync(accepted.recv, 1)
        accepted.close()
    gc.collect()  # warns of what was left open


async def test_locks_are_held_by_one_and_their_tokens_rise(served: str) -> None:
    held, tokens = 0, []

    async def work() -> None:
        nonlocal held
        async with connect(served) as store, store.lock("cron") as lock:
            held += 1
            assert held == 1
            tokens.append(lock.token)
            await trio.sleep(0.01)
            held -= 1

    async with trio.open_nursery() as nursery:
        for _ in range(5):
            nursery.start_soon(work)
    assert tokens == sorted(tokens)


async def test_a_block_ends_with_its_lease(tmp_path: Path, address: str) -> None:
    async with open_store(tmp_path / "store" / "1", address) as store:
        with pytest.raises(LeaseLost):
            async with store.lock("cron", ttl=1) as held:
                await store._write(Revoke(held.lease.id))
                await trio.sleep(60)


async def test_without_a_majority_every_call_ends(tmp_path: Path) -> None:
    ports = free_ports(2)
    format_quorum(tmp_path / "store", "test", {n: ("127.0.0.1", p) for n, p in enumerate(ports, 1)})
    first = f"127.0.0.1:{ports[0]}"
    async with open_store(tmp_path / "store" / "1", first, timeout=0.2) as store:
        with pytest.raises(Unavailable, match="nothing was written"):
            await store.put("a", "")
        with pytest.raises(Unavailable, match="majority"):
            await store.get("a")
        assert await store.get("a", max_age=math.inf) is None


class TestBlocking:
    def test_threads_share_one_store(self, tmp_path: Path, address: str) -> None:
        with metadata.blocking.open(tmp_path / "store" / "1", address) as store:
            names = [f"key-{number}" for number in range(9)]
            threads = [threading.Thread(target=store.put, args=(name, "")) for name in names]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
            assert store.count() == store.status().keys == 9
            assert [member.leads for member in store.members()] == [True]
            with store.lock("cron") as held:
                held.check()
                assert held.token > 9
                with store.watch("a") as events:
                    store.put("a", "1")
                    event = next(events)
                    assert isinstance(event, Event)
                    assert event.value == b"1"
        with pytest.raises(Closed):
            store.get("a")

    def test_after_a_fork_it_says_so(self, served: str) -> None:
        with metadata.blocking.connect(served) as store:
            store.put("a", "")
            child = os.fork()
            if not child:
                try:
                    store.get("a")
                except Closed:
                    os._exit(7)
                os._exit(1)
            assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7


def test_asyncio_programs_use_the_same_names(served: str) -> None:
    async def main() -> None:
        async with metadata.aio.connect(served) as store:
            await store.put("a", "1")
            found = await store.get("a")
            assert found is not None
            assert found.value == b"1"
            assert (await store.status()).keys == 1
            async with store.lock("cron") as held, store.watch("b") as events:
                assert held.token
                await store.put("b", "2")
                assert (await anext(events)).value == b"2"

    asyncio.run(main())
