"""Names that resolve late, slowly, or only to IPv6. The resolver is a stand-in for loopback."""

import os
import signal
import socket
import threading
from contextlib import suppress
from functools import partial
from uuid import uuid4

import click
import pytest
import trio
from click.testing import CliRunner
from structlog.testing import capture_logs

import metadata
from cli.shared_options import Address, target_options
from metadata.store.errors import Unavailable
from metadata.store.host import client_connections
from partitions.broker.server.host.shutdown import unless_stopped
from partitions.clients.kafka import Client, dialing
from partitions.clients.tools.admin import connecting as commands
from partitions.clients.tools.target import step_s
from raftlog import free_ports
from raftlog.errors import Misconfigured
from raftlog.host import PeerAddress, connecting
from raftlog.host import mesh as mesh_module
from raftlog.host.connecting import Connector, Patience
from raftlog.host.peer_listener import bind, listen
from tests.kits.raftlog.mesh import Peer, hello
from tests.kits.waiting import until
from tests.platforms.ipv6 import needs_ipv6

PATIENCE_S = 60


class NameServer:
    """Knows one name, as `address`, and answers while `answers` is set."""

    def __init__(self):
        self.name = f"n{uuid4().hex}.invalid"
        self.address = "127.0.0.1"
        self.answers = threading.Event()
        self.answers.set()
        self.asked = 0
        self._real = socket.getaddrinfo

    def getaddrinfo(self, host, port, family=0, type=0, proto=0, flags=0):
        if host in (self.name, self.name.encode()) and not flags & socket.AI_NUMERICHOST:
            self.asked += 1
            self.answers.wait(PATIENCE_S)
            if not (host := self.address):
                raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        return self._real(host, port, family, type, proto, flags)


@pytest.fixture
def names(monkeypatch):
    server = NameServer()
    monkeypatch.setattr(socket, "getaddrinfo", server.getaddrinfo)
    monkeypatch.setattr(connecting, "RESOLVE_S", 0.001)
    yield server
    server.answers.set()


async def test_peers_wait_for_a_late_and_slow_name_and_say_so(names):
    one, two = Peer(hello(1)), Peer(hello(2))
    one.mesh.set_peers({2: PeerAddress(names.name, two.port)})
    two.mesh.set_peers({1: PeerAddress(names.name, one.port)})
    names.address = None
    names.answers.clear()

    def reasons():
        return str(one.mesh.unresolved() + two.mesh.unresolved())

    with one.sock, two.sock, capture_logs() as logs:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(one.mesh.run)
            nursery.start_soon(two.mesh.run)
            await until(lambda: f"waiting for the name server to resolve {names.name}" in reasons())
            await trio.sleep(10 * connecting.RESOLVE_S)
            names.answers.set()
            await until(lambda: f"{names.name} does not resolve: Temporary failure" in str(logs))
            names.address = "127.0.0.1"
            await until(lambda: one.events.up and two.events.up)
            assert reasons() == "[]"
            nursery.cancel_scope.cancel()


@needs_ipv6
async def test_the_late_answer_for_a_name_that_has_moved_is_used(names):
    connector = Connector()
    with socket.create_server(("::1", 0), family=socket.AF_INET6) as server:
        where = names.name, server.getsockname()[1]
        assert await connector.connect(*where) is None
        names.address = "::1"
        names.answers.clear()
        assert [await connector.connect(*where) for _ in range(3)] == [None] * 3
        names.answers.set()
        await connector.look_up(*where).wait()
        (await connector.connect(*where)).close()
    assert names.asked == 2


@pytest.mark.parametrize(
    ("first", "reason"), [(None, "does not resolve"), ("192.0.2.1", "not an address of this")]
)
async def test_a_listener_waits_for_its_own_name(names, first, reason):
    names.address = first

    def on_wait(text):
        if reason in text:
            names.address = "127.0.0.1"

    with capture_logs() as logs, trio.fail_after(PATIENCE_S):
        (await listen(names.name, 0, "listeners", on_wait)).close()
    assert (logs[-1]["setting"], names.name in logs[-1]["reason"]) == ("listeners", True)


async def test_a_signal_ends_that_wait_and_a_taken_port_is_refused(names):
    with socket.create_server(("127.0.0.1", 0)) as server, pytest.raises(Misconfigured):
        await unless_stopped(partial(listen, names.name, server.getsockname()[1]))
    names.address = None
    stop = partial(listen, names.name, 0, "", lambda _: os.kill(os.getpid(), signal.SIGTERM))
    assert await unless_stopped(stop) is None


@needs_ipv6
@pytest.mark.parametrize("client", ["127.0.0.1", "::1"])
def test_no_host_means_both_families(client):
    with bind("", 0) as server:
        socket.create_connection((client, server.getsockname()[1])).close()


@needs_ipv6
async def test_a_store_is_bootstrapped_with_a_slow_name_that_has_only_ipv6(
    names, tmp_path, monkeypatch
):
    resolve, names.address = connecting.resolve, "::1"

    async def slowly(host, port):
        await trio.sleep(2 * client_connections.ANSWER_S)
        return await resolve(host, port)

    monkeypatch.setattr(client_connections, "ANSWER_S", 0.2)
    monkeypatch.setattr(connecting, "resolve", slowly)
    addresses = [f"{names.name}:{port}" for port in free_ports.pick(2)]

    async def member(number):
        async with metadata.open(
            tmp_path / str(number), addresses[number], addresses, secret="all"
        ):
            await trio.sleep_forever()

    async with trio.open_nursery() as nursery:
        for number in (0, 1):
            nursery.start_soon(member, number)
        async with metadata.connect(*addresses, timeout=PATIENCE_S, secret="all") as store:
            await store.put("key", "value")
            assert (await store.get("key")).value == b"value"
        nursery.cancel_scope.cancel()


