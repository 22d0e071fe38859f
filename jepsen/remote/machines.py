"""Implements `Links` between remote machines, with a firewall on each that drops packets."""

import socket
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import permutations
from pathlib import Path
from typing import Final

from jepsen.clients.client import Unsuitable
from jepsen.links.links import CLIENT, EFFECTS, Effect, Link, Links
from jepsen.links.relay import PassThrough, Relay
from jepsen.remote.connection import MachineConnection, RemoteCallFailed
from jepsen.remote.hosts import RemoteHost
from jepsen.remote.logins import Ssh
from jepsen.remote.node import probes
from jepsen.remote.node.firewall import FROM_CLIENTS, TO_CLIENTS, VERDICTS
from raftlog import free_ports

CONNECT_S: Final = 5.0
LACKS: Final[dict[Effect, str]] = {
    "slow": "a delay would replace the queueing discipline of the machines' interfaces",
    "reorder": "only --links proxies can reorder requests",
}
OPEN_PORTS: Final = "The nodes use TCP ports from 10000 up: open them in the firewall"
NO_CUTS: Final = "so its links cannot be cut. --nemesis kill,pause,restart works without that"


class Machines(Links):
    """The network between the remote machines of a test, in which their firewalls inject faults.
    Each machine runs one node, the first one node 1. Create it with `open_machines`."""

    kind = "ssh"
    is_local = False

    def __init__(self, ssh: Ssh, connections: Mapping[int, MachineConnection]) -> None:
        super().__init__()
        self._lacks = dict(LACKS)
        self._ssh, self._connections = ssh, connections
        self._probes = dict(zip(connections, free_ports.pick(len(connections)), strict=True))
        self._addresses: dict[int, str] = {}
        self._listens: dict[int, str] = {}
        self._sources: dict[Link, str] = {}
        """For each link, the sender's IP address as the receiver sees it."""
        self._active: dict[int, list[str]] = {}
        """For each node whose machine has a firewall for the test, the names of the rules that
        currently drop packets."""

    def open(self, effects: Collection[Effect]) -> None:
        """Log in to all remote machines, and set up their firewalls if the network faults `effects`
        need them. Raise Unsuitable if that fails."""
        _for_each(self._connections, self._log_in)
        _for_each(permutations(self._connections, 2), self._introduce)
        if VERDICTS.keys() & effects and len(self._connections) > 1:
            _for_each(self._connections, self._prepare_cuts)

    def _log_in(self, node: int) -> None:
        connection = self._connections[node]
        connection.open({"timeout_s": self._ssh.timeout_s, "probe_port": self._probes[node]})
        names = list(dict.fromkeys([connection.host, connection.facts["address"]]))
        for name in names:  # the first may only forward the port of SSH
            with suppress(OSError):
                self._addresses[node] = address = socket.gethostbyname(name)
                self._sources[CLIENT, node] = probes.source(address, self._probes[node], CONNECT_S)
                self._listens[node] = address if connection.call("owns", address) else "0.0.0.0"
                return
        where = f"port {self._probes[node]} of {' or '.join(names)}"
        raise Unsuitable(f"{connection.name}: clients do not reach {where} by IPv4. {OPEN_PORTS}")

    def _introduce(self, link: Link) -> None:
        one, to = link
        there = self._addresses[to], self._probes[to]
        try:
            self._sources[link] = self._connections[one].call("source", *there, CONNECT_S)
        except RemoteCallFailed as error:
            where = f"port {there[1]} of {there[0]}"
            raise Unsuitable(f"{error}, when it connects to {where}. {OPEN_PORTS}") from error

    def _prepare_cuts(self, node: int) -> None:
        connection = self._connections[node]
        if list(self._addresses.values()).count(self._addresses[node]) > 1:
            raise Unsuitable(f"{connection.name} has the address of another node, {NO_CUTS}")
        links = {
            _name((one, node)): sorted({source, self._addresses.get(one, source)})
            for (one, to), source in self._sources.items()
            if to == node
        }
        ports = [each.facts["ssh_port"] for each in self._connections.values()]
        try:
            connection.call("prepare_firewall", links | {TO_CLIENTS: links[FROM_CLIENTS]}, ports)
        except RemoteCallFailed as error:
            raise Unsuitable(f"{error}, {NO_CUTS}") from error
        self._active[node] = []

    def address(self, node: int) -> str:
        return self._addresses[node]

    def listens(self, node: int) -> str:
        return self._listens[node]

    def publish(self, node: int, port: int, relay: Callable[[], Relay] = PassThrough) -> None:
        self._connections[node].call("publish", port)

    def host(self, node: int, directory: Path) -> RemoteHost:
        others = [str(each) for each in self._connections if each != node]
        host = RemoteHost(self._connections[node], node, directory, others)
        for path in self._ssh.uploads:
            host.upload(path)
        return host

    def check(self) -> None:
        for connection in self._connections.values():
            connection.check()

    def _apply(self) -> None:
        def apply(node: int) -> None:
            rules = [each for effect in EFFECTS for each in _rules(node, effect, self._all(effect))]
            if rules != self._active[node]:
                self._connections[node].call("activate", rules)
                self._active[node] = rules

        _for_each(self._active, apply)

    def hits(self, effect: Effect, links: Iterable[Link]) -> int | None:
        links, counts = list(links), list[int]()

        def count(node: int) -> None:
            if rules := _rules(node, effect, links):
                dropped = self._connections[node].call("dropped")
                counts.extend(dropped[rule] for rule in rules)

        try:
            _for_each(self._active, count)
        except Unsuitable:
            return None
        return sum(counts)


def _name(link: Link) -> str:
    """Return the name that firewall rules use for a directed link, such as `from_2`. The receiving
    node's firewall has these rules, except that the sending node's has those for packets to the
    clients."""
    one, to = link
    return FROM_CLIENTS if one == CLIENT else TO_CLIENTS if to == CLIENT else f"from_{one}"


def _rules(node: int, effect: Effect, links: Iterable[Link]) -> list[str]:
    """Return the names of the rules, such as `cut_from_2`, that this node's firewall must activate
    to cut these links or to make them lossy (`effect`)."""
    own = [link for link in links if link[1] == node or link == (node, CLIENT)]
    return sorted(f"{effect}_{_name(link)}" for link in own)


def _for_each[K](keys: Iterable[K], work: Callable[[K], object]) -> None:
    """Call `work` for all keys in parallel. If any call raises Unsuitable, raise one with all
    reasons."""

    def reason(key: K) -> str:
        try:
            work(key)
        except Unsuitable as error:
            return str(error)
        return ""

    keys = list(keys)
    threads = ThreadPoolExecutor(len(keys) or 1)
    try:
        reasons = [each for each in threads.map(reason, keys) if each]
    finally:
        threads.shutdown(wait=False)  # after Ctrl-C, closing the connections ends them
    if reasons:
        raise Unsuitable("; ".join(dict.fromkeys(reasons)))


@contextmanager
def open_machines(ssh: Ssh, effects: Collection[Effect] = ()) -> Iterator[Machines]:
    """Log in to the remote machines for the duration of a `with` block, ready to inject the network
    faults `effects`, and clean the machines up afterwards. Raise Unsuitable on failure."""
    connections = {
        node: MachineConnection(login, ssh) for node, login in enumerate(ssh.logins, start=1)
    }
    try:
        machines = Machines(ssh, connections)
        machines.open(effects)
        yield machines
    finally:
        _for_each(connections.values(), MachineConnection.close)
