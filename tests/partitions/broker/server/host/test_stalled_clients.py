"""Clients that hold what others wait for are closed; the others, and slow ones alone, are not."""

import struct

import pytest
import trio
from structlog.testing import capture_logs

from partitions.broker.api import ByteBudget
from partitions.broker.server import RequestBudget
from partitions.broker.server.host.connections import ConnectionLimits
from partitions.broker.server.host.stalled_clients import (
    BYTES_MIN,
    ConnectionProgress,
    StallDetector,
)
from partitions.protocol import wire
from raftlog.system.tcp_counts import has_tcp_counts
from raftlog.testing.reactor import VirtualReactor
from tests.kits.broker.fakes import FakeServices
from tests.partitions.broker.server.host.listeners import ask_versions, ended, serving

CHECK_US = 1_000_000
AMPLE = ConnectionLimits(100, 100, 10**10)
MIDDLE = ConnectionProgress(
    requests=3, granted=10 * BYTES_MIN, received=500, unsent=0, sent=900, reads=True
)
IDLE = ConnectionProgress(requests=3, granted=0, received=500, unsent=0, sent=900, reads=True)
FULL = ConnectionProgress(
    requests=3, granted=0, received=500, unsent=10 * BYTES_MIN, sent=900, reads=False
)


class Connection:
    """Moves by `step` in every look."""

    def __init__(self, now: ConnectionProgress, **step: int) -> None:
        self.now = now
        self.step = {"paused_us": 0 if now.reads else CHECK_US, **step}
        self.reason = ""

    def progress(self) -> ConnectionProgress:
        now = self.now
        more = {name: getattr(now, name) + amount for name, amount in self.step.items()}
        self.now = now._replace(**more)
        return now

    def close(self, reason: str) -> None:
        self.reason = reason


def closed(connection: Connection, *, requests: bool, responses: bool) -> bool:
    """Is it closed within two looks while others wait for these?"""
    reactor = VirtualReactor(1)
    request_budget, budget = RequestBudget(1000), ByteBudget(100)
    request_budget.hold(1000 if requests else 0)
    budget.take(100 if responses else 0)
    stalls = StallDetector(reactor.process("broker"), request_budget, budget, CHECK_US)
    stalls.watch(connection)
    reactor.run_until(reactor.now_us() + CHECK_US + 10)
    assert not connection.reason, "one look says nothing"
    reactor.run_until(reactor.now_us() + CHECK_US + 10)
    return bool(connection.reason)


