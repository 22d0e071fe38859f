"""Bounds on clients' connections, and the end of the idle ones."""

import socket
import subprocess
import sys
from contextlib import ExitStack

import pytest
import trio
import trio.testing
from structlog.testing import capture_logs

from metadata.cluster.decisions.quotas import CONNECTION_CREATION_RATE, PRODUCER_BYTE_RATE
from metadata.cluster.records import QuotaEntity
from partitions.broker.security.quotas import QuotaWindows
from partitions.broker.server.host.connections import ConnectionLimits, ServerConnections
from partitions.broker.server.session import SessionStatistics
from partitions.protocol import wire
from raftlog.engine.network.handshake import CONTROL, Hello, encode_hello
from raftlog.host import TrioReactor
from raftlog.host.accepting import PER_TURN_MAX
from raftlog.host.limited_log import ADDRESS_LINES_MAX
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import ReplicaId
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.requests import batch, fetch, produce
from tests.partitions.broker.server.host.listeners import (
    FakeConnection,
    ask_versions,
    ended,
    serving,
)

IDLE_US = 80_000


def test_only_what_moves_no_bytes_and_has_no_request_open_is_closed() -> None:
    reactor = VirtualReactor(1)
    connections = ServerConnections(reactor.process("broker"), ConnectionLimits(9, 9, IDLE_US))
    silent, reading, writing, waiting, gone = [FakeConnection() for _ in range(5)]
    forget = [connections.watch(c) for c in (silent, reading, writing, waiting, gone)]
    waiting.now = SessionStatistics(1, 1, 50, 0, 0)
    forget[4]()
    for turn in range(1, 20):
        reading.now = SessionStatistics(1, 0, 100 * turn, 0, 0)
        writing.now = SessionStatistics(1, 0, 100, 10 * turn, 0)
        reactor.run_until(reactor.now_us() + IDLE_US // 2)
    assert silent.reason == "idle for 80 ms (connections.max.idle.ms)"
    assert not any(c.reason for c in (reading, writing, waiting, gone))
    waiting.now = SessionStatistics(1, 0, 50, 0, 0)  # answered, and nothing after that
    reactor.run_until(reactor.now_us() + 2 * IDLE_US)
    assert all(c.reason for c in (reading, writing, waiting))


def test_limits_change_while_clients_are_connected() -> None:
    reactor = VirtualReactor(1)
    connections = ServerConnections(reactor.process("broker"), ConnectionLimits(9, 9, 10 * IDLE_US))
    connections.opened("a")
    silent = FakeConnection()
    connections.watch(silent)
    assert connections.refusal("a") is None
    connections.set_limits(ConnectionLimits(9, 1, IDLE_US))
    assert connections.refusal("a") == "max.connections.per.ip (1)"
    assert connections.refusal("b") is None
    connections.set_limits(ConnectionLimits(1, 9, IDLE_US))
    assert connections.refusal("b") == "max.connections (1)"
    reactor.run_until(reactor.now_us() + 3 * IDLE_US)
    assert silent.reason == "idle for 80 ms (connections.max.idle.ms)"
    assert connections.present == 1
    reactor.run_until(reactor.now_us() + 2 * IDLE_US)
    late = FakeConnection()
    connections.watch(late)  # the timer rests while there is nobody, and starts again
    reactor.run_until(reactor.now_us() + 2 * IDLE_US)
    assert late.reason


def test_an_address_that_connects_too_often_is_refused_for_a_while() -> None:
    reactor = VirtualReactor(1)
    quotas = {(QuotaEntity(ip=""), CONNECTION_CREATION_RATE): "2"}
    limits = ConnectionLimits(99, 99, IDLE_US, quotas=quotas, per_second=3)
    connections = ServerConnections(reactor.process("broker"), limits)
    for _ in range(2):
        assert connections.refusal("a") is None
        connections.opened("a")
    assert connections.refusal("a") == "the address's quota (connection_creation_rate)"
    assert connections.refusal("b") is None
    assert connections.wait_us() == 0
    for _ in range(2):
        connections.opened("b")
    assert 0 < connections.wait_us() <= 333_334, "everybody has to wait"
    connections.set_limits(ConnectionLimits(99, 99, IDLE_US))
    assert connections.refusal("a") is None
    assert connections.wait_us() == 0


async def test_a_silent_client_and_half_a_request_are_closed() -> None:
    with capture_logs() as logs:
        async with serving(ConnectionLimits(100, 100, IDLE_US)) as (connections, port):
            for sent in (b"", b"\x00\x00\x00\x50half a request"):
                async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
                    if sent:
                        await ask_versions(stream)
                        await stream.send_all(sent)
                    assert await ended(stream)
            while connections.present:
                await trio.lowlevel.checkpoint()
    lines = [line for line in logs if "connections.max.idle.ms" in line.get("reason", "")]
    assert len(lines) == 2


async def test_a_client_that_leaves_behind_a_long_poll_is_not_waited_for() -> None:
    """Nothing is read while its later requests wait their turn, the end of the stream neither."""
    services = FakeServices()
    (replica,) = services.add_topic("t")
    replica.max_message_bytes = 1 << 20
    poll = fetch(("t", 0, 0), max_wait=3_600_000)
    write = produce(("t", 0, batch(value=bytes(50_000))), acks=0)
    async with serving(ConnectionLimits(100, 100, 10**10), services) as (connections, port):
        async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
            for key, body in ((1, poll), (0, write), (0, write)):
                await stream.send_all(b"".join(wire.encode_request(key, 11, 1, "test", body)))
            while not replica.watchers:
                await trio.lowlevel.checkpoint()
            assert not replica.batches
        while connections.present:
            await trio.lowlevel.checkpoint()
    assert not replica.watchers
    assert len(replica.batches) == 2, "what was sent takes effect"


async def test_a_connection_is_preferred_once_it_has_produced(monkeypatch) -> None:
    preferred = []
    monkeypatch.setattr("raftlog.host.poller.Poller.prefer", lambda _, it: preferred.append(it))
    services = FakeServices()
    services.add_topic("t")
    body = produce(("t", 0, batch()), acks=0)
    async with serving(ConnectionLimits(9, 9, 10**10), services) as (_, port):
        async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
            await ask_versions(stream)
            assert not preferred
            await stream.send_all(b"".join(wire.encode_request(0, 9, 1, "test", body)))
            await ask_versions(stream)
            assert len(set(preferred)) == 1


async def test_a_client_that_leaves_while_it_has_to_wait_frees_its_connection() -> None:
    services = FakeServices()
    services.add_topic("t")
    services.quotas.update({(QuotaEntity(""), PRODUCER_BYTE_RATE): "1"}, QuotaWindows())
    body = produce(("t", 0, batch()), acks=1)
    frame = b"".join(wire.encode_request(0, 9, 1, "test", body))
    async with serving(ConnectionLimits(9, 9, 60_000_000), services) as (connections, port):
        stream = await trio.open_tcp_stream("127.0.0.1", port)
        await stream.send_all(frame)
        assert await stream.receive_some(1), "it is answered first"
        assert len(services.timeouts) == 1
        await stream.aclose()
        while connections.present:
            await trio.lowlevel.checkpoint()
        assert len(services.timeouts) == 0


@pytest.mark.parametrize("is_followed", [False, True])
async def test_a_write_before_a_half_close_is_answered(is_followed: bool) -> None:
    services, codec = FakeServices(), wire.WireClient("test")
    (replica,) = services.add_topic("t")
    frames = codec.ask(0, 9, produce(("t", 0, batch())))
    if is_followed:
        frames += codec.ask(1, 11, fetch(("t", 0, 1), max_wait=3_600_000))
    async with serving(ConnectionLimits(9, 9, 10**10), services) as (_, port):
        async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
            await stream.send_all(frames)
            await stream.send_eof()
            while not replica.batches:
                await trio.lowlevel.checkpoint()
            await trio.testing.wait_all_tasks_blocked()
            replica.commit()
            ((_, response),) = codec.receive(b"".join([data async for data in stream]))
    assert response.responses[0].partition_responses[0].error_code == 0


def test_a_client_that_waits_for_memory_is_not_idle() -> None:
    reactor, waiting = VirtualReactor(1), FakeConnection()
    waiting.statistics = lambda: SessionStatistics(0, 0, 0, 0, 0, lacks_memory=True)
    ServerConnections(reactor.process("broker"), ConnectionLimits(9, 9, IDLE_US)).watch(waiting)
    reactor.run_until(reactor.now_us() + 10 * IDLE_US)
    assert not waiting.reason


def test_a_shorter_idle_time_counts_at_once() -> None:
    reactor = VirtualReactor(1)
    connections = ServerConnections(reactor.process("broker"), ConnectionLimits(9, 9, 10**10))
    silent = FakeConnection()
    connections.set_limits(ConnectionLimits(9, 9, 10**9))
    connections.watch(silent)
    reactor.run_until(reactor.now_us() + 10 * IDLE_US)
    assert not silent.reason
    connections.set_limits(ConnectionLimits(9, 9, IDLE_US))
    reactor.run_until(reactor.now_us() + 2 * IDLE_US)
    assert silent.reason


@pytest.mark.parametrize(
    ("limits", "setting"),
    [
        (ConnectionLimits(2, 9, 10**10), "max.connections (2)"),
        (ConnectionLimits(9, 2, 10**10), "max.connections.per.ip (2)"),
        (ConnectionLimits(9, 9, 10**10, {2: "ulimit -n"}.get), "ulimit -n"),
    ],
)
async def test_connections_beyond_a_limit_are_closed_at_once_and_others_serve_on(
    limits: ConnectionLimits, setting: str
) -> None:
    with capture_logs() as logs:
        async with (
            serving(limits) as (connections, port),
            await trio.open_tcp_stream("127.0.0.1", port) as one,
        ):
            async with await trio.open_tcp_stream("127.0.0.1", port) as other:
                await ask_versions(one)
                await ask_versions(other)
                async with await trio.open_tcp_stream("127.0.0.1", port) as third:
                    assert await ended(third)
                await ask_versions(one)
            while connections.present > 1:
                await trio.lowlevel.checkpoint()
            async with await trio.open_tcp_stream("127.0.0.1", port) as later:
                await ask_versions(later)
    (line,) = [line for line in logs if line["event"] == "too many connections"]
    assert line["limit"].startswith(setting)
    assert line["most_held_by"] == "127.0.0.1 (2)"
    assert connections.over_limit == 1


def connect_unnoticed(stack: ExitStack, port: int, count: int) -> list[socket.socket]:
    """Fill the backlog, without giving the listener a turn."""
    address = ("127.0.0.1", port)
    return [stack.enter_context(socket.create_connection(address)) for _ in range(count)]


async def test_waiting_connections_are_accepted_together_up_to_a_bound() -> None:
    async with serving(ConnectionLimits(999, 999, 10**10)) as (connections, port):
        with ExitStack() as stack:
            connect_unnoticed(stack, port, PER_TURN_MAX + 10)
            counts = {0}

            class Counting(trio.abc.Instrument):
                def after_task_step(self, task: trio.lowlevel.Task) -> None:
                    counts.add(connections.accepted)

            trio.lowlevel.add_instrument(Counting())
            while connections.accepted < PER_TURN_MAX + 10:
                await trio.lowlevel.checkpoint()
    assert counts == {0, PER_TURN_MAX, PER_TURN_MAX + 10}


async def test_a_burst_exceeds_no_limit() -> None:
    async with serving(ConnectionLimits(999, 7, 10**10)) as (connections, port):
        with ExitStack() as stack:
            connect_unnoticed(stack, port, 20)
            while connections.accepted + connections.over_limit < 20:
                await trio.lowlevel.checkpoint()
            assert (connections.present, connections.over_limit) == (7, 13)


async def test_a_burst_keeps_to_the_rate(monkeypatch) -> None:
    monkeypatch.setattr(TrioReactor, "now_us", lambda self: 0)
    async with serving(ConnectionLimits(999, 999, 10**10, per_second=1)) as (connections, port):
        with ExitStack() as stack:
            connect_unnoticed(stack, port, 20)
            while not connections.accepted:
                await trio.lowlevel.checkpoint()
            assert connections.accepted == 2, "one was saved, and one may overdraw"


async def test_clients_that_gave_up_in_the_backlog_keep_nobody_out() -> None:
    async with serving(ConnectionLimits(999, 3, 10**10)) as (connections, port):
        with ExitStack() as stack:
            for gone in connect_unnoticed(stack, port, 10)[:-1]:
                gone.close()
            while connections.accepted + connections.over_limit < 10:
                await trio.lowlevel.checkpoint()
            assert connections.over_limit == 0


@pytest.mark.parametrize(
    ("sent", "reason"),
    [
        (encode_hello(Hello("c", ReplicaId(2, bytes(16)), 1, CONTROL)), "name the port of peer"),
        (b"GET / HTTP/1.1\r\n\r\n", "this looks like HTTP"),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", "this looks like TLS"),
        (b"\x7f\xff\xff\xff" + b"x" * 1000, "larger than socket.request.max.bytes"),
        (b"\x00\x00\x00\x14" + b"\x7f" * 20, "is not served"),
        (b"PROXY TCP4 10.0.0.1 10.0.0.2 5000 9092\r\n", "PROXY protocol"),
        (b"\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00", "PROXY protocol"),
    ],
    ids=["a broker's hello", "http", "tls", "huge frame", "unknown api", "proxy 1", "proxy 2"],
)
async def test_who_is_no_kafka_client_is_closed_with_one_helpful_line(
    sent: bytes, reason: str
) -> None:
    with capture_logs() as logs:
        async with serving(ConnectionLimits(9, 9, 10**10)) as (connections, port):
            async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
                await stream.send_all(sent)
                assert await ended(stream)
            while connections.present:
                await trio.lowlevel.checkpoint()
            async with await trio.open_tcp_stream("127.0.0.1", port) as later:
                await ask_versions(later)
    (line,) = logs
    assert reason in line["reason"]


async def test_bad_clients_cannot_fill_the_log() -> None:
    with capture_logs() as logs:
        async with serving(ConnectionLimits(9, 9, 10**10)) as (_, port):
            for _ in range(ADDRESS_LINES_MAX + 10):
                async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
                    await stream.send_all(b"GET / HTTP/1.1\r\n\r\n")
                    assert await ended(stream)
            async with await trio.open_tcp_stream("127.0.0.1", port) as later:
                await ask_versions(later)
    assert len(logs) == ADDRESS_LINES_MAX


def test_all_descriptors_that_the_process_may_have_are_taken() -> None:
    code = (
        "import resource; from partitions.broker.server.host.descriptors import raise_limit; "
        "resource.setrlimit(resource.RLIMIT_NOFILE, (100, 300)); "
        "print(raise_limit(), *resource.getrlimit(resource.RLIMIT_NOFILE))"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.split() == ["300", "300", "300"]
