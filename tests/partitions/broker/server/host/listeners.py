"""A listener on loopback, with fake connections."""

import socket
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio
import trio.testing

from partitions.broker.server.host.connections import ConnectionLimits, ServerConnections
from partitions.broker.server.host.listener import KafkaListener, ListenerResources, Pump
from partitions.broker.server.host.stalled_clients import StallDetector
from partitions.broker.server.limits import SessionLimits
from partitions.broker.server.request_budget import RequestBudget
from partitions.broker.server.session import SessionStatistics
from partitions.protocol import wire
from raftlog.host import Complaints, TrioReactor
from tests.kits.broker.fakes import FakeServices

CHECK_US = 50_000


class FakeConnection:
    """Counters set at will."""

    def __init__(self) -> None:
        self.now = SessionStatistics(0, 0, 0, 0, 0)
        self.reason = ""

    def statistics(self) -> SessionStatistics:
        return self.now

    def close(self, reason: str) -> None:
        self.reason = reason


@asynccontextmanager
async def serving(
    limits: ConnectionLimits,
    services: FakeServices | None = None,
    request_budget: RequestBudget | None = None,
) -> AsyncIterator[tuple[ServerConnections, int]]:
    """A listener on loopback: (its connections, its port)."""
    reactor = TrioReactor()
    sock = socket.create_server(("127.0.0.1", 0))
    connections = ServerConnections(reactor, limits)
    services, request_budget = services or FakeServices(), request_budget or RequestBudget(1 << 28)
    stalls = StallDetector(reactor, request_budget, services.response_budget, CHECK_US)
    shared = ListenerResources(
        request_budget, Pump(reactor), connections, stalls, Complaints(reactor)
    )
    listener = KafkaListener("PLAIN", sock, services.sessions, SessionLimits(), shared)
    async with trio.open_nursery() as nursery:
        await nursery.start(reactor.run)
        nursery.start_soon(listener.run)
        try:
            with trio.fail_after(5):
                yield connections, sock.getsockname()[1]
        finally:
            nursery.cancel_scope.cancel()
            sock.close()


async def ended(stream: trio.SocketStream) -> bool:
    """Did the other side close, having sent nothing?"""
    try:
        return await stream.receive_some(1) == b""
    except trio.BrokenResourceError:
        return True


async def ask_versions(stream: trio.SocketStream) -> None:
    """A request and its response."""
    body = wire.api_versions.ApiVersionsRequest()
    await stream.send_all(b"".join(wire.encode_request(18, 0, 1, "test", body)))
    head = b""
    while len(head) < 4:
        head += await stream.receive_some(4 - len(head))
    left = struct.unpack(">i", head)[0]
    while left:
        left -= len(await stream.receive_some(left))