async def test_a_client_of_the_store_says_that_it_waits_for_a_name(names):
    names.answers.clear()
    async with metadata.connect(f"{names.name}:1", timeout=0.05) as store:
        await until(lambda: names.asked)
        with pytest.raises(Unavailable, match=f"the name server to resolve {names.name}"):
            await store.status()


def test_a_look_up_has_the_time_of_the_command_and_not_of_its_step(names, monkeypatch):
    monkeypatch.setattr(dialing, "SLOW_S", 0.01)
    monkeypatch.setattr(commands, "note", lambda text: names.name in text and names.answers.set())
    names.answers.clear()

    @click.command()
    @target_options
    def command(target):
        address = Address(names.name, server.getsockname()[1])
        with commands.connected(target) as client:
            found = commands.complete(commands.ask(client, address, 0.001, Client.connect))
        assert "name server" not in str(found) and names.answers.is_set()
        dialing.dial(address, PATIENCE_S).close()

    with socket.create_server(("127.0.0.1", 0)) as server:
        CliRunner().invoke(command, [f"--timeout={PATIENCE_S}"], catch_exceptions=False)
    assert names.asked == 1


def test_a_command_keeps_an_answer_that_came_too_late(names):
    names.answers.clear()
    with pytest.raises(OSError, match="the name server does not answer within 0.01 s"):  # noqa: RUF043
        dialing.resolve(names.name, 0.01)
    names.answers.set()
    assert dialing.resolve(names.name, PATIENCE_S)
    assert names.asked == 1


def test_steps_grow_with_the_time_out_of_the_command():
    assert [step_s(3, timeout_s) for timeout_s in (1, 10, 100)] == [1, 3, 30]


def test_patience_grows_only_with_time_outs_and_begins_anew():
    patience, factors = Patience(), []
    for took_s in (5, 0, 5, 5, 5):
        patience.failed(took_s)
        factors.append(patience.factor)
    assert factors == [2, 1, 2, 4, 1]


async def test_a_later_attempt_outlasts_a_slow_link(monkeypatch, autojump_clock):
    async def connect(sock, address, limit_s):
        began.append(trio.current_time())
        with sock:
            await trio.sleep(min(2.5, limit_s))
        if limit_s < 2.5:
            raise TimeoutError
        return sock

    began = []
    monkeypatch.setattr(connecting, "_connect", connect)
    assert await Connector().connect("127.0.0.1", 1) is None
    assert await Connector().connect("127.0.0.1", 1, patience=4) is not None
    assert began == [0, 1, 2, 3], "and a link that heals is still tried every second"


async def test_a_later_handshake_outlasts_a_slow_peer(monkeypatch):
    read = mesh_module.read_hello_frame

    async def slowly(sock):
        await trio.sleep(mesh_module.HANDSHAKE_TIMEOUT_S)
        return await read(sock)

    monkeypatch.setattr(mesh_module, "read_hello_frame", slowly)
    monkeypatch.setattr(mesh_module, "HANDSHAKE_TIMEOUT_S", 0.1)
    monkeypatch.setattr(connecting, "CONNECT_S", 0.05)
    one, two = Peer(hello(1)), Peer(hello(2))
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
    two.mesh.set_peers({1: PeerAddress("127.0.0.1", one.port)})
    with one.sock, two.sock:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(one.mesh.run)
            nursery.start_soon(two.mesh.run)
            await until(lambda: one.events.up and two.events.up)
            nursery.cancel_scope.cancel()


async def test_a_client_stays_with_a_member_whose_answers_are_slow(tmp_path, monkeypatch):
    """Leaving repeats the request, and so the wait."""

    async def forward(source, target, delay_s):
        async for data in source:
            await trio.sleep(delay_s)
            await target.send_all(data)

    async def slow_link(theirs):
        with suppress(ExceptionGroup):  # the client has left
            async with theirs, await trio.open_tcp_stream("127.0.0.1", port) as ours:
                async with trio.open_nursery() as both:
                    both.start_soon(forward, theirs, ours, 0)
                    await forward(ours, theirs, 0.2)

    monkeypatch.setattr("metadata.store.host.client.LOOK_S", 0.01)
    monkeypatch.setattr("metadata.store.host.client.SILENT_S", 0.08)
    monkeypatch.setattr(connecting, "CONNECT_S", 0.05)
    port, near = free_ports.pick(2)
    async with metadata.open(tmp_path, f"127.0.0.1:{port}") as member:
        await member.put("key", "value")
        async with trio.open_nursery() as nursery:
            await nursery.start(partial(trio.serve_tcp, slow_link, near, host="127.0.0.1"))
            async with metadata.connect(f"127.0.0.1:{near}", timeout=PATIENCE_S) as store:
                assert (await store.get("key")).value == b"value"
            nursery.cancel_scope.cancel()
