"""Connects a simulated broker to its peers over virtual streams, in place of `raftlog.host.mesh`.

One broker of each pair dials (`raftlog.engine.network.dialing`). It opens a control and a bulk
connection, each with the real handshake. A peer counts as connected when both are up, and when one
breaks both are closed. Its frames are held until it is connected.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from partitions.testing.world import PEER_PORT, SimWorld
from raftlog.backoff import pause_after
from raftlog.disk.known_peers import KnownPeers
from raftlog.engine.network.dialing import DialFailure, dials
from raftlog.engine.network.handshake import (
    BULK,
    CONTROL,
    Hello,
    check_hello,
    decode_hello,
    encode_hello,
)
from raftlog.engine.network.identities import Identities
from raftlog.errors import PeerFault
from raftlog.framing import PREFIX_BYTES, FrameSplitter
from raftlog.testing.reactor import VirtualProcess, VirtualTimer
from raftlog.testing.streams import Stream, StreamReset
from raftlog.types import Buffer, ReplicaId

BACKOFF_MIN_US = 50_000
BACKOFF_MAX_US = 1_000_000
CONNECT_US = 1_000_000
HANDSHAKE_US = 3_000_000
CONNECTION_KINDS = (CONTROL, BULK)
CONNECTION_NAMES = ("control", "bulk")
UNDELIVERED_MAX = 10_000
"""A simulated connection to a peer is closed once it has more than this many undelivered
messages."""


class PeerEvents(Protocol):
    """The callbacks by which a simulated mesh tells its broker about peers and their frames."""

    def peer_connected(self, replica: ReplicaId) -> None:
        """Handle a peer whose control and bulk connections are now both up."""

    def peer_disconnected(self, replica: ReplicaId) -> None:
        """Handle a peer that has lost at least one of its two connections."""

    def receive(self, replica: ReplicaId, frame: memoryview) -> None:
        """Handle a complete frame from a peer."""


@dataclass(slots=True, eq=False)
class _Dial:
    """A connection that a simulated broker has to open to another broker, with the number of failed
    attempts."""

    node: int
    connection_kind: int
    failures: int = 0


@dataclass(slots=True)
class _Link:
    """The open connections from a simulated broker to one other broker."""

    replica: ReplicaId
    incarnation: int
    connections: dict[int, tuple[Stream[bytes], _Dial | None]] = field(default_factory=dict)
    up: bool = False
    held: list[tuple[int, FrameSplitter, bytes]] = field(default_factory=list)
    """What the first connection has received before the second was up."""


class SimMesh:
    """Simulates one broker's connections to the other brokers, from the start of its process until
    its exit. It implements the Raft engine's `Transport` interface."""

    def __init__(
        self,
        world: SimWorld,
        process: VirtualProcess,
        me: Hello,
        known_peers: KnownPeers,
        voters: frozenset[int],
        address: int,
    ) -> None:
        """Create a mesh that is not listening yet. `voters` are the nodes whose addresses are in
        every broker's `meta.properties`."""
        self._world = world
        self._process = process
        self._me = me
        self._known_peers = known_peers
        self._voters = voters
        self._address = address
        self._links: dict[int, _Link] = {}
        self._on_drained: Callable[[int], None] = lambda node: None
        self._dialled: dict[int, None] = {}
        self.refused: dict[int, str] = {}
        """By node, the reason for the latest refusal of a handshake."""
        self.identities = Identities(me, lambda node: node in self.connected())
        self.events: PeerEvents
        """Told when a peer connects, disconnects or sends a frame. Must be set before `start`."""

    def start(self) -> None:
        """Start to accept connections."""
        self._world.streams.listen(self._address, PEER_PORT, self._process, self._accepted)

    def set_peers(self, nodes: list[int]) -> None:
        """Set the peers; connect to those that this node must dial."""
        for node in sorted(nodes):
            if dials(self._me.replica.node, node, self._voters) and node not in self._dialled:
                self._dialled[node] = None
                for kind in CONNECTION_KINDS:
                    self._dial(_Dial(node, kind))

    def meet(self, other: SimMesh) -> bool:
        """Run the peer handshake between this broker and one of another simulated cluster, without
        a connection. Return whether either would accept the other as a peer."""
        mine, theirs = self._hello(0, other._me.replica), other._hello(0, self._me.replica)
        return any([self._is_peer(mine, theirs, None), other._is_peer(theirs, mine, None)])

    def connected(self) -> list[int]:
        """Return the ids of the peers to which both connections are up."""
        return sorted(node for node, link in self._links.items() if link.up)

    def send(self, node: int, buffers: list[Buffer], *, bulk: bool) -> None:
        """Write frames to a peer; dropped if it is not connected."""
        link = self._links.get(node)
        if link is None or not link.up or not self._process.alive:
            return
        stream = link.connections[BULK if bulk else CONTROL][0]
        self._world.send(stream, b"".join(buffers))
        if stream.in_flight > UNDELIVERED_MAX:
            self._take_down(link)

    def unsent_bytes(self, node: int) -> int:
        link = self._links.get(node)
        return link.connections[BULK][0].unsent_bytes if link is not None and link.up else 0

    def report_drained(self, callback: Callable[[int], None]) -> None:
        self._on_drained = callback

    def disconnect(self, node: int) -> None:
        """Close both connections to `node`."""
        link = self._links.get(node)
        if link is not None:
            self._take_down(link)

    def answers(self, node: int) -> bool:
        """Return whether the peer's machine is reachable. Its kernel responds even if the process
        is paused."""
        is_cut = self._world.network.is_cut
        return not (is_cut(self._address, node) or is_cut(node, self._address))

    def refuses(self, node: int) -> bool:
        """Return whether the peer's machine is reachable, but no process listens on its peer
        port."""
        return self.answers(node) and not self._world.streams.is_listening(node, PEER_PORT)

    def dial_failure(self, node: int) -> DialFailure | None:
        """Return the error that an attempt to connect to the peer would get from the network."""
        if not self.answers(node):
            return DialFailure("Connection timed out")
        return DialFailure("Connection refused") if self.refuses(node) else None

    # --- dialling and accepting

    def _dial(self, dial: _Dial) -> None:
        """Try once to connect. An attempt that takes longer than CONNECT_US fails, and its
        connection is closed if it still arrives."""
        waiting = True

        def ended(stream: Stream[bytes] | None) -> None:
            nonlocal waiting
            if waiting:
                waiting = False
                timer.cancel()
                self._connected(dial, stream)
            elif stream is not None:
                stream.close()

        timer = self._process.call_at(self._process.now_us() + CONNECT_US, lambda: ended(None))
        self._world.streams.connect(self._process, self._address, dial.node, PEER_PORT, ended)

    def _again(self, dial: _Dial) -> None:
        dial.failures += 1
        pause_us = pause_after(dial.failures, BACKOFF_MIN_US, BACKOFF_MAX_US)
        self._process.call_at(self._process.now_us() + pause_us, lambda: self._dial(dial))

    def _connected(self, dial: _Dial, stream: Stream[bytes] | None) -> None:
        if stream is None:
            self._again(dial)
            return
        latest = self._known_peers.latest(dial.node)
        stream.send(encode_hello(self._hello(dial.connection_kind, latest)))

        def failed(error: StreamReset | None = None) -> None:
            timer.cancel()
            stream.close()
            self._again(dial)

        timer = self._process.call_at(self._process.now_us() + HANDSHAKE_US, failed)
        stream.on_item = partial(self._hello_back, stream, dial, timer)
        stream.on_closed = failed

    def _hello_back(
        self, stream: Stream[bytes], dial: _Dial, timer: VirtualTimer, item: bytes
    ) -> None:
        timer.cancel()
        theirs = decode_hello(item[PREFIX_BYTES:])
        if not self._is_peer(self._hello(dial.connection_kind, theirs.replica), theirs, dial.node):
            stream.close()
            self._again(dial)
            return
        dial.failures = 0
        self._established(theirs, stream, dial)

    def _accepted(self, stream: Stream[bytes]) -> None:
        stream.on_item = partial(self._hello_first, stream)

    def _hello_first(self, stream: Stream[bytes], item: bytes) -> None:
        theirs = decode_hello(item[PREFIX_BYTES:])
        mine = self._hello(theirs.connection_kind, theirs.replica)
        fits = self._is_peer(mine, theirs, None)
        stream.send(encode_hello(mine))
        if fits:
            self._established(theirs, stream, None)
        else:
            stream.close()

    def _hello(self, kind: int, other: ReplicaId | None) -> Hello:
        hello = self._me._replace(connection_kind=kind, met=self._known_peers.met(other))
        return self.identities.complete(hello, None if other is None else other.node)

    def _is_peer(self, mine: Hello, theirs: Hello, dialled_node: int | None) -> bool:
        try:
            check_hello(mine, theirs, dialled_node)
            self.identities.check(mine, theirs, "a simulated machine")
            self._known_peers.remember(theirs.replica, theirs.formatting)
        except (PeerFault, OSError) as error:  # OSError: a full disk, retried later
            self.refused[theirs.replica.node] = str(error)
            self._world.note(self._address, "peer-refused", theirs.replica.node)
            return False
        return True

    # --- established connections

    def _established(self, theirs: Hello, stream: Stream[bytes], dial: _Dial | None) -> None:
        node = theirs.replica.node
        link = self._links.get(node)
        if link is not None and (link.incarnation, link.replica) != (
            theirs.incarnation,
            theirs.replica,
        ):
            self._take_down(link)
            link = None
        if link is None:
            link = self._links[node] = _Link(theirs.replica, theirs.incarnation)
        if theirs.connection_kind in link.connections:
            self._take_down(link)
        link.connections[theirs.connection_kind] = (stream, dial)
        self.identities.accepted(theirs)
        stream.on_item = partial(self._received, link, theirs.connection_kind, FrameSplitter())
        stream.on_closed = partial(self._closed, link, stream)
        if theirs.connection_kind == BULK:
            stream.on_drained = partial(self._on_drained, node)
        if len(link.connections) == len(CONNECTION_KINDS):
            link.up = True
            self._world.note(self._address, "peer-up", node)
            self.events.peer_connected(link.replica)
            while link.held:
                self._received(link, *link.held.pop(0))

    def _received(self, link: _Link, kind: int, splitter: FrameSplitter, item: bytes) -> None:
        if not link.up:
            link.held.append((kind, splitter, item))
            return
        node = link.replica.node
        for frame in splitter.feed(item):
            self._world.note_frame(self._address, CONNECTION_NAMES[kind], node, frame)
            self.events.receive(link.replica, frame)

    def _closed(self, link: _Link, stream: Stream[bytes], error: StreamReset | None) -> None:
        if any(own is stream for own, _ in link.connections.values()):
            self._take_down(link)

    def _take_down(self, link: _Link) -> None:
        connections, link.connections = link.connections, {}
        link.held.clear()
        for stream, dial in connections.values():
            stream.close()
            if dial is not None:
                self._again(dial)
        self.identities.closed(link.replica.node)
        if link.up:
            link.up = False
            self._world.note(self._address, "peer-down", link.replica.node)
            self.events.peer_disconnected(link.replica)
