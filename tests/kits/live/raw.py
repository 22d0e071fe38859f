"""A plain socket to a broker: frames as the test wants them, well-formed or not."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from cli.shared_options import Address
from partitions.protocol import wire
from partitions.protocol.wire import ApiKey
from tests.kits.live.cluster import Cluster
from tests.kits.live.waiting import wait_for

PATIENCE_S = 60.0
METADATA_VERSION = 9


class Connection:
    """One connection, requests one at a time."""

    def __init__(self, address: Address, source: str = "") -> None:
        """`source`: the client's own address (of loopback), for limits of one address."""
        self._socket = socket.create_connection(
            (address.host, address.port), PATIENCE_S, (source, 0) if source else None
        )
        self._client = wire.WireClient("raw")
        host, port = self._socket.getsockname()
        self.own_address = f"{host}:{port}"
        """How the broker calls this client."""

    def send(self, data: bytes) -> None:
        """Send bytes as they are."""
        self._socket.sendall(data)

    def end_sending(self) -> None:
        """Close this side's half."""
        self._socket.shutdown(socket.SHUT_WR)

    def ask(self, api_key: ApiKey, version: int, body: Any) -> Any:
        """Send a request, return the decoded body of its response."""
        self.send(self._client.ask(api_key, version, body))
        return self._client.answer(self.frame())[1]

    def be_patient(self, seconds: float) -> None:
        """How long what is read next may take."""
        self._socket.settimeout(seconds)

    def frame(self) -> bytes:
        """The next whole response frame, without its size prefix."""
        return self._exactly(int.from_bytes(self._exactly(4), "big"))

    def _exactly(self, count: int) -> bytes:
        """No byte more: `is_closed` is to see it."""
        data = bytearray()
        while len(data) < count:
            part = self._socket.recv(count - len(data))
            assert part, "the broker closed the connection instead of a whole answer"
            data += part
        return bytes(data)

    def is_closed(self) -> bool:
        """Wait for the broker to close: True when it did so without another byte."""
        try:
            return self._socket.recv(1) == b""
        except ConnectionResetError:
            # What the broker left unread when it closed turns the end into a reset.
            return True

    def is_closed_after_all(self) -> bool:
        """Wait for the broker to close, whatever it says before."""
        try:
            while self._socket.recv(65536):
                pass
        except ConnectionResetError:
            pass
        return True

    def close(self) -> None:
        """Close both halves."""
        self._socket.close()


def request(api_key: ApiKey, version: int, body: Any) -> bytes:
    """A whole request frame with its size prefix."""
    return wire.WireClient("raw").ask(api_key, version, body)


@contextmanager
def connected(address: Address) -> Iterator[Connection]:
    """A connection for the block."""
    connection = Connection(address)
    try:
        yield connection
    finally:
        connection.close()


def leaders(address: Address, topic: str) -> list[int]:
    """The leader of each partition as this broker knows it, -1 for none; [] if no such topic."""
    types = wire.metadata
    wanted = types.MetadataRequest(
        topics=[types.MetadataRequestTopic(name=topic)], allow_auto_topic_creation=False
    )
    with connected(address) as connection:
        (found,) = connection.ask(ApiKey.METADATA, METADATA_VERSION, wanted).topics
    return [part.leader_id for part in sorted(found.partitions, key=lambda p: p.partition_index)]


def wait_for_leaders(cluster: Cluster, topic: str) -> list[int]:
    """Until every running broker names the same leader for every partition; the leaders."""

    def agreed() -> list[int] | None:
        # A broker names the last leader it knew, even a dead one, until there is another.
        running = {each.id: each for each in cluster.brokers.values() if each.pid is not None}
        views = [leaders(broker.kafka, topic) for broker in running.values()]
        view = views[0]
        known = view and all(leader in running for leader in view)
        return view if known and all(each == view for each in views) else None

    return wait_for(agreed, PATIENCE_S, f"leaders of {topic}")
