"""Locks for those who do not wait for as long as it takes."""

import socket
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import pytest
import trio

import metadata.blocking
from metadata.store.errors import InvalidRequest, LeaseLost, Locked
from metadata.store.host.client import connect
from metadata.store.values import StoreLimits
from tests.kits.store import virtual_hosts
from tests.kits.store.virtual import VirtualStore
from tests.metadata.store.host.holders import holders
from tests.metadata.store.host.processes import OPEN, members
from tests.metadata.store.judging import History, judge


@pytest.mark.parametrize("wait", [0, 0.05])
async def test_a_lock_is_waited_for_as_long_as_one_wants(member: str, wait: float) -> None:
    async with connect(member) as store:
        async with store.lock("cron", wait=wait):
            with pytest.raises(Locked, match="cron"):
                async with store.lock("cron", wait=wait):
                    pytest.fail("two hold it")
            with pytest.raises(Locked, match="cron"):
                async with store.elect("cron", wait=wait):
                    pytest.fail("two hold it")
        assert await store.count() == 0


def test_so_do_threads(member: str) -> None:
    with metadata.blocking.connect(member) as store, store.lock("cron"):
        with pytest.raises(Locked), store.lock("cron", wait=0):
            pytest.fail("two hold it")


async def test_a_client_sends_a_grant_and_its_key_in_one_packet(member: str) -> None:
    async with connect(member) as store:
        await store.put("opens the session", "")
        (stream,) = store._connections._streams.values()
        packets, write = [], stream.write
        stream.write = lambda buffers: (packets.append(b"".join(buffers)), write(buffers))
        async with store.lock("cron", ttl=600):
            assert [count for each in packets if (count := each.count(b"write"))] == [2]


def test_a_thread_that_goes_on_before_the_stores_knows_that_it_lost_a_lock(member: str) -> None:
    """As after SIGCONT: any thread may be the first to run."""
    go_on = threading.Event()

    async def stand_still() -> None:
        go_on.wait(30)

    with metadata.blocking.connect(member) as first, metadata.blocking.connect(member) as second:
        with pytest.raises(LeaseLost), first.lock("cron", ttl=1) as held:
            held.check()
            first.thread.start(stand_still)
            with second.lock("cron", wait=20) as later:
                known = held.is_held, held.lease.proven_s
            go_on.set()
    assert later.token > held.token
    assert known == (False, 0)


def test_a_program_that_ends_without_a_word_leaves_its_locks(member: str) -> None:
    program = f"""
import metadata.blocking
lock = metadata.blocking.connect({member!r}).lock("cron", ttl=600)
print(lock.__enter__().token)
"""
    with metadata.blocking.connect(member) as store:
        subprocess.run([sys.executable, "-c", program], check=True, timeout=30)
        assert store.leader("cron") is None


def test_a_lock_that_is_forgotten_is_free(member: str) -> None:
    with metadata.blocking.connect(member) as store:
        forgotten = [store.lock("cron", ttl=600)]
        forgotten[0].__enter__()

        async def collect() -> None:
            forgotten.clear()

        store.thread.start(collect).result(timeout=10)  # garbage is collected in any thread
        with store.lock("cron", wait=10):
            pass


