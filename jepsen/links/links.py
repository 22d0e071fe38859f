"""The interface of network links between nodes, and of faults on them."""

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from pathlib import Path
from threading import Lock
from typing import ClassVar, Final, Literal

from jepsen.hosts.host import Host
from jepsen.links.relay import PassThrough, Relay
from raftlog.addresses import join

CLIENT: Final = 254
"""A network link is a pair of node numbers. This number stands for all clients, which run on the
machine that controls the test."""
Link = tuple[int, int]
"""A link is a pair of sender and receiver, so it has one direction."""
Effect = Literal["cut", "slow", "loss", "reorder"]
"""What a fault can do to a link.

- `cut`: no packets arrive.
- `slow`: packets are delayed, and reordered between connections.
- `loss`: three out of ten packets are lost, and TCP has to retransmit them.
- `reorder`: requests overtake each other within a connection.
"""
EFFECTS: Final[tuple[Effect, ...]] = ("cut", "slow", "loss", "reorder")
SLOW_S: Final = (0.0, 0.1)
"""A slow link adds a latency between this minimum and maximum, in seconds."""


class Links:
    """Links between nodes, and between nodes and clients. Thread-safe.

    This base class has links without faults: all nodes share one address of this machine.
    """

    kind: ClassVar[str | None] = None
    """The name of this way to inject network faults (`namespaces`, `proxies` or `ssh`), as a test's
    results record it. It is None for a network without faults."""
    is_local: ClassVar[bool] = True
    """Whether the nodes run on the same machine as the suite."""

    def __init__(self, reason: str = "") -> None:
        """`reason` explains to the user why these links cannot have faults."""
        self._lacks: dict[Effect, str] = dict.fromkeys(EFFECTS, reason)
        self._disturbed: dict[tuple[Effect, Hashable], frozenset[Link]] = {}
        self._lock = Lock()

    def lacks(self) -> Mapping[Effect, str]:
        """Return the network faults, such as `loss` or `reorder`, that this network cannot inject,
        each with the reason."""
        return self._lacks

    def address(self, node: int) -> str:
        """Return the address at which other nodes and clients reach the node."""
        return "127.0.0.1"

    def listens(self, node: int) -> str:
        """Return the IP address that the node's process binds.

        If the node is behind a proxy, others connect to a different IP address (see `address`),
        with the same port numbers.
        """
        return self.address(node)

    def listens_at(self, node: int, port: int) -> str:
        """Return the node's listening address as host:port, with brackets for IPv6."""
        return join(self.listens(node), port)

    def publish(self, node: int, port: int, relay: Callable[[], Relay] = PassThrough) -> None:
        """Make a node's port reachable for clients and other nodes through the test's network. Call
        it before the node starts.

        If that network consists of TCP proxies, `relay` creates a filter for the data of each
        connection. Otherwise it is ignored.
        """

    def enter(self, node: int) -> Sequence[str]:
        """Return the words to put before a command so that it runs in the node's network."""
        return ()

    def host(self, node: int, directory: Path) -> Host | None:
        """Return the node's remote machine for a run in this directory, or None if the node runs
        locally."""
        return None

    def check(self) -> None:
        """Raise Unsuitable if the connection to a node's machine is lost. This does not block."""

    def started(self, node: int, pid: int) -> None:
        """Register the process of a node. Its children belong to the node too."""

    def disturb(self, effect: Effect, links: Iterable[Link], cause: Hashable = None) -> None:
        """Apply the network fault `effect` to exactly these `links`. `cause` identifies the caller,
        and the call replaces the links that this caller gave before, so an empty list ends its
        fault.

        Callers are independent: a link stays disturbed as long as any of them lists it.
        """
        affected = frozenset(links)
        with self._lock:
            if affected != self._disturbed.get((effect, cause), frozenset()):
                self._disturbed[effect, cause] = affected
                self._apply()

    def hits(self, effect: Effect, links: Iterable[Link]) -> int | None:
        """Return how many packets the effect has hit on these links so far, or None if that is
        unknown."""
        return None

    def is_bypassed(self) -> bool:
        """Return True if it is certain that no traffic between nodes has passed through these links
        so far. Network faults between the nodes then cannot have had any effect."""
        return False

    def cut_off(self, nodes: Sequence[int]) -> set[int]:
        """Return the nodes that cannot exchange messages with a majority, themselves included.

        This does not wait for `disturb`, so the answer may include cuts that are still being made.
        """
        cut = {frozenset(link) for link in self._all("cut")}
        reached = {node: sum({node, other} not in cut for other in nodes) for node in nodes}
        return {node for node in nodes if 2 * reached[node] <= len(nodes)}

    def _all(self, effect: Effect) -> frozenset[Link]:
        met = [links for (each, _), links in self._disturbed.copy().items() if each == effect]
        return frozenset().union(*met)

    def _apply(self) -> None:
        """Put the currently requested network faults (`_disturbed`) into force, and return when
        they are in effect. Subclasses implement this."""
        raise NotImplementedError
