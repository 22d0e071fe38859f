"""Many connections that want memory for what never comes: it is bounded, and others are served."""

import socket
import struct
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import pytest

from partitions.protocol import wire
from partitions.protocol.wire import ApiKey
from tests.kits.live.clients.confluent_client import ConfluentClient
from tests.kits.live.cluster import Broker
from tests.kits.live.raw import Connection, request
from tests.kits.live.waiting import wait_for
from tests.live.memory import MIB, broker, client, resident_bytes, use

__all__ = ["broker", "client"]

pytestmark = [pytest.mark.live, pytest.mark.soak]

PATIENCE_S = 60.0
LARGE_SHARE = 128 * MIB
"""Half of the default queued.max.request.bytes: all that frames above 2 MiB may hold."""
ORDINARY_SHARE = 160 * MIB
"""The grants of one address, and what new connections may take of the fast share."""
DRIBBLE = 1000
"""Bytes that an attacker sends one by one."""
MARGIN = 32 * MIB
"""The normal client's traffic, socket objects, and what the allocator keeps for itself."""
METADATA = wire.metadata


class Attacker:
    """Announces a Produce request of `size` bytes and sends `sent` of them at most."""

    def __init__(self, broker: Broker, size: int, sent: int) -> None:
        self.socket = socket.create_connection((broker.kafka.host, broker.kafka.port), PATIENCE_S)
        self.socket.setblocking(False)
        self._rest = memoryview(struct.pack(">ihhih", size, 0, 9, 1, -1) + bytes(sent))

    def send(self, most: int, *, keep: int = 0) -> None:
        """Send what the kernel takes, up to `most` bytes, but `keep` bytes."""
        with suppress(OSError):  # full, or closed
            part = self._rest[: min(most, len(self._rest) - keep)]
            self._rest = self._rest[self.socket.send(part) :]


@contextmanager
def attack(broker: Broker, count: int, size: int, sent: int) -> Iterator[list[Attacker]]:
    attackers = [Attacker(broker, size, sent) for _ in range(count)]
    try:
        yield attackers
    finally:
        for attacker in attackers:
            attacker.socket.close()


def stalled(broker: Broker) -> int:
    """Connections that were closed for their requests."""
    return broker.log.read_text().count("holds memory (queued.max.request.bytes)")


@pytest.mark.parametrize(
    ("count", "size", "sent", "share", "records"),
    [
        (40, 90 * MIB, 8 * MIB, LARGE_SHARE, (10, 900_000)),
        (150, 2 * MIB - 100, 2 * MIB - 5000, ORDINARY_SHARE, (10, 2000)),
    ],
    ids=["90 MiB each", "2 MiB each"],
)
@pytest.mark.guard
def test_half_requests_hold_no_more_than_their_share(
    broker: Broker,
    client: ConfluentClient,
    count: int,
    size: int,
    sent: int,
    share: int,
    records: tuple[int, ...],
) -> None:
    """Also when they go on byte by byte: that is too slow while others wait."""
    for record in records:
        use(client, record)
    before, closed_before = resident_bytes(broker), stalled(broker)
    most = 0
    with attack(broker, count, size, sent) as attackers:

        def go_on() -> bool:
            nonlocal most
            for attacker in attackers:
                attacker.send(1)
            most = max(most, resident_bytes(broker))
            for record in records:
                use(client, record)
            return stalled(broker) >= closed_before + 3

        for _ in range(sent // MIB + 1):
            for attacker in attackers:
                attacker.send(MIB, keep=DRIBBLE)
        wait_for(go_on, PATIENCE_S, "the first attackers to be closed")
    assert most - before < share + MARGIN
    use(client, 900_000)  # the rest have left: there is space for all again


def test_a_thousand_connections_that_do_nothing_are_served_when_they_ask(
    broker: Broker, client: ConfluentClient
) -> None:
    before = resident_bytes(broker)
    asked = request(ApiKey.METADATA, 9, METADATA.MetadataRequest(topics=()))
    connections: list[Connection] = []
    try:
        for _ in range(1000):
            connections.append(Connection(broker.kafka))
        use(client, 10)
        for connection in connections:
            connection.send(asked[:7])
        use(client, 10)
        assert resident_bytes(broker) - before < MARGIN
        for connection in connections:
            connection.send(asked[7:])
        for connection in connections:
            _, answer = wire.decode_response(wire.metadata.MetadataResponse, 9, connection.frame())
            assert len(answer.brokers) == 3
    finally:
        for connection in connections:
            with suppress(OSError):
                connection.close()
