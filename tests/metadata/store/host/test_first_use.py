"""What programs run into at first either works, or has an error that names the cause."""

import asyncio
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from structlog.testing import capture_logs

import metadata
from metadata import aio, blocking
from metadata.store.host.view_copies import ViewCopy
from raftlog import free_ports
from tests.kits.live.waiting import wait_for


def addresses(count):
    return [f"127.0.0.1:{port}" for port in free_ports.pick(count)]


def test_a_client_waits_for_a_store_that_is_forming(tmp_path):
    both, cancel = addresses(2), threading.Event()

    def is_told_to_wait():
        with pytest.raises(metadata.Unavailable) as caught:
            hasty.get("a")
        return f"{both[0]} waits for the store's other members" in str(caught.value)

    with (
        ThreadPoolExecutor() as pool,
        blocking.connect(both[0], timeout=0.2) as hasty,
        blocking.connect(", ".join(both), timeout=60) as patient,
    ):
        try:
            first = pool.submit(blocking.open, tmp_path / "0", both[0], both, cancel=cancel)
            read = pool.submit(patient.get, "a")
            wait_for(is_told_to_wait, 60, "the first member")
            with blocking.open(tmp_path / "1", both[1], both), first.result():
                assert read.result() is None
        finally:
            cancel.set()


def test_a_view_and_its_copy_take_the_same_keys(member):
    with blocking.connect(member) as store:
        store.put("c/é", "1")
        with store.view("c/") as view:
            copy = view.copy()
    for each in (view, copy, copy.copy()):
        for key in ("c/é", "c/é".encode(), bytearray("c/é".encode())):
            assert each[key] == each.get(key) == b"1"
            assert key in each
            assert key in each.keys()  # noqa: SIM118
        assert (each.get("c/x", 5), "c/x" in each) == (5, False)
    assert isinstance(copy, dict)
    assert copy == {"c/é".encode(): b"1"}
    copy["a"] = copy.pop("c/é")
    copy.update({"b": copy.setdefault("c", b"2")})
    copy |= {"d": b"3"}
    del copy["c"], copy["d"]
    assert (copy, len(view)) == ({b"a": b"1", b"b": b"2"}, 1)


def test_a_ttl_is_any_whole_number(member):
    with blocking.connect(member) as store:
        with store.lease(30.0) as lease, store.lock("a", ttl=30.0), store.elect("b", ttl=30.0):
            assert store.keep_alive(store.grant(30.0)) <= lease.ttl == 30
        with pytest.raises(metadata.InvalidRequest, match=r"ttl must be a whole number of seconds"):
            store.grant(2.5)


BLOCKS = {"lock": "a", "elect": "a", "lease": 30, "view": "a", "watch": "a"}


async def use_each_block_twice(connection):
    async with connection as store:
        for name, argument in BLOCKS.items():
            async with (block := getattr(store, name)(argument)):
                pass
            with pytest.raises(RuntimeError, match=rf"call {name}\(...\) again"):
                await block.__aenter__()
    with pytest.raises(RuntimeError, match=r"call connect\(...\) again"):
        await connection.__aenter__()


async def test_a_block_on_trio_serves_once(member):
    await use_each_block_twice(metadata.connect(member))


def test_a_block_on_asyncio_serves_once(member):
    asyncio.run(use_each_block_twice(aio.connect(member)))


def test_a_blocking_block_serves_once_or_decorates(member):
    with blocking.connect(member) as store:
        for name, argument in BLOCKS.items():
            with (block := getattr(store, name)(argument)):
                pass
            with pytest.raises(RuntimeError, match=rf"call {name}\(...\) again"):
                block.__enter__()
        locked = store.lock("a")(lambda: store.leader("a").created)
        assert locked() < locked()


def test_a_holder_that_waits_for_itself_is_told(member):
    with blocking.connect(member) as store, store.lock("a") as held:
        for wait in (0, 0.01):
            with pytest.raises(metadata.Locked, match="not re-entrant"), store.lock("a", wait=wait):
                pass

        def end_the_wait():
            wait_for(lambda: store.count(prefix="a/") == 2, 60, "the waiter")
            store.delete(prefix="a/")

        store.delete(held.key)
        with capture_logs() as logs, ThreadPoolExecutor() as pool:
            with pytest.raises(metadata.LeaseLost), store.lock("a"):
                assert not logs, "it had released the first one"
                pool.submit(end_the_wait)
                store.lock("a").__enter__()
        assert any("not re-entrant" in each.get("reason", "") for each in logs)


def test_the_api_for_trio_names_that_for_asyncio(tmp_path):
    (address,) = addresses(1)
    for block in (metadata.open(tmp_path / "store", address), metadata.connect(address)):
        with pytest.raises(RuntimeError, match=r"with asyncio, use quorate\.store\.aio\."):
            asyncio.run(block.__aenter__())
    assert not any(tmp_path.iterdir())


def test_a_child_is_told_that_its_parent_is_the_member(member, tmp_path):
    code = "import sys, metadata; metadata.blocking.open(*sys.argv[1:])"
    command = [sys.executable, "-c", code, tmp_path / "member", member]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert "the parent of this process" in done.stderr


def test_a_copy_overrides_defaults_whose_keys_are_text():
    copy = ViewCopy({b"a": b"1"})
    merged = {"a": b"0", "b": b"0"} | copy
    assert (merged["a"], merged) == (b"1", {b"a": b"1", b"b": b"0"})
    assert ((copy | {"a": b"2"})["a"], copy) == (b"2", {b"a": b"1"})
    assert ("a", b"1") in copy.items()
    assert list(reversed(merged.items())) == [(b"b", b"0"), (b"a", b"1")]


async def test_the_api_for_asyncio_names_that_for_trio(tmp_path):
    (address,) = addresses(1)
    with pytest.raises(RuntimeError, match=r"quorate\.store\.aio needs asyncio"):
        await aio.open(tmp_path / "store", address).__aenter__()
    assert not any(tmp_path.iterdir())


def test_a_plain_with_names_the_blocking_api():
    (address,) = addresses(1)
    for module in (metadata, aio):
        with pytest.raises(TypeError, match=r"quorate\.store\.blocking"), module.connect(address):
            pass
