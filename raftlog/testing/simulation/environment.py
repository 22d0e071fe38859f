"""Holds what the nodes and Raft groups of one simulation share: options, time, network, the trace
of events, and the counters of rare code paths."""

from collections import Counter

from raftlog.testing.network import VirtualNetwork
from raftlog.testing.reactor import VirtualReactor
from raftlog.testing.simulation.options import SimOptions
from raftlog.testing.simulation.trace import Trace
from raftlog.types import ZERO_POSITION, Configuration, ReplicaId, SnapshotMeta

Packet = tuple[int, memoryview]
"""A packet is the number of the connection on which it was sent, and one frame."""


class Environment:
    """The state that all nodes and Raft groups of one simulation share: options, time, network, the
    trace of events, and the counters of rare code paths."""

    def __init__(
        self,
        options: SimOptions,
        reactor: VirtualReactor,
        network: VirtualNetwork[Packet],
        trace: Trace,
    ) -> None:
        self.options = options
        self.reactor = reactor
        self.network = network
        self.trace = trace
        self.probes: Counter[str] = Counter()
        """How often each rare code path was taken."""
        everyone = range(1, options.nodes + options.spares + 1)
        self.by_node = {n: ReplicaId(n, n.to_bytes(16, "big")) for n in everyone}
        initial_voters = tuple(self.by_node.values())[: options.nodes]
        self.birth = SnapshotMeta(ZERO_POSITION, Configuration(initial_voters))
        self.lost: set[int] = set()
        """Nodes that can never start again, because their write-ahead log is damaged."""

    def note(self, node: int, word: str, *details: object) -> None:
        """Add an event to the run's trace. Node -1 stands for the simulation itself."""
        self.trace.add((self.reactor.now_us(), node, word, *details))

    def found(self, error: Exception) -> None:
        """Fail the run with `error`. Use this where the code under test would catch a raised
        exception."""
        raise NotImplementedError

    def connection(self, one: int, other: int) -> int:
        """Return the number that identifies the current connection between two nodes, or 0 if there
        is none."""
        return 0

    def disconnect(self, one: int, other: int) -> None:
        """Close the connection from `one` to `other`."""