async def test_a_lock_that_is_freed_between_a_look_and_a_watch_is_taken(
    member: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with connect(member) as store:
        await store.put("cron/first", "", lease=await store.grant(60))
        read = store._read

        async def read_and_free(*arguments: Any) -> Any:
            found = await read(*arguments)
            await store.delete("cron/first")
            return found

        monkeypatch.setattr(store, "_read", read_and_free)
        async with store.lock("cron", wait=10):
            pass


async def test_other_keys_below_its_name_are_told_of(member: str) -> None:
    async with connect(member) as store:
        await store.put("jobs/backup", "weekly")
        assert await store.leader("jobs") is None
        with pytest.raises(InvalidRequest, match="jobs/backup"):
            async with store.lock("jobs"):
                pytest.fail("nobody knows whose key that is")


async def test_one_holds_it_when_all_ask_before_there_is_a_leader(tmp_path: Path) -> None:
    held = most = 0

    async def use(address: str) -> None:
        nonlocal held, most
        async with connect(address, timeout=30) as store, store.lock("cron"):
            held += 1
            most = max(most, held)
            await store.put("used", "")  # others have time to come in
            held -= 1

    async with members(tmp_path, 3) as three, trio.open_nursery() as nursery:
        for number, address in enumerate(three.addresses, 1):
            await three.start(number)
            nursery.start_soon(use, address)
    assert most == 1


def test_who_waits_at_a_member_that_was_away_gets_the_lock() -> None:
    """The member learns from a snapshot that the holder has gone: no event says so."""
    store = VirtualStore(1, StoreLimits(history_revisions=10))
    away = next(number for number in store.members if number != store.leader())
    others = [number for number in store.members if number != away]

    async def main(nursery: trio.Nursery) -> None:
        waits, holds = (virtual_hosts.local(store, number, nursery) for number in (away, others[0]))
        got = trio.Event()

        async def wait() -> None:
            async with waits.lock("cron", ttl=600):
                got.set()

        async with holds.lock("cron", ttl=600) as holder:
            nursery.start_soon(wait)
            async with holds.watch(prefix="cron/", after=1) as events:
                while (await anext(events)).key == holder.key:
                    pass
            await trio.sleep(0.1)  # virtual: by now it watches
            store.service.network.partition([away], others)
        for _ in range(60):  # so much that the log is cut
            await holds.put("other", "")
        store.service.network.heal()
        with trio.fail_after(10):
            await got.wait()

    virtual_hosts.run(store, main)


@pytest.mark.live
@pytest.mark.soak
async def test_holders_that_are_stopped_for_longer_than_their_leases_last(tmp_path: Path) -> None:
    """None believes afterwards that it still has the lock."""
    history = History()
    async with members(tmp_path, 3) as running:
        for number in (1, 2, 3):
            await running.start(number)
        for number in (1, 2, 3):
            assert await running.said(number) == OPEN
        async with holders(running.addresses, 4) as processes:
            stopped = set[int]()
            while len(stopped) < 4:
                stopped.add(await processes.stop_one())
            history.used = processes.used
    judge(history)


@pytest.mark.parametrize("seed", range(3))
def test_an_election_costs_a_healthy_member_no_lock(seed: int) -> None:
    store = VirtualStore(seed)
    leader = store.leader()
    others = [number for number in store.members if number != leader]

    async def main(nursery: trio.Nursery) -> None:
        async def hold(name: str) -> None:
            async with own.lock(name, ttl=3):
                await trio.sleep_forever()

        own = virtual_hosts.local(store, others[0], nursery)
        for number in range(20):
            nursery.start_soon(hold, f"job-{number}")
            await trio.sleep(0.05)
        store.service.network.partition([leader], others)
        await trio.sleep(10)
        assert await own.count() == 20

    virtual_hosts.run(store, main)


async def test_a_client_without_space_for_watches_reads_its_key(member: str, monkeypatch) -> None:
    monkeypatch.setattr("metadata.store.host.client.OPEN_CALLS_MAX", 0)
    monkeypatch.setattr("metadata.store.host.locks.LOOK_S", 0.01)
    with trio.fail_after(60), pytest.raises(LeaseLost, match="deleted"):
        async with connect(member) as store, store.lock("cron", ttl=600) as held:
            await store.delete(prefix=held.key)
            await trio.sleep_forever()


async def test_a_silent_member_does_not_hold_up_a_client(member: str, monkeypatch) -> None:
    monkeypatch.setattr("metadata.store.host.client_connections.HELLO_S", 600)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        async with connect(f"127.0.0.1:{silent.getsockname()[1]}", member, timeout=60) as store:
            assert await store.count() == 0


@pytest.mark.parametrize("outage_s", [5, 45], ids=["short", "longer than the lease"])
def test_a_lock_that_is_released_in_an_outage_is_free_soon_after_it(outage_s: int) -> None:
    store = VirtualStore(1)
    store.leader()

    async def main(nursery: trio.Nursery) -> None:
        first, second = (virtual_hosts.local(store, number, nursery) for number in (1, 2))
        async with first.lock("cron", ttl=30):
            store.service.network.partition([1], [2], [3])
            await trio.sleep(5)
            left_at = trio.current_time()
        assert trio.current_time() - left_at < 1.01
        await trio.sleep(outage_s)
        store.service.network.heal()
        async with second.lock("cron", wait=8):
            pass
        await trio.sleep(1)
        assert not nursery.child_tasks

    virtual_hosts.run(store, main)
