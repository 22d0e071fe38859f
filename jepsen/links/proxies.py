"""Links without root: each port of a node is behind a proxy, which all others connect to.

A node listens on one address in 127.0.0.0/8, and is known by another one, where its proxies listen.
A proxy asks the kernel which node has opened a connection. So each link can be cut or slowed
separately, and in one direction only. Where loopback has only one IPv4 address, as on macOS, nodes
listen on ::1, and proxies on 127.0.0.1.
"""

import errno
import socket
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from itertools import product

from jepsen.links.links import CLIENT, SLOW_S, Effect, Link, Links
from jepsen.links.proxy import NO_DELAY, Direction, Directions, ProxyThread
from jepsen.links.relay import PassThrough, Relay
from raftlog import system
from raftlog.system import Address


def missing() -> str | None:
    """Return why this machine cannot route the nodes' traffic through local TCP proxies, or None if
    it can."""
    if not (_has_aliases() or system.is_own_address("::1")):
        return "loopback has neither all of 127.0.0.0/8 nor ::1"
    if not system.tells_owners():
        return "this system does not tell the owner of a connection: install lsof"
    return None


def _has_aliases() -> bool:
    return system.is_own_address("127.0.2.1")


def lacks() -> dict[Effect, str]:
    """Return the network faults that TCP proxies cannot inject (packet loss), each with the
    reason."""
    return {"loss": "only links between network namespaces can lose packets, which needs root"}


class Proxies(Links):
    """Links that lead through a TCP proxy for each port of a node. Create them with
    `open_proxies`."""

    kind = "proxies"

    def __init__(self, nodes: int, thread: ProxyThread) -> None:
        super().__init__()
        self._lacks = lacks()
        hosts = [*range(1, nodes + 1), CLIENT]
        self._thread = thread
        self._pids: dict[int, int] = {}
        self.only_for_clients: set[int] = set()
        """The ports to which no node connects. That spares asking for the owners of connections,
        which without /proc takes a run of `lsof`."""
        self._targets: list[Address] = []
        self._is_bypassed = True
        self._aliases = _has_aliases()
        self._directions: dict[Link, Direction] = {
            link: Direction() for link in product(hosts, hosts)
        }

    def address(self, node: int) -> str:
        return f"127.0.2.{node}" if self._aliases else "127.0.0.1"

    def listens(self, node: int) -> str:
        return f"127.0.1.{node}" if self._aliases else "::1"

    def publish(self, node: int, port: int, relay: Callable[[], Relay] = PassThrough) -> None:
        address = self.address(node), port
        target = self.listens(node), port
        self._targets.append(target)
        self._thread.open(address, target, relay, partial(self._directions_of, node, address))

    def publish_any(
        self, address: Address, ports: Mapping[int, int], running: Callable[[], list[int]]
    ) -> None:
        """Lead each connection to `address` to the published port of the least disturbed node."""

        def trouble(node: int) -> tuple[bool, bool, int]:
            is_down = not system.is_listening((self.address(node), ports[node]))
            cut = [link for link, each in self._directions.items() if node in link and each.is_cut]
            return is_down or node not in running(), any(CLIENT in link for link in cut), len(cut)

        def target() -> Address:
            node = min(ports, key=trouble)
            return self.address(node), ports[node]

        self._thread.open(address, target)

    def _directions_of(self, node: int, address: Address, client: Address) -> Directions:
        nodes = {pid: each for each, pid in list(self._pids.items())}
        is_client = address[1] in self.only_for_clients
        pid = None if is_client else system.owner_of(client, address, nodes)
        other = CLIENT if pid is None else nodes[pid]
        if other not in (CLIENT, node):
            self._is_bypassed = False
        return Directions(self._directions[other, node], self._directions[node, other])

    def started(self, node: int, pid: int) -> None:
        self._pids[node] = pid

    def hits(self, effect: Effect, links: Iterable[Link]) -> int:
        """Return how many packets the network fault `effect` has affected on these links. A proxy
        sees no real packets, so each read from a socket and each new connection counts as one."""
        return sum(self._directions[link].hits[effect] for link in links)

    def is_bypassed(self) -> bool:
        return self._is_bypassed

    def nodes_use_udp(self) -> bool:
        """Return whether a node has bound the UDP side of a published port."""
        family = socket.AF_INET if self._aliases else socket.AF_INET6
        for target in self._targets:
            with socket.socket(family, socket.SOCK_DGRAM) as probe:
                try:
                    probe.bind(target)
                except OSError as error:
                    if error.errno == errno.EADDRINUSE:
                        return True
        return False

    def release(self) -> None:
        """Deliver at once all data that a relay or a slow link has delayed."""

        def release() -> None:
            for direction in self._directions.values():
                direction.release()

        self._thread.call(release)

    def _apply(self) -> None:
        cut, slow, reorder = self._all("cut"), self._all("slow"), self._all("reorder")

        def apply() -> None:
            for link, direction in self._directions.items():
                delay_s = SLOW_S if link in slow else NO_DELAY
                direction.set(cut=link in cut, delay_s=delay_s, reorders=link in reorder)

        self._thread.call(apply)


@contextmanager
def open_proxies(nodes: int) -> Iterator[Proxies]:
    """Provide links between this many nodes that lead through TCP proxies, for the duration of a
    `with` block."""
    with ProxyThread() as thread:
        yield Proxies(nodes, thread)