@pytest.mark.parametrize(
    ("connection", "for_requests", "for_responses"),
    [
        (lambda: Connection(MIDDLE), True, False),
        (lambda: Connection(MIDDLE, received=BYTES_MIN // 2 - 1), True, False),
        (lambda: Connection(MIDDLE, received=BYTES_MIN), False, False),
        (lambda: Connection(MIDDLE, requests=1), False, False),
        (lambda: Connection(MIDDLE._replace(reads=False)), False, False),
        (lambda: Connection(MIDDLE._replace(reads=False, unsent=5)), True, False),
        (lambda: Connection(IDLE), False, False),
        (lambda: Connection(FULL), True, True),
        (lambda: Connection(FULL, sent=BYTES_MIN // 2 - 1), True, True),
        (lambda: Connection(FULL, sent=BYTES_MIN), False, False),
        (lambda: Connection(FULL._replace(reads=True)), False, True),
        (lambda: Connection(FULL._replace(unsent=5, reads=True)), False, False),
    ],
    ids=[
        "stopped in its request",
        "a slow request",
        "a request that gets on",
        "one request after the other",
        "not read from by us",
        "not read from since it takes no responses",
        "nothing open",
        "takes no responses",
        "takes them slowly",
        "takes them",
        "takes none and sends more",
        "a few bytes are left to take",
    ],
)
def test_who_is_closed(connection: object, for_requests: bool, for_responses: bool) -> None:
    assert callable(connection)
    assert not closed(connection(), requests=False, responses=False), "nobody waits"
    assert closed(connection(), requests=True, responses=False) == for_requests
    assert closed(connection(), requests=False, responses=True) == for_responses


def checks_survived(connection: Connection, field: str, bursts: list[int]) -> int:
    reactor, request_budget = VirtualReactor(1), RequestBudget(1000)
    request_budget.hold(1000)
    StallDetector(reactor.process("b"), request_budget, ByteBudget(100), CHECK_US).watch(connection)
    for number, burst in enumerate(bursts):
        connection.now = connection.now._replace(**{field: getattr(connection.now, field) + burst})
        reactor.run_until(reactor.now_us() + CHECK_US + 10)
        if connection.reason:
            return number
    return len(bursts)


@pytest.mark.parametrize(("now", "field", "gap"), [(MIDDLE, "received", 1), (FULL, "sent", 8)])
def test_bursts_count_for_a_bounded_time(now: ConnectionProgress, field: str, gap: int) -> None:
    enough = ([(gap + 1) * BYTES_MIN] + [0] * gap) * 10
    assert checks_survived(Connection(now), field, enough) == len(enough)
    assert checks_survived(Connection(now), field, [1 << 30] * 2 + [0] * 20) == 2 + gap
    assert checks_survived(Connection(now), field, [BYTES_MIN * 9 // 10] * 20) < 12


def test_only_the_time_in_which_the_broker_reads_counts() -> None:
    bursts = [BYTES_MIN // 4] * 20
    assert (
        checks_survived(Connection(MIDDLE, paused_us=CHECK_US * 3 // 4), "received", bursts) == 20
    )
    assert checks_survived(Connection(MIDDLE, paused_us=CHECK_US // 2), "received", bursts) < 5


@pytest.mark.skipif(not has_tcp_counts(), reason="the system does not count a connection's bytes")
async def test_what_lies_in_our_socket_buffer_is_not_progress() -> None:
    services = FakeServices()
    services.add_topic("t", 1000)
    async with serving(AMPLE, services) as (connections, port):
        async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
            await stream.send_all(metadata_request() * 300)
            while not services.response_budget.used:
                await trio.lowlevel.checkpoint()
            (connection,) = connections._seen
            assert 0 < connection.progress().sent < connection.statistics().sent_bytes


def test_who_waits_for_his_own_address_ends_nobody_elses_request() -> None:
    reactor = VirtualReactor(1)
    request_budget = RequestBudget(1 << 20)
    greedy = [Session("greedy"), Session("greedy")]
    assert request_budget.acquire(greedy[0], 250 << 10, 0).is_granted
    assert not request_budget.acquire(greedy[1], 250 << 10, 0).is_granted, "it may have 480 KiB"
    stalls = StallDetector(reactor.process("broker"), request_budget, ByteBudget(100), CHECK_US)
    slow, cause = [
        Connection(MIDDLE._replace(granted=90 << 10, address=address))
        for address in ("other", "greedy")
    ]
    stalls.watch(slow)
    stalls.watch(cause)
    reactor.run_until(reactor.now_us() + 5 * CHECK_US)
    assert not slow.reason
    assert cause.reason


@pytest.mark.parametrize(("used", "ended"), [(110, False), (125, True)])
def test_little_left_to_take_counts_once_nobody_is_served(used: int, ended: bool) -> None:
    """Else ten thousand who take nothing would each be too small to be the cause."""
    reactor = VirtualReactor(1)
    budget = ByteBudget(100)
    budget.take(used)
    stalls = StallDetector(reactor.process("broker"), RequestBudget(1000), budget, CHECK_US)
    idle, takes = Connection(FULL._replace(unsent=5)), Connection(FULL._replace(unsent=5), sent=5)
    stalls.watch(idle)
    stalls.watch(takes)
    reactor.run_until(reactor.now_us() + 5 * CHECK_US)
    assert bool(idle.reason) == ended
    assert not takes.reason


class Session:
    """Asks for space."""

    def __init__(self, address: str) -> None:
        self.address = address

    def granted(self) -> None:
        raise AssertionError("there is no space")


def test_the_timer_rests_while_there_is_nobody() -> None:
    reactor = VirtualReactor(1)
    request_budget = RequestBudget(1000)
    request_budget.hold(1000)
    stalls = StallDetector(reactor.process("broker"), request_budget, ByteBudget(100), CHECK_US)
    first = Connection(MIDDLE)
    forget = stalls.watch(first)
    forget()
    reactor.run_until(reactor.now_us() + 5 * CHECK_US)
    late = Connection(MIDDLE)
    stalls.watch(late)
    reactor.run_until(reactor.now_us() + 5 * CHECK_US)
    assert late.reason
    assert not first.reason


async def half(stream: trio.SocketStream, size: int) -> None:
    """The beginning of a Produce frame of `size` bytes."""
    await stream.send_all(struct.pack(">ihhih", size, 0, 9, 1, -1) + bytes(500))


async def test_space_moves_on_from_those_who_stop() -> None:
    request_budget = RequestBudget(1 << 20)
    with capture_logs() as logs:
        async with serving(AMPLE, request_budget=request_budget) as (connections, port):
            streams = [await trio.open_tcp_stream("127.0.0.1", port) for _ in range(3)]
            for stream in streams:
                await half(stream, 300 * 1024)
            for stream in streams[:2]:  # the last has space then, and nobody waits for it
                assert await ended(stream)
                await ask_versions_anew(port)
            while connections.present > 1:
                await trio.lowlevel.checkpoint()
            assert request_budget.statistics().waiting == 0
            assert request_budget.statistics().granted_bytes == 300 * 1024 + 4
            for stream in streams:
                await stream.aclose()
            while connections.present:
                await trio.lowlevel.checkpoint()
    assert request_budget.statistics() == (0, 0, 0)
    reasons = [line["reason"] for line in logs if line["event"] == "closing connection"]
    assert len(reasons) == 2
    assert all("queued.max.request.bytes" in reason for reason in reasons)


async def ask_versions_anew(port: int) -> None:
    async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
        await ask_versions(stream)


def metadata_request() -> bytes:
    """Its answer has some 35 KB from the services below."""
    body = wire.metadata.MetadataRequest(topics=None)
    return b"".join(wire.encode_request(3, 9, 1, "test", body))


async def take(stream: trio.SocketStream, count: int) -> None:
    """Read `count` whole responses."""
    data = bytearray()
    while count:
        data += await stream.receive_some(1 << 16)
        while len(data) >= 4 and len(data) >= 4 + (size := int.from_bytes(data[:4], "big")):
            del data[: 4 + size]
            count -= 1


async def test_who_reads_late_is_read_from_again() -> None:
    """More responses than a connection may leave untaken; then it takes them all."""
    services = FakeServices()
    services.add_topic("t", 1000)
    async with serving(AMPLE, services) as (_, port):
        async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(stream.send_all, metadata_request() * 600)
                while services.response_budget.used < 8 << 20:
                    await trio.lowlevel.checkpoint()
                await take(stream, 600)
            await ask_versions(stream)
    assert services.response_budget.used == 0


async def test_who_takes_no_responses_is_closed_when_others_wait_for_them() -> None:
    services = FakeServices()
    services.add_topic("t", 1000)
    services.response_budget.limit = 4 << 20
    with capture_logs() as logs:
        async with serving(AMPLE, services) as (connections, port):
            async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
                await stream.send_all(metadata_request() * 800)
                while not logs:
                    await ask_versions_anew(port)
            while connections.present:
                await trio.lowlevel.checkpoint()
    (line,) = [line for line in logs if line["event"] == "closing connection"]
    assert "bytes of responses were read" in line["reason"]
    assert services.response_budget.used == 0
