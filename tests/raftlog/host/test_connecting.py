"""Outgoing connections: given up soon, and never because this process itself was late."""

import errno
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
import trio

from raftlog.host import connecting
from raftlog.host.connecting import Connector

LOOPBACK = "127.0.0.1"


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.create_server((LOOPBACK, 0), backlog=0) as sock:
        yield sock


async def test_an_address_that_does_not_answer_is_given_up(
    listener: socket.socket, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A full backlog takes no more connections, and refuses none."""
    monkeypatch.setattr(connecting, "CONNECT_S", 0.05)
    port = listener.getsockname()[1]
    with ExitStack() as stack:
        sockets = [await Connector().connect(LOOPBACK, port) for _ in range(5)]
        for sock in sockets:
            if sock is not None:
                stack.enter_context(sock)
        assert sockets[0] is not None
        assert sockets[-1] is None


async def test_a_refused_connection_is_none_at_once(listener: socket.socket) -> None:
    port = listener.getsockname()[1]
    listener.close()
    connector = Connector()
    assert await connector.connect(LOOPBACK, port) is None
    assert connector.refused == {(LOOPBACK, port)}


async def test_without_a_descriptor_there_is_no_connection_and_no_refusal(
    listener: socket.socket, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise OSError(errno.EMFILE, "injected")

    connector = Connector()
    with monkeypatch.context() as patch:
        patch.setattr(socket, "socket", fail)
        assert await connector.connect(LOOPBACK, listener.getsockname()[1]) is None
    assert not connector.refused


async def test_a_late_process_takes_the_connection_that_it_has(
    listener: socket.socket, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connecting, "CONNECT_S", 0.001)

    async def busy() -> None:
        time.sleep(0.05)  # noqa: ASYNC251 - the loop is to be late

    async with trio.open_nursery() as nursery:
        nursery.start_soon(busy)
        sock = await Connector().connect(LOOPBACK, listener.getsockname()[1])
    assert sock is not None
    sock.close()


async def test_a_name_leads_where_it_led_while_nobody_resolves_it(
    listener: socket.socket, monkeypatch: pytest.MonkeyPatch
) -> None:
    connector, port = Connector(), listener.getsockname()[1]
    first = await connector.connect("localhost", port)
    assert first is not None
    first.close()
    listener.accept()[0].close()

    async def unknown(*_: object, **__: object) -> list[object]:
        raise socket.gaierror("temporary failure in name resolution")

    monkeypatch.setattr(trio.socket, "getaddrinfo", unknown)
    assert await Connector().connect("localhost", port) is None
    second = await connector.connect("localhost", port)
    assert second is not None
    second.close()
