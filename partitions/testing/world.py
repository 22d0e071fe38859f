"""The shared environment of one simulated cluster: time, network, randomness and trace."""

from copy import copy
from random import Random

from crc32c import crc32c

from partitions.testing.client_links import ClientLink
from partitions.testing.object_store import MemoryBucket
from raftlog.testing.network import VirtualNetwork
from raftlog.testing.reactor import VirtualReactor
from raftlog.testing.simulation.trace import Trace
from raftlog.testing.streams import Stream, StreamNetwork

PEER_PORT = 9093
KAFKA_PORT = 9092
LISTENER = "PLAINTEXT"
GIVE_UP_US = 900_000_000
"""A simulated connection over a cut link is reset after this time. As on Linux, that is 15 minutes,
and so longer than any test."""
_SPLIT = 0.125


class SimWorld:
    """The environment that simulated brokers and clients share: a virtual clock, a virtual network,
    and a trace that records all events. A broker's network address is its node id."""

    def __init__(self, seed: int, *, whole_trace: bool = True) -> None:
        self.seed = seed
        self.reactor = VirtualReactor(f"brokers/{seed}")
        self.random = Random(f"world/{seed}")
        self.network: VirtualNetwork[bytes] = VirtualNetwork(
            self.reactor, Random(f"network/{seed}")
        )
        self.streams: StreamNetwork[bytes] = StreamNetwork(
            self.reactor, self.network, give_up_us=GIVE_UP_US
        )
        self.client_links: dict[int, ClientLink] = {}
        """By address, the clients that have a bandwidth and socket buffers."""
        self.trace = Trace(whole=whole_trace)
        self.bucket = MemoryBucket(self.reactor)
        """The cluster's object store, whatever URL the brokers are configured with."""
        self.endings: list[tuple[int, str]] = []
        """The address and the reason of each broker that has ended its own process."""
        self.bad_messages: list[tuple[int, str]] = []
        """The broker's address and the reason, for each message that a Raft group has rejected as
        invalid."""
        self._leaders: dict[tuple[int, int], int] = {}

    def for_another_cluster(self) -> SimWorld:
        """Return a world that shares this one's clock and network, but tracks the leaders of its
        Raft groups separately."""
        other = copy(self)
        other._leaders = {}
        return other

    def rewind(self) -> None:
        """Reset the check that each Raft term has only one leader. Call this after the cluster
        was rolled back to an earlier state, from which it may elect other leaders for the same
        terms."""
        self._leaders.clear()

    def note(self, address: int, word: str, *details: object) -> None:
        """Add an event to the trace; `address` -1 is the simulation itself."""
        self.trace.add((self.reactor.now_us(), address, word, *details))

    def note_frame(self, address: int, word: str, source: int, frame: bytes | memoryview) -> None:
        """Add a frame received by `address` to the trace, by length and checksum."""
        self.trace.add(
            (self.reactor.now_us(), address, word, source, len(frame), f"{crc32c(frame):08x}")
        )

    def note_leader(self, address: int, group: int, term: int, node: int) -> None:
        """Record in the trace that the broker at `address` sees `node` as the leader of a Raft
        group in `term`. Asserts that a term never has two leaders."""
        self.note(address, "leader", group, term, node)
        known = self._leaders.setdefault((group, term), node)
        assert known == node, f"group {group} has two leaders in term {term}: {known} and {node}"

    def send(self, stream: Stream[bytes], data: bytes) -> None:
        """Send bytes as a TCP stream: the receiver may get them in pieces."""
        if len(data) > 1 and self.random.random() < _SPLIT:
            cut = self.random.randrange(1, len(data))
            stream.send(data[:cut])
            stream.send(data[cut:])
        else:
            stream.send(data)


def host_of(node: int) -> str:
    """The host name that broker `node` advertises."""
    return f"broker{node}"


def node_of(host: str) -> int:
    """The broker whose host name is `host`."""
    return int(host.removeprefix("broker"))
