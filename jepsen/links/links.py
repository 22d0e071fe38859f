"""The interface of network links between nodes, and of faults on them."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from pathlib import Path
from threading import Lock
from typing import ClassVar, Final, Literal

from jepsen.hosts.host import Host
from jepsen.links.relay import PassThrough, Relay
from raftlog.addresses import join

CLIENT: Final = 254
"""The number of the test itself, for all clients."""
Link = tuple[int, int]
"""Sender and receiver: links have one direction."""
Effect = Literal["cut", "slow", "loss", "reorder"]
"""No packets arrive; or they are delayed, and reordered between connections; or three out of ten
packets are lost, and TCP has to repeat them; or requests overtake each other in a connection."""
EFFECTS: Final[tuple[Effect, ...]] = ("cut", "slow", "loss", "reorder")
SLOW_S: Final = (0.0, 0.1)
"""Minimum and maximum latency."""


class Links:
    """Links between nodes, and between nodes and clients. Thread-safe.

    This base class has links without faults: all nodes share one address of this machine.
    """

    kind: ClassVar[str | None] = None
    """The name in `kinds`."""
    is_local: ClassVar[bool] = True
    """The nodes are on this machine."""

    def __init__(self, reason: str = "") -> None:
        """`reason`: why faults are not possible."""
        self._lacks: dict[Effect, str] = dict.fromkeys(EFFECTS, reason)
        self._disturbed: dict[tuple[Effect, Hashable], frozenset[Link]] = {}
        self._lock = Lock()

    def lacks(self) -> Mapping[Effect, str]:
        """The unsupported effects, with the reasons."""
        return self._lacks

    def address(self, node: int) -> str:
        """The address at which other nodes and clients reach the node."""
        return "127.0.0.1"

    def listens(self, node: int) -> str:
        """The address on which the node's process listens, with the same ports."""
        return self.address(node)

    def listens_at(self, node: int, port: int) -> str:
        """`listens` as host:port, with brackets for IPv6."""
        return join(self.listens(node), port)

    def publish(self, node: int, port: int, relay: Callable[[], Relay] = PassThrough) -> None:
        """Make this port reachable. Call it before the node starts.

        `relay` only has an effect with proxies.
        """

    def enter(self, node: int) -> Sequence[str]:
        """The prefix for commands that run on the node's host."""
        return ()

    def host(self, node: int, directory: Path) -> Host | None:
        """The node's machine, for a run in this directory; None if it is this one."""
        return None

    def check(self) -> None:
        """Raise Unsuitable if a machine is lost. It does not block."""

    def started(self, node: int, pid: int) -> None:
        """Register the process of a node. Its children belong to the node too."""

    def disturb(self, effect: Effect, links: Iterable[Link], cause: Hashable = None) -> None:
        """Set the links on which `cause` has this effect; it ends on all others."""
        affected = frozenset(links)
        with self._lock:
            if affected != self._disturbed.get((effect, cause), frozenset()):
                self._disturbed[effect, cause] = affected
                self._apply()

    def hits(self, effect: Effect, links: Iterable[Link]) -> int | None:
        """How many packets the effect has hit on these links so far; None if that is unknown."""
        return None

    def is_bypassed(self) -> bool:
        """True if it is known that no node has reached another one through the links so far."""
        return False

    def _all(self, effect: Effect) -> frozenset[Link]:
        met = [links for (each, _), links in self._disturbed.items() if each == effect]
        return frozenset().union(*met)

    def _apply(self) -> None:
        """Apply `_disturbed`, and return when it is in effect."""
        raise NotImplementedError
