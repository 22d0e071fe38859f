"""Makes the listening socket and the mesh of a node from its formatted directory."""

from __future__ import annotations

import socket

from raftlog.addresses import join
from raftlog.disk.known_peers import KnownPeers
from raftlog.disk.properties import Properties
from raftlog.engine.network.handshake import hello_of
from raftlog.errors import Misconfigured
from raftlog.host.forks import keep_from_children
from raftlog.host.limited_log import Complaints
from raftlog.host.mesh import Mesh, PeerAddress, PeerTls
from raftlog.host.reactor import TrioReactor
from raftlog.seams import FileSystem

BACKLOG = 512
PENDING_BYTES_MAX = 64 * 1024 * 1024
FRAME_HEADERS_BYTES_MAX = 1024 * 1024


def bind(host: str, port: int, setting: str = "") -> socket.socket:
    """Bind a listening socket. Raises Misconfigured, which names the setting."""
    sock = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_STREAM)
    keep_from_children(sock)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind((host, port))
        sock.listen(BACKLOG)
    except OSError as error:
        sock.close()
        raise Misconfigured(
            f"{setting and f'{setting}: '}cannot listen on {join(host, port)}: {error.strerror}. "
            "Is this node already running, or does the address belong to another machine?"
        ) from error
    return sock


def make_mesh(
    fs: FileSystem,
    properties: Properties,
    listener: socket.socket,
    reactor: TrioReactor,
    complaints: Complaints,
    payload_bytes_max: int,
    secret: str = "",
    tls: PeerTls | None = None,
) -> Mesh:
    """Make the mesh of the node with directory `fs`, which holds the founders' addresses.

    `secret` is shared by all nodes; "" for none.
    """
    mesh = Mesh(
        hello_of(properties, reactor.random.getrandbits(63)),
        listener,
        KnownPeers(fs),
        voters=frozenset([voter.node_id for voter in properties.voters]),
        max_frame_bytes=payload_bytes_max + FRAME_HEADERS_BYTES_MAX,
        max_pending_bytes=PENDING_BYTES_MAX,
        run_pass=reactor.run_pass,
        complaints=complaints,
        secret=secret,
        tls=tls,
    )
    mesh.set_peers({v.node_id: PeerAddress(v.host, v.port) for v in properties.voters})
    return mesh
