"""Simulates the connections between nodes. Two nodes connect when they can reach each other, and
the connection ends when either process does."""

from itertools import combinations

from raftlog.testing.simulation.node import RaftWorld

LOOK_US = 10_000
"""The simulation looks for broken and new connections at this interval."""

Pair = tuple[int, int]


class _Connection:
    """A simulated connection between two nodes, which lasts only until either process restarts."""

    __slots__ = ("ends", "epoch")

    def __init__(self, epoch: int, ends: tuple[int, int]) -> None:
        self.epoch = epoch
        self.ends = ends
        """The incarnations of the two processes. A restart of either breaks the connection."""


class SimConnections:
    """Tells each simulated engine when a peer connects or disconnects, as a mesh of TCP connections
    would."""

    def __init__(self, world: RaftWorld) -> None:
        self._reactor = world.reactor
        self._network = world.network
        self._nodes = world.nodes
        self._open: dict[Pair, _Connection] = {}
        self._epoch = 0
        self._look_again()

    def epoch(self, one: int, other: int) -> int:
        """Return the number that identifies the current connection between two nodes, or 0 if there
        is none."""
        connection = self._open.get((min(one, other), max(one, other)))
        return 0 if connection is None else connection.epoch

    def _look_again(self) -> None:
        self.update()
        self._reactor.post_at(self._reactor.now_us() + LOOK_US, self._look_again)

    def update(self) -> None:
        """Connect nodes that reach each other, and disconnect those that no longer do."""
        for pair in combinations(self._nodes, 2):
            self._look_at(pair)

    def _look_at(self, pair: Pair) -> None:
        one, other = (self._nodes[node] for node in pair)
        ends = (one.incarnation, other.incarnation)
        connection = self._open.get(pair)
        if connection is not None:
            if connection.ends != ends or not (one.alive and other.alive):
                self._disconnect(pair)
        elif all(node.alive and not node.process.paused for node in (one, other)):
            if not (self._network.is_cut(*pair) or self._network.is_cut(*reversed(pair))):
                self._connect(pair, ends)

    def close(self, one: int, other: int) -> None:
        """Close the connection between two nodes, if there is one, after the current event."""
        pair = min(one, other), max(one, other)
        connection = self._open.get(pair)

        def end() -> None:
            if connection is not None and self._open.get(pair) is connection:
                self._disconnect(pair)

        self._reactor.call_soon(end)

    def _connect(self, pair: Pair, ends: tuple[int, int]) -> None:
        self._epoch += 1
        self._open[pair] = _Connection(self._epoch, ends)
        for me, peer in (pair, pair[::-1]):
            self._nodes[me].connected(peer)

    def _disconnect(self, pair: Pair) -> None:
        connection = self._open.pop(pair)
        for me, peer, incarnation in zip(pair, pair[::-1], connection.ends, strict=True):
            if self._nodes[me].incarnation == incarnation:
                self._nodes[me].disconnected(peer)
