"""Meshes on loopback."""

import socket
from random import Random
from typing import Any

from raftlog.disk.known_peers import KnownPeers
from raftlog.engine.network.handshake import CONTROL, Hello
from raftlog.errors import PeerFault
from raftlog.host import Mesh
from raftlog.host.limited_log import Complaints
from raftlog.host.mesh import PeerTls
from raftlog.testing import VirtualDisk
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import ReplicaId

FRAME_BYTES_MAX = 100_000
VOTERS = frozenset([1, 2])


def hello(
    node: int, *, connection_kind: int = CONTROL, cluster: str = "cluster", incarnation: int = 1
) -> Hello:
    return Hello(cluster, ReplicaId(node, bytes([node]) * 16), incarnation, connection_kind)


class Events:
    """Notes what the mesh tells; frames that begin with b"bad" are refused."""

    def __init__(self) -> None:
        self.up: list[int] = []
        self.down: list[int] = []
        self.frames: list[bytes] = []

    def peer_connected(self, replica: ReplicaId) -> None:
        self.up.append(replica.node)

    def peer_disconnected(self, replica: ReplicaId) -> None:
        self.down.append(replica.node)

    def receive(self, replica: ReplicaId, frame: memoryview) -> None:
        if bytes(frame[:3]) == b"bad":
            raise PeerFault("this frame breaks the protocol")
        self.frames.append(bytes(frame))


class Peer:
    """One mesh on a port of loopback."""

    def __init__(
        self,
        me: Hello,
        secret: str = "",
        tls: PeerTls | None = None,
        alternate: str = "",
        optional: bool = False,
    ) -> None:
        self.events = Events()
        self.sock = socket.create_server(("127.0.0.1", 0))
        self.port: int = self.sock.getsockname()[1]
        self.mesh = Mesh(
            me,
            self.sock,
            KnownPeers(VirtualDisk(Random(1))),
            voters=VOTERS,
            max_frame_bytes=FRAME_BYTES_MAX,
            max_pending_bytes=1 << 20,
            run_pass=lambda consume, view: consume(view),
            complaints=Complaints(VirtualReactor(1).process("broker")),
            secret=secret,
            alternate_secret=alternate,
            secret_optional=optional,
            tls=tls,
        )
        self.mesh.events = self.events
        self.logs: list[Any] = []

    def has_connected(self, times: int) -> bool:
        """So often in all?"""
        return len(self.events.up) == times

    def lines(self, event: str) -> list[str]:
        """Reasons of the log lines `event`."""
        found = [line for line in self.logs if line["event"] == event]
        return [line.get("reason", line.get("error", "")) for line in found]
