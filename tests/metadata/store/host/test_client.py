"""A client whose member does not answer, and a member whose client makes no sense."""

from pathlib import Path
from socket import socketpair

import pytest
import trio

from metadata.rpc import UNREACHABLE, Rpc, RpcAnswer
from metadata.store.host import client_connections
from metadata.store.host.client import connect
from metadata.store.host.opening import open_store
from metadata.store.host.protection import Protection
from raftlog import free_ports
from raftlog.addresses import split
from raftlog.errors import Misconfigured
from raftlog.host.stream import Stream
from raftlog.testing import VirtualReactor
from raftlog.types import ReplicaId
from tests.metadata.store.host.processes import members


async def test_a_member_that_is_stopped_is_left_for_another(tmp_path: Path) -> None:
    """It keeps its connections, and would be waited for until the call's time is up."""
    async with members(tmp_path, 3) as three:
        for number in (1, 2, 3):
            await three.start(number)
        for number in (1, 2, 3):
            await three.said(number)
        async with connect(*three.addresses, timeout=30) as store:
            await store.put("key", "1")
            asked = (await store.status()).member
            three.pause(asked)
            await store.put("key", "2")
            assert (await store.status()).member != asked


async def test_garbage_ends_its_connection_and_nothing_else(tmp_path: Path) -> None:
    address = f"127.0.0.1:{free_ports.pick(1)[0]}"
    async with open_store(tmp_path / "store", address) as store:
        for garbage in (
            b"GET / HTTP/1.1\r\n\r\n",
            b"\xff" * 100,
            b"\0\0\0\x0fquorate-store\xff\xff",
        ):
            async with await trio.open_tcp_stream(*split(address)) as stranger:
                await stranger.send_all(garbage)
                with trio.fail_after(10):
                    while await _received(stranger):
                        pass
        assert await store.put("key", "")


async def _received(stream: trio.SocketStream) -> bytes | bytearray:
    try:
        return await stream.receive_some()
    except trio.BrokenResourceError:
        return b""


async def test_a_directory_has_one_member(tmp_path: Path) -> None:
    first, second = (f"127.0.0.1:{port}" for port in free_ports.pick(2))
    async with open_store(tmp_path / "store", first):
        with pytest.raises(Misconfigured, match="in use"):
            async with open_store(tmp_path / "store", second):
                pytest.fail("two have it")


def test_answers_that_nobody_takes_have_a_bound_for_all_together(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    most, frame = 4_000_000, bytes(500_000)
    monkeypatch.setattr(client_connections, "ALL_PENDING_BYTES_MAX", most)
    connections = client_connections.StoreConnections(
        lambda consume, view: consume(view), Protection()
    )
    pairs = [socketpair() for _ in range(8)]
    for number, (mine, _) in enumerate(pairs):
        connections._streams[number] = Stream(
            mine, max_pending_bytes=client_connections.PENDING_BYTES_MAX
        )
    for _ in range(20):
        for number in connections._streams:
            connections.send(number, [frame])
            assert connections._pending_bytes() <= 2 * most
    for pair in pairs:
        for each in pair:
            each.close()


def test_a_call_over_a_closed_connection_fails_at_once() -> None:
    """Its caller tries another connection instead of waiting for the time-out."""
    connections = client_connections.StoreConnections(
        lambda consume, view: consume(view), Protection()
    )
    connections.rpc = Rpc(VirtualReactor(1).process("client"), ReplicaId(0, b""), connections.send)
    answers: list[RpcAnswer] = []

    def answered(answer: RpcAnswer) -> None:
        answers.append(answer)
        if len(answers) < 3:
            ask()

    def ask() -> None:
        connections.rpc.call(1, "status", None, answered, timeout_us=10**7)

    ask()
    assert [answer.error for answer in answers] == 3 * [UNREACHABLE]


async def test_many_large_writes_at_once(tmp_path: Path) -> None:
    """In sum they are more than may wait in a connection, which would end it, and again."""
    address = f"127.0.0.1:{free_ports.pick(1)[0]}"
    count = client_connections.PENDING_BYTES_MAX // 2**20 + 16
    async with open_store(tmp_path / "store", address):
        async with connect(address, timeout=60) as store, trio.open_nursery() as nursery:
            for number in range(count):
                nursery.start_soon(store.put, f"key-{number}", bytes(2**20))
        async with connect(address) as store:
            assert await store.count() == count
